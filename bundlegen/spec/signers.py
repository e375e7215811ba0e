"""Whose signatures hosts demand: the lines of a file of allowed signers (ALLOWED SIGNERS in ssh-keygen(1)). Pure."""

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
"""What a signature of a change says that it is for."""
_OPTIONS: Final = frozenset({"cert-authority", "namespaces", "valid-after", "valid-before"})
_KINDS: Final = (
    "ssh-ed25519|ssh-rsa|ecdsa-sha2-nistp(?:256|384|521)|sk-ssh-ed25519@openssh[.]com|"
    "sk-ecdsa-sha2-nistp256@openssh[.]com"
)
_LINE: Final = re.compile(rf'([^\s"#]\S*) (?:(\S.*) )?({_KINDS}) ([A-Za-z0-9+/]{{40,}}={{0,2}})(?: .*)?', re.ASCII)
_OPTION: Final = re.compile(r'([a-z-]+)(?:="([^"]*)")?(?:,|$)', re.IGNORECASE)
_MOMENT: Final = "%Y%m%d%H%M%S"


def validate_signer_name(text: str) -> str:
    """``text`` if it may be the name of a signer. Raises RejectedError."""
    if not re.fullmatch(SIGNER_PATTERN, text, re.ASCII):
        raise invalid_value_error(text, "is no name of a signer", "letters, digits and . _ @ + -, as ops@example.net")
    return text


def validate_signer_line(text: str) -> str:
    """``text`` with single blanks, if it is a line that allows somebody. Raises RejectedError."""
    line = " ".join(word for word in text.replace("\t", " ").split(" ") if word)
    if len(line) > MAX_BYTES or not line.isascii() or not line.isprintable() or not _LINE.fullmatch(line):
        hint = "write NAME ssh-ed25519 AAAA..., as ALLOWED SIGNERS in ssh-keygen(1) has it"
        raise invalid_value_error(text, "allows nobody to sign", hint)
    return line


def parse_allowed_signers(text: str) -> tuple[str, ...]:
    """The lines of a file that allow somebody; comments and empty lines apart. Raises RejectedError for another one."""
    return tuple(
        validate_signer_line(line) for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")
    )


def has_signer(lines: Iterable[str], name: str) -> bool:
    """Whether any line is about ``name``: it holds patterns, of which one that begins with ``!`` takes it out."""
    return any(_is_about(line.split(" ")[0].split(","), name) for line in lines)


def explain_unusable_signer(lines: Iterable[str], name: str, now: datetime) -> str:
    """Why no signature of ``name`` can ever be good by these lines; empty if one can."""
    reasons = [_why_never_valid(line, now) for line in lines if has_signer([line], name)]
    return "" if "" in reasons else next(iter(reasons), "")


def _why_never_valid(line: str, now: datetime) -> str:
    found = _LINE.fullmatch(line)
    if found is None:
        return "it is no line of a list of allowed signers"
    if not _is_whole(found[4], found[3]):
        return f"its key is not a whole {found[3]} key"
    options = {name.lower(): value for name, value in _OPTION.findall(found[2] or "")}
    if unknown := options.keys() - _OPTIONS:
        return f"ssh-keygen knows no option {min(unknown)}"
    if (spaces := options.get("namespaces")) and not _is_about(spaces.split(","), SIGNATURE_NAMESPACE):
        return f"it is for the namespace {spaces}, and changes are signed in {SIGNATURE_NAMESPACE}"
    until = re.sub("[^0-9]", "", options.get("valid-before", ""))
    if until and until.ljust(14, "0") < now.strftime(_MOMENT):
        return f"it was valid until {until[:4]}-{until[4:6]}-{until[6:8]}"
    return ""


def _is_whole(encoded: str, kind: str) -> bool:
    """Whether a public key has all its parts, each after its length, and the first is its kind (RFC 4253, 6.6)."""
    try:
        blob = base64.b64decode(encoded, validate=True)
    except ValueError:
        return False
    parts, at = [], 0
    while at + 4 <= len(blob):
        length = int.from_bytes(blob[at : at + 4])
        parts.append(blob[at + 4 : at + 4 + length])
        at += 4 + length
    return at == len(blob) and len(parts) > 1 and parts[0] == kind.encode()


def is_key_allowed(lines: Iterable[str], name: str, key: bytes) -> bool:
    """Whether a signature of ``name`` by this public key is good; one by a certificate cannot be judged, and may be."""
    encoded = base64.b64encode(key).decode()
    for line in lines:
        found = _LINE.fullmatch(line)
        if found and has_signer([line], name) and ("cert-authority" in (found[2] or "") or found[4] == encoded):
            return True
    return False


def _is_about(patterns: list[str], name: str) -> bool:
    if any(each.startswith("!") and fnmatchcase(name, each[1:]) for each in patterns):
        return False
    return any(fnmatchcase(name, each) for each in patterns if not each.startswith("!"))
