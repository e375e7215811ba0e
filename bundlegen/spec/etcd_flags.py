"""The flags and feature gates of each etcd version, and the values that they accept.

The flags and their sources are listed in ``templates/versions/etcd-flags.txt``. The feature gates come from etcd's
``server/features/etcd_features.go``.
"""

from __future__ import annotations

import re
from typing import Final, Literal, NamedTuple, TypeAlias, cast

from bundlegen.system import resources

EtcdVersion: TypeAlias = tuple[int, int, int]
Kind: TypeAlias = Literal["bool", "int", "uint", "duration", "text", "ignored"]
"""The type of a flag's value. ``ignored`` means that etcd accepts the flag but does nothing with it."""

_GATE_BY_FLAG: Final = {
    "compact-hash-check-enabled": "CompactHashCheck",
    "enable-lease-checkpoint": "LeaseCheckpoint",
    "enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
    "initial-corrupt-check": "InitialCorruptCheck",
    "stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
    "txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}
_GATES_IN_3_6: Final = frozenset({*_GATE_BY_FLAG.values(), "SetMemberLocalAddr", "AllAlpha", "AllBeta"})
FEATURE_GATES_BY_MINOR: Final = {6: _GATES_IN_3_6, 7: _GATES_IN_3_6 | {"FastLeaseKeepAlive", "PriorityRequest"}}
"""The valid names in ``feature-gates``, by etcd minor version."""

_TLS_VERSIONS: Final = "TLS1.2|TLS1.3"
_FREELIST_TYPES: Final = "array|map"
_CHOICES: Final = {
    "auth-token": r"simple|jwt(,.+)?",
    "auto-compaction-mode": "periodic|revision",
    "auto-compaction-retention": r"[0-9]+|([0-9]+(\.[0-9]+)?(ms|s|m|h))+",
    "backend-bbolt-freelist-type": _FREELIST_TYPES,
    "cipher-suites": r"TLS_[A-Z0-9_]+(,TLS_[A-Z0-9_]+)*",
    "experimental-backend-bbolt-freelist-type": _FREELIST_TYPES,
    "log-format": "json|console",
    "log-level": "(?i:debug|info|warn|error|dpanic|panic|fatal)",
    "logger": "zap",
    "metrics": "basic|extensive",
    "tls-max-version": _TLS_VERSIONS,
    "tls-min-version": _TLS_VERSIONS,
    "v2-deprecation": "write-only|write-only-drop-data|gone",
}
"""Patterns for flags that accept only certain values (``embed/config.go``, ``embed/config_logging.go``).

All of these flags except ``logger`` also accept an empty value.
"""
_EXTRA_CHOICE_BY_FLAG_AND_MINOR: Final = {
    ("logger", 4): "capnslog",
    ("v2-deprecation", 5): "not-yet",
    ("v2-deprecation", 7): "write-only-skip-check",
}
_CHOICE_DESCRIPTIONS: Final = {
    "auth-token": "simple",
    "auto-compaction-retention": "a number, or a duration such as 8h",
    "cipher-suites": "names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, separated by commas",
}

_FORMATS: Final[dict[Kind, tuple[re.Pattern[str], str]]] = {
    "bool": (re.compile(r"1|0|t|f|T|F|true|false|TRUE|FALSE|True|False"), "true or false"),
    "int": (re.compile(r"[-+]?(0[xX][0-9a-fA-F_]+|[0-9][0-9_]*)", re.ASCII), "an integer without a unit"),
    "uint": (re.compile(r"0[xX][0-9a-fA-F_]+|[0-9][0-9_]*", re.ASCII), "an integer without a unit"),
    "duration": (
        re.compile(r"[-+]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|\u00b5s|\u03bcs|ms|s|m|h))+)", re.ASCII),
        "a duration with a unit, such as 5m or 100ms",
    ),
}


class EtcdFlag(NamedTuple):
    """One etcd flag.

    Attributes:
        name: The name without leading dashes.
        kind: The type of its value.
        since: ``(minor version, first patch release)`` for each minor version that has the flag, in ascending order.
    """

    name: str
    kind: Kind
    since: tuple[tuple[int, int], ...]

    def is_supported_by(self, version: EtcdVersion) -> bool:
        """Return whether this etcd version accepts the flag."""
        return any(minor == version[1] and patch <= version[2] for minor, patch in self.since)

    @property
    def last_minor(self) -> int:
        """The newest minor version that has the flag."""
        return self.since[-1][0]


def _load_flags() -> dict[str, EtcdFlag]:
    """Load the flag table, indexed by flag name."""
    flags = {}
    for name, kind, *versions in resources.read_table_rows("versions/etcd-flags.txt"):
        since = (f"{version}.0".split(".")[1:3] for version in versions)
        flags[name] = EtcdFlag(name, cast(Kind, kind), tuple((int(minor), int(patch)) for minor, patch in since))
    return flags


FLAGS: Final = _load_flags()
FIRST_MINOR: Final = min(flag.since[0][0] for flag in FLAGS.values())
LAST_MINOR: Final = max(flag.last_minor for flag in FLAGS.values())


def known_flags(version: EtcdVersion) -> frozenset[str]:
    """Return the flags that this etcd version accepts and does not ignore."""
    return frozenset(name for name, flag in FLAGS.items() if flag.kind != "ignored" and flag.is_supported_by(version))


def get_replacement_gate(name: str) -> str:
    """Return the feature gate that replaces an experimental flag in etcd 3.6, or "" if there is none."""
    return _GATE_BY_FLAG.get(name.removeprefix("experimental-"), "")


def find_renamed_flag(name: str, version: EtcdVersion) -> str:
    """Return this etcd version's name for a flag of another version, or "" if it has no equivalent.

    Most renames add or remove the ``experimental-`` prefix.
    """
    unprefixed = name.removeprefix("experimental-")
    toggled = f"experimental-{name}" if unprefixed == name else unprefixed
    renamed = {"log-output": "log-outputs"}.get(name, toggled)
    return renamed if renamed in known_flags(version) else ""


def describe_expected_format(kind: Kind, value: str) -> str:
    """Describe the format that etcd expects for this type of flag, or return "" if ``value`` is valid."""
    pattern, description = _FORMATS.get(kind, (None, ""))
    return "" if pattern is None or pattern.fullmatch(value) else description


def describe_expected_choices(name: str, value: str, version: EtcdVersion) -> str:
    """List the values that a flag accepts, or return "" if ``value`` is valid or the flag has no fixed choices."""
    pattern = _CHOICES.get(name, "")
    if not pattern or (not value and name != "logger"):
        return ""
    extra_choice = _EXTRA_CHOICE_BY_FLAG_AND_MINOR.get((name, version[1]))
    if re.fullmatch(pattern, value) or value == extra_choice:
        return ""
    choices = re.sub(r"\(\?i:|\)", "", pattern).split("|")
    if extra_choice:
        choices.append(extra_choice)
    return _CHOICE_DESCRIPTIONS.get(name) or " or ".join(choices)


def format_etcd_version(version: EtcdVersion) -> str:
    """Format a version tuple as a string such as ``3.5.15``."""
    return ".".join(map(str, version))


def render_feature_gate_table() -> str:
    """Render the bash array for install.sh that maps experimental flags to their etcd 3.6 feature gates."""
    lines = "".join(f"  ['{name}']={gate}\n" for name, gate in _GATE_BY_FLAG.items())
    return f"# Experimental flags that are feature gates since etcd 3.6.\ndeclare -rA GATE_OF=(\n{lines})\n"
