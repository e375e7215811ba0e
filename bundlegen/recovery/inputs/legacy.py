"""The classification of problems that bundlegen 0.6 and earlier describe only in sentences.

This is the only module that matches the text of a report. Those releases can no longer change, so it is frozen.
Classify a new problem in ``templates/shared/core/problems.sh`` instead.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Mapping
from typing import Final, TypeAlias

Facts: TypeAlias = Mapping[str, object]

EDITS_MARKER: Final = "modified since the install"
_PATH: Final = r"(?<!\S)/[A-Za-z0-9._@+/-]+"
_POINTER: Final = (
    r"(To find out what to do|Otherwise|If [^,.]*), write a report for `bundlegen diagnose`: .*?\breport\b"
)

_CHECK_RULES: Final = (
    (r".*is mounted with noexec", "noexec", "obstacle"),
    (r"(cgroup-\w+|kubelet-\w+|clock|cri|destinations|drop-ins|hostname|leftovers|ports|source) ", "", "obstacle"),
    (r"(swap|tools|trust|containers warning|expiry failed) ", "", "obstacle"),
    (r"disk failed", "disk-full", "obstacle"),
    (r"data-dir failed", "unusable-data-dir", "obstacle"),
    (r"runtime .*; it has logged: ", "runtime-error", "obstacle"),
    (r"containers failed", "damaged-image-store", "repairable"),
    (r"files .*\n.*--ignore edits", "damaged-binaries", "repairable"),
    (r"files .*\nNo action", "reissued-certificates", "note"),
    (r"(files|runtime) ", "", "repairable"),
    (r"data .*replaced while etcd is running", "replaced-data", "data"),
    (r"(data|data-mount) ", "", "data"),
    (r"(past|hash|cluster-id) failed", "diverged", "data"),
    (r"diagnosis .*\nThis error points to the member's data", "data-error", "data"),
    (r"diagnosis .*\n.", "", "obstacle"),
    (r"diagnosis warning", "peer-error", "symptom"),
    (r"diagnosis failed", "unexplained", "symptom"),
    (r"(etcd|member|network) .*(verify error|SSL alert)", "tls-error", "symptom"),
    (r"member .*etcd is not responding", "not-responding", "symptom"),
    (r"(alarms|api-server|container|etcd|kubelet|member|members|network) ", "", "symptom"),
    ("", "", "note"),
)
"""A pattern for "NAME VERDICT TEXT" and the hint on a second line; the code, unless it is the name; and the kind."""
_RUN_CODES: Final = {
    "configuration": r"^configuration: ",
    "unreadable-data": r"\n.* --without-wal",
    "etcd-crashed": r"etcd keeps crashing: ",
}
_HOST_ERRORS: Final = {
    "full-disk": r"no space left|disk quota exceeded",
    "port": r"address already in use",
    "flag": r'flag provided but not defined|invalid value "|failed to verify flags',
}
_DATA_ERRORS: Final = {
    "removed": r"permanently removed",
    "foreign": r"cluster id mismatch",
    "inconsistent": r"data inconsistency",
    "outdated": r"tocommit\(|was the raft log corrupted",
    "wal": (
        r"wal: crc mismatch|walpb: crc mismatch|wal: file not found|wal: file sequence numbers|"
        r"wal: conflicting metadata|wal: snapshot mismatch|wal: snapshot not found|"
        r"wal: slice bounds out of range|wal: max entry size limit|failed to open wal|failed to read wal|"
        r"failed to repair wal|open wal error|read wal error|\) cannot be repaired"
    ),
    "database": (
        r"failed to open database|cannot open database at|invalid database|freepages: failed|"
        r"invalid freelist page|invalid page type|page expected to be|already freed|unexpected type/flags|"
        r"above high water mark|fatal error: fault|checksum error|failed to recover v3 backend|"
        r"recovering backend from snapshot|failed to find database snapshot|of the backend is missing|"
        r"does not match with snapshot|snap: crc mismatch"
    ),
}


def classify_check(facts: Facts) -> Facts:
    """Return the fields that a verdict without a code lacks."""
    name, text, hint = facts.get("name"), str(facts.get("text", ""))[:2000], _read_hint(facts)
    subject = f"{name} {facts.get('verdict')} {text}\n{hint}"
    code, kind = next((code, kind) for pattern, code, kind in _CHECK_RULES if re.match(pattern, subject))
    paths = re.findall(_PATH, text)[-1:] if code == "noexec" else re.findall(_PATH, text if name == "files" else "")
    edited = re.findall(_PATH, text.partition(EDITS_MARKER)[2]) if name == "files" else []
    return {"code": code or name, "kind": kind, "paths": paths, "editedPaths": edited, "hint": hint}


def classify_run(facts: Facts) -> Facts:
    """Return the fields that a failed run without a code lacks."""
    error, hint = str(facts.get("error", ""))[:2000], _read_hint(facts)
    code, error_id = _find_first_match(_RUN_CODES, f"{error}\n{hint}"), f"{zlib.crc32(error.encode()):x}"
    return {"code": code, "errorId": error_id, "hint": hint, "hasRemedy": bool(hint)}


def classify_exit(facts: Facts) -> Facts:
    """Return the class of etcd's error. ``isDataDamaged`` is not enough, because a name such as backend1 sets it."""
    error = str(facts.get("fatalError", "")).lower()
    patterns = _DATA_ERRORS if facts.get("isDataDamaged") else _HOST_ERRORS
    return {"errorClass": _find_first_match(patterns, error) if error else ""}


def _find_first_match(patterns: Mapping[str, str], text: str) -> str:
    return next((name for name, pattern in patterns.items() if re.search(pattern, text)), "unknown")


def _read_hint(facts: Facts) -> str:
    """Return the hint without the sentence that asks for a report."""
    hint = " ".join(re.sub(_POINTER, "", str(facts.get("hint", ""))[:2000]).split())
    # These commands would undo the site's own settings of the API server.
    is_harmful = facts.get("name") == "api-server" and re.search("kubeadm (init phase|upgrade)", hint)
    return "Run this on the control plane: sh report.run -- link" if is_harmful else hint
