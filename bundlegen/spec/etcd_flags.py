"""Which flags each version of etcd knows, and what they take. Pure.

The table, and its sources, is ``templates/versions/etcd-flags.txt``; for gates: ``server/features/etcd_features.go``.
"""

from __future__ import annotations

import re
from typing import Final, Literal, NamedTuple, TypeAlias, cast

from bundlegen.system import resources

EtcdVersion: TypeAlias = tuple[int, int, int]
Kind: TypeAlias = Literal["bool", "int", "uint", "duration", "text", "ignored"]
"""What etcd takes a value for; ``ignored``: it takes the flag and does nothing."""

_GATE_OF: Final = {
    "compact-hash-check-enabled": "CompactHashCheck",
    "enable-lease-checkpoint": "LeaseCheckpoint",
    "enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
    "initial-corrupt-check": "InitialCorruptCheck",
    "stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
    "txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}
_GATES_OF_36: Final = frozenset({*_GATE_OF.values(), "SetMemberLocalAddr", "AllAlpha", "AllBeta"})
FEATURE_GATES_BY_MINOR: Final = {6: _GATES_OF_36, 7: _GATES_OF_36 | {"FastLeaseKeepAlive", "PriorityRequest"}}
"""The names that ``feature-gates`` may hold, by minor."""

_TLS: Final = "TLS1.2|TLS1.3"
_FREELIST: Final = "array|map"
_CHOICES: Final = {
    "auth-token": r"simple|jwt(,.+)?",
    "auto-compaction-mode": "periodic|revision",
    "auto-compaction-retention": r"[0-9]+|([0-9]+(\.[0-9]+)?(ms|s|m|h))+",
    "backend-bbolt-freelist-type": _FREELIST,
    "cipher-suites": r"TLS_[A-Z0-9_]+(,TLS_[A-Z0-9_]+)*",
    "experimental-backend-bbolt-freelist-type": _FREELIST,
    "log-format": "json|console",
    "log-level": "(?i:debug|info|warn|error|dpanic|panic|fatal)",
    "logger": "zap",
    "metrics": "basic|extensive",
    "tls-max-version": _TLS,
    "tls-min-version": _TLS,
    "v2-deprecation": "write-only|write-only-drop-data|gone",
}
"""Flags that take some words only (``embed/config.go``, ``embed/config_logging.go``); but for logger, none will do."""
_ALSO: Final = {
    ("logger", 4): "capnslog",
    ("v2-deprecation", 5): "not-yet",
    ("v2-deprecation", 7): "write-only-skip-check",
}
_EXAMPLES: Final = {
    "auth-token": "simple, or jwt with its options",
    "auto-compaction-retention": "a number, or a duration such as 8h",
    "cipher-suites": "names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, separated by commas",
}

_FORMS: Final[dict[Kind, tuple[re.Pattern[str], str]]] = {
    "bool": (re.compile(r"1|0|t|f|T|F|true|false|TRUE|FALSE|True|False"), "true or false"),
    "int": (re.compile(r"[-+]?(0[xX][0-9a-fA-F_]+|[0-9][0-9_]*)", re.ASCII), "a whole number, without a unit"),
    "uint": (re.compile(r"0[xX][0-9a-fA-F_]+|[0-9][0-9_]*", re.ASCII), "a whole number, without a unit"),
    "duration": (
        re.compile(r"[-+]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|\u00b5s|\u03bcs|ms|s|m|h))+)", re.ASCII),
        "a duration with its unit, such as 5m or 100ms",
    ),
}


class EtcdFlag(NamedTuple):
    """One flag: what it takes, and the patch release of each minor that it is there from, ascending."""

    name: str
    kind: Kind
    since: tuple[tuple[int, int], ...]

    def is_supported_by(self, version: EtcdVersion) -> bool:
        """Whether etcd of this version starts with it."""
        return any(minor == version[1] and patch <= version[2] for minor, patch in self.since)

    @property
    def last_minor(self) -> int:
        return self.since[-1][0]


def _read() -> dict[str, EtcdFlag]:
    flags = {}
    for name, kind, *versions in resources.read_table_rows("versions/etcd-flags.txt"):
        since = (f"{version}.0".split(".")[1:3] for version in versions)
        flags[name] = EtcdFlag(name, cast(Kind, kind), tuple((int(minor), int(patch)) for minor, patch in since))
    return flags


FLAGS: Final = _read()
FIRST_MINOR: Final = min(flag.since[0][0] for flag in FLAGS.values())
LAST_MINOR: Final = max(flag.last_minor for flag in FLAGS.values())


def known_flags(version: EtcdVersion) -> frozenset[str]:
    """The flags that do something in etcd of this version."""
    return frozenset(name for name, flag in FLAGS.items() if flag.kind != "ignored" and flag.is_supported_by(version))


def get_replacement_gate(name: str) -> str:
    """The feature gate that stands for an experimental flag since 3.6; empty if there is none."""
    return _GATE_OF.get(name.removeprefix("experimental-"), "")


def find_renamed_flag(name: str, version: EtcdVersion) -> str:
    """What etcd of this version calls the flag ``name`` of another: with or without ``experimental-``; or empty."""
    plain = name.removeprefix("experimental-")
    other = f"experimental-{name}" if plain == name else plain
    renamed = {"log-output": "log-outputs"}.get(name, other)
    return renamed if renamed in known_flags(version) else ""


def describe_expected_format(kind: Kind, value: str) -> str:
    """What etcd wants in place of ``value``, for the kinds of which it is strict; empty if that will do."""
    form, wanted = _FORMS.get(kind, (None, ""))
    return "" if form is None or form.fullmatch(value) else wanted


def describe_expected_choices(name: str, value: str, version: EtcdVersion) -> str:
    """What etcd of this version takes in place of ``value``, if that flag takes some words only; else empty."""
    form = _CHOICES.get(name, "")
    if (
        not form
        or (not value and name != "logger")
        or re.fullmatch(form, value)
        or value == _ALSO.get((name, version[1]))
    ):
        return ""
    known = re.sub(r"\(\?i:|\)", "", form).split("|")
    return _EXAMPLES.get(name) or " or ".join((*known, *filter(None, [_ALSO.get((name, version[1]))])))


def format_etcd_version(version: EtcdVersion) -> str:
    """``3.5.15``."""
    return ".".join(map(str, version))


def render_feature_gate_table() -> str:
    """The experimental flags of etcd up to 3.5 that are feature gates since 3.6, as install.sh holds them."""
    lines = "".join(f"  ['{name}']={gate}\n" for name, gate in _GATE_OF.items())
    return f"# Experimental flags that are feature gates since etcd 3.6.\ndeclare -rA GATE_OF=(\n{lines})\n"
