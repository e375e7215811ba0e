"""Parsing and validation of OpenSSH allowed signers entries (ALLOWED SIGNERS in ssh-keygen(1))."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable
from datetime import datetime
from fnmatch import fnmatchcase
from typing import Final

from bundlegen.addresses import invalid_value_error

SIGNER_PATTERN: Final = "[A-Za-z0-9][A-Za-z0-9._@+-]{0,99}"
MAX_BYTES: Final = 65536
SIGNATURE_NAMESPACE: Final = "bundlegen"
"""The SSH signature namespace in which changes are signed."""
_OPTIONS: Final = frozenset({"cert-authority", "namespaces", "valid-after", "valid-before"})
_KEY_TYPES: Final = (
    "ssh-ed25519|ssh-rsa|ecdsa-sha2-nistp(?:256|384|521)|sk-ssh-ed25519@openssh[.]com|"
    "sk-ecdsa-sha2-nistp256@openssh[.]com"
)
_ENTRY: Final = re.compile(rf'([^\s"#]\S*) (?:(\S.*) )?({_KEY_TYPES}) ([A-Za-z0-9+/]{{40,}}={{0,2}})(?: .*)?', re.ASCII)
_OPTION: Final = re.compile(r'([a-z-]+)(?:="([^"]*)")?(?:,|$)', re.IGNORECASE)
_TIMESTAMP_FORMAT: Final = "%Y%m%d%H%M%S"


def validate_signer_name(text: str) -> str:
    """Return ``text`` if it is a valid signer name. Otherwise raise InvalidValueError."""
    if not re.fullmatch(SIGNER_PATTERN, text, re.ASCII):
        raise invalid_value_error(
            text, "is not a valid signer name", "use letters, digits and . _ @ + -, as in ops@example.net"
        )
    return text


def validate_signer_line(text: str) -> str:
    """Return an allowed signers entry with normalized whitespace. Raise InvalidValueError if it is malformed."""
    line = " ".join(word for word in text.replace("\t", " ").split(" ") if word)
    if len(line) > MAX_BYTES or not line.isascii() or not line.isprintable() or not _ENTRY.fullmatch(line):
        hint = "use the form NAME ssh-ed25519 AAAA...; see ALLOWED SIGNERS in ssh-keygen(1)"
        raise invalid_value_error(text, "is not a valid allowed signers entry", hint)
    return line


def parse_allowed_signers(text: str) -> tuple[str, ...]:
    """Return the entries of an allowed signers file, skipping comments and blank lines.

    Raises:
        InvalidValueError: An entry is malformed.
    """
    return tuple(
        validate_signer_line(line) for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")
    )


def has_signer(lines: Iterable[str], name: str) -> bool:
    """Return whether the principals of any allowed signers entry match ``name``."""
    return any(_matches_patterns(line.split(" ")[0].split(","), name) for line in lines)


def explain_unusable_signer(lines: Iterable[str], name: str, now: datetime) -> str:
    """Return why none of the entries for ``name`` can verify a signature, or "" if one can or there are none."""
    reasons = [_explain_unusable_entry(line, now) for line in lines if has_signer([line], name)]
    return "" if "" in reasons else next(iter(reasons), "")


def _explain_unusable_entry(line: str, now: datetime) -> str:
    """Return why an allowed signers entry can never verify a change, or "" if it can."""
    match = _ENTRY.fullmatch(line)
    if match is None:
        return "it is malformed"
    if not _is_complete_key(match[4], match[3]):
        return f"its {match[3]} key is incomplete or corrupt"
    options = {name.lower(): value for name, value in _OPTION.findall(match[2] or "")}
    if unknown := options.keys() - _OPTIONS:
        return f"ssh-keygen does not support the option {min(unknown)}"
    if (namespaces := options.get("namespaces")) and not _matches_patterns(namespaces.split(","), SIGNATURE_NAMESPACE):
        return f"it is limited to the namespace {namespaces}, but changes are signed in {SIGNATURE_NAMESPACE}"
    expiry = re.sub("[^0-9]", "", options.get("valid-before", ""))
    if expiry and expiry.ljust(14, "0") < now.strftime(_TIMESTAMP_FORMAT):
        return f"it expired on {expiry[:4]}-{expiry[4:6]}-{expiry[6:8]}"
    return ""


def _is_complete_key(encoded: str, key_type: str) -> bool:
    """Return whether a base64 public key has complete length-prefixed fields and the right type (RFC 4253, 6.6)."""
    try:
        blob = base64.b64decode(encoded, validate=True)
    except ValueError:
        return False
    parts, offset = [], 0
    while offset + 4 <= len(blob):
        length = int.from_bytes(blob[offset : offset + 4])
        parts.append(blob[offset + 4 : offset + 4 + length])
        offset += 4 + length
    return offset == len(blob) and len(parts) > 1 and parts[0] == key_type.encode()


def is_key_allowed(lines: Iterable[str], name: str, key: bytes) -> bool:
    """Return whether the entries allow ``name`` to sign with this public key.

    A ``cert-authority`` entry cannot be evaluated here, so it is assumed to allow any key.
    """
    encoded = base64.b64encode(key).decode()
    for line in lines:
        match = _ENTRY.fullmatch(line)
        if match and has_signer([line], name) and ("cert-authority" in (match[2] or "") or match[4] == encoded):
            return True
    return False


def _matches_patterns(patterns: list[str], name: str) -> bool:
    """Return whether ``name`` matches an OpenSSH pattern list, in which a leading ``!`` excludes matches."""
    if any(pattern.startswith("!") and fnmatchcase(name, pattern[1:]) for pattern in patterns):
        return False
    return any(fnmatchcase(name, pattern) for pattern in patterns if not pattern.startswith("!"))
