"""Parsing and validation of OpenSSH allowed signers entries (ALLOWED SIGNERS in ssh-keygen(1))."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable
from datetime import datetime
from fnmatch import fnmatchcase
from typing import Final

from bundlegen.addresses import InvalidValueError, invalid_value_error
from bundlegen.system.file_types import NO_BREAK_SPACE, decode_text

SIGNER_PATTERN: Final = "[A-Za-z0-9][A-Za-z0-9._@+-]{0,99}"
MAX_FILE_BYTES: Final = 16 << 20
MAX_ENTRIES: Final = 100
"""The number of entries that a specification can hold."""
_MAX_LINE_LENGTH: Final = 65536
SIGNATURE_NAMESPACE: Final = "bundlegen"
"""The SSH signature namespace in which changes are signed."""
_OPTIONS: Final = frozenset({"cert-authority", "namespaces", "valid-after", "valid-before"})
_KEY_TYPES: Final = (
    "(?:ssh-(?:ed25519|rsa|dss)|rsa-sha2-(?:256|512)|ecdsa-sha2-nistp(?:256|384|521))(?:-cert-v01@openssh[.]com)?|"
    "(?:webauthn-)?sk-(?:ssh-ed25519|ecdsa-sha2-nistp256)(?:-cert-v01)?@openssh[.]com"
)
_CERTIFICATE_MARKER: Final = "-cert-v01@"
_QUOTED_PRINCIPALS: Final = re.compile(r'^"([^"]*)" ?')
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
    """Return an allowed signers entry in its normalized form. Raise InvalidValueError if it is malformed."""
    line = _normalize_entry(text)
    if "\n" in text or "\r" in text or not _is_valid_entry(line):
        raise _invalid_entry_error(text)
    return line


def normalize_allowed_signers(content: bytes) -> str:
    """Return an allowed signers file as ssh-keygen needs it.

    Files that were joined have several byte order marks. A no-break space is a separator only in a line that is
    malformed without it, because it can also be part of a principal or a comment.
    """
    lines = (line.removeprefix("\ufeff") for line in decode_text(content).split("\n"))
    return "\n".join(
        line if _is_valid_entry(_normalize_entry(line)) else re.sub(NO_BREAK_SPACE, " ", line) for line in (*lines, "")
    )


def parse_allowed_signers(content: bytes, signer: str) -> tuple[str, ...]:
    """Return the normalized entries of an allowed signers file, or only those for ``signer`` if there are too many.

    Like ssh-keygen, this skips comments, blank lines and malformed lines.

    Raises:
        InvalidValueError: A line is malformed, and no other line is an entry for ``signer``.
    """
    text = normalize_allowed_signers(content)
    lines = [line for line in text.split("\n") if line.strip() and not line.lstrip().startswith("#")]
    entries: list[str] = []
    malformed = []
    for line in lines:
        entry = _normalize_entry(line)
        if _is_valid_entry(entry):
            entries.append(entry)
        else:
            malformed.append(line)
    if malformed and not has_signer(entries, signer):
        raise _invalid_entry_error(malformed[0])
    if len(entries) > MAX_ENTRIES:
        return tuple(dict.fromkeys(entry for entry in entries if has_signer([entry], signer)))
    return tuple(entries)


def _normalize_entry(text: str) -> str:
    """Rewrite an entry as printable ASCII with single spaces and unquoted principals.

    Other characters become backslash escapes. That cannot change who may sign, because neither they nor a backslash
    can occur in a signer name or in the signature namespace.
    """
    line = " ".join(word for word in text.replace("\t", " ").split(" ") if word)
    line = _QUOTED_PRINCIPALS.sub(lambda match: match[1].replace(" ", "\\x20") + " ", line)
    return re.sub("[^ -~]", lambda match: match[0].encode("unicode_escape").decode("ascii"), line)


def _is_valid_entry(line: str) -> bool:
    return len(line) <= _MAX_LINE_LENGTH and _ENTRY.fullmatch(line) is not None


def _invalid_entry_error(text: str) -> InvalidValueError:
    hint = "use the form NAME ssh-ed25519 AAAA...; see ALLOWED SIGNERS in ssh-keygen(1)"
    return invalid_value_error(text, "is not a valid allowed signers entry", hint)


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
    if _CERTIFICATE_MARKER not in match[3] and not _is_complete_key(match[4], match[3]):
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
    # OpenSSH also accepts the name of a signature algorithm in place of the key type.
    expected_type = "ssh-rsa" if key_type.startswith("rsa-sha2-") else key_type.removeprefix("webauthn-")
    return offset == len(blob) and len(parts) > 1 and parts[0] == expected_type.encode()


def is_key_allowed(lines: Iterable[str], name: str, key: bytes) -> bool:
    """Return whether the entries allow ``name`` to sign with this public key.

    A ``cert-authority`` entry or a certificate cannot be evaluated here, so it is assumed to allow any key.
    """
    encoded = base64.b64encode(key).decode()
    for line in lines:
        match = _ENTRY.fullmatch(line)
        if match is None or not has_signer([line], name):
            continue
        if "cert-authority" in (match[2] or "").lower() or _CERTIFICATE_MARKER in match[3] or match[4] == encoded:
            return True
    return False


def _matches_patterns(patterns: list[str], name: str) -> bool:
    """Return whether ``name`` matches an OpenSSH pattern list, in which a leading ``!`` excludes matches."""
    patterns = [pattern.replace("[", "[[]") for pattern in patterns]  # OpenSSH has no character classes.
    if any(pattern.startswith("!") and fnmatchcase(name, pattern[1:]) for pattern in patterns):
        return False
    return any(fnmatchcase(name, pattern) for pattern in patterns if not pattern.startswith("!"))
