"""Which private key is in which bundle: ``bundlegen audit``, and what ``verify`` asks of the bundles of a change."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Literal, NamedTuple

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.system.text import format_table, pluralize, sanitize_line
from bundlegen.verify import certs
from bundlegen.verify.reader import Bundle, read_bundle

_COLUMNS: Final = 8


@dataclass
class AuditedKey:
    """One private key: where in a bundle it is, and in the bundles of which hosts."""

    fingerprint: str
    path: str
    bundles: list[Bundle] = field(default_factory=list)


def index_private_keys(bundles: Sequence[Bundle]) -> dict[str, AuditedKey]:
    """Every private key in the bundles by the fingerprint of its public half.

    A key that cannot be read is told apart by the SHA-256 of its file.
    """
    found: dict[str, AuditedKey] = {}
    for bundle in bundles:
        for line in bundle.manifest:
            if not (line.destination.startswith("/") and line.destination.endswith(".key")):
                continue
            fingerprint = _fingerprint(bundle, line.destination) or f"file:{line.sha256}"
            key = found.setdefault(fingerprint, AuditedKey(fingerprint, line.destination))
            if all(bundle is not other for other in key.bundles):
                key.bundles.append(bundle)
    return found


def find_shared_keys(found: Mapping[str, AuditedKey]) -> Iterator[str]:
    """Sentences: the keys that more than one host has."""
    for key in found.values():
        hosts = {(bundle.conf["CLUSTER"], bundle.conf["HOST"]) for bundle in key.bundles}
        if len(hosts) > 1:
            names = " and ".join(sorted({bundle.path.name for bundle in key.bundles}))
            yield f"the key {key.fingerprint[:32]} ({key.path}) is in more than one bundle: {names}"


def _fingerprint(bundle: Bundle, path: str) -> str:
    try:
        if path in bundle.sealed:
            return certs.parse_certificate(bundle.content(f"{path.removesuffix('.key')}.crt") or b"").key_fingerprint
        return certs.fingerprint_private_key(bundle.content(path) or b"")
    except ValueError:
        return ""


class KeyAudit(NamedTuple):
    """The bundles below a folder, the keys in them, and what is wrong: sentences."""

    bundles: Mapping[str, Bundle]
    keys: Mapping[str, AuditedKey]
    faults: tuple[str, ...]


class _Key(TypedDict):
    fingerprint: str
    path: str
    bundles: list[str]


class AuditOutput(TypedDict):
    """Which private key, by the SHA-256 of its public half, is in which bundle."""

    format: Literal[1]
    good: bool
    bundles: list[str]
    keys: list[_Key]
    faults: list[str]


def audit_keys(folder: Path) -> KeyAudit:
    """Every bundle below ``folder``. Raises VerificationError if one cannot be read, or there is none."""
    found = {}
    for place, folders, names in os.walk(folder):
        folders.sort()
        for name in sorted(names):
            if name.endswith(layout.BUNDLE_SUFFIX) and not (Path(place) / name).is_symlink():
                found[(Path(place) / name).relative_to(folder).as_posix()] = read_bundle(Path(place) / name)
    if not found:
        raise VerificationError(f"there is no bundle below {folder}", hint="name the folder of a change, or out")
    keys = index_private_keys(list(found.values()))
    return KeyAudit(found, keys, tuple(find_shared_keys(keys)))


def audit_to_json(audit: KeyAudit) -> AuditOutput:
    """For machines."""
    return {
        "format": 1,
        "good": not audit.faults,
        "bundles": list(audit.bundles),
        "keys": [
            {"fingerprint": key.fingerprint, "path": key.path, "bundles": _names(audit, key)}
            for key in audit.keys.values()
        ],
        "faults": list(audit.faults),
    }


def format_audit(audit: KeyAudit) -> str:
    """For people: a column for each bundle while they fit, else their names."""
    wide = len(audit.bundles) <= _COLUMNS
    head = ("KEY", "PATH", *audit.bundles) if wide else ("KEY", "PATH", "BUNDLES")
    rows = []
    for key in audit.keys.values():
        names = _names(audit, key)
        marks = tuple("x" if name in names else "-" for name in audit.bundles) if wide else (" ".join(names),)
        rows.append((key.fingerprint, key.path, *marks))
    lines = [format_table(head, rows), ""]
    keys, bundles = pluralize(len(audit.keys), "private key"), pluralize(len(audit.bundles), "bundle")
    lines += [sanitize_line(fault) for fault in audit.faults] or [f"{keys} in {bundles}; none is on more than one host"]
    return "\n".join(lines)


def _names(audit: KeyAudit, key: AuditedKey) -> list[str]:
    return [name for name, bundle in audit.bundles.items() if any(bundle is each for each in key.bundles)]
