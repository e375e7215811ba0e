"""The text of a specification file, and the values that a command needs without validating it."""

from __future__ import annotations

import errno
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from bundlegen.addresses import escape_for_message
from bundlegen.errors import Problem, SpecError
from bundlegen.spec.yaml_tree import YamlParseError, parse_yaml
from bundlegen.system import file_types
from bundlegen.system.files import open_regular_file

INIT_HINT: Final = "to learn how to create a specification, run: bundlegen init --help"
MAX_BYTES: Final = 1 << 20
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f]")
"""Control characters other than tabs and line breaks."""


def read_cluster_name(path: Path) -> str | None:
    """Return the cluster name in a specification file, or None if the file is unreadable or has no name."""
    try:
        data = parse_yaml(read_spec_text(path)).data
    except (SpecError, YamlParseError):
        return None
    name = data.get("name") if isinstance(data, dict) else None
    return name if isinstance(name, str) else None


def find_allowed_signers_file(path: Path) -> Path | None:
    """Return the allowed signers file that a specification file names, or None if it is unreadable or names none."""
    with suppress(SpecError, YamlParseError):
        match parse_yaml(read_spec_text(path)).data:
            case {"trust": {"allowedSigners": str(name)}}:
                return path.parent / name
    return None


def read_spec_text(path: Path) -> str:
    """Read a specification file. Raise SpecError if it is unreadable, too large, or not plain text."""
    try:
        with open_regular_file(path) as file:
            raw = file.read(MAX_BYTES + 1)
    except (OSError, ValueError) as error:
        raise make_file_error(path, *explain_read_error(error)) from error
    if len(raw) > MAX_BYTES:
        hint = "check that this is the right file"
        raise make_file_error(path, f"is larger than {MAX_BYTES >> 20} MiB", hint)
    if diagnosis := file_types.diagnose_non_text(raw):
        raise make_file_error(path, *diagnosis)
    try:
        text = file_types.decode_text(raw, "strict")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        message = f"is not valid {error.encoding.upper()}: found byte 0x{error.object[error.start]:02x}"
        raise make_file_error(path, message, "save it as UTF-8", line) from error
    if match := _CONTROL_CHARACTER.search(text):
        line = text.count("\n", 0, match.start()) + 1
        hint = "remove it; a specification must be plain text"
        raise make_file_error(path, f"contains the control character {escape_for_message(match[0])}", hint, line)
    # No field accepts a no-break space, so it can only stand for a regular one.
    return re.sub(file_types.NO_BREAK_SPACE, " ", text)


def make_file_error(path: Path, message: str, hint: str, line: int = 0) -> SpecError:
    """Return an error about the specification file itself, or about one line of it."""
    escaped_path = escape_for_message(str(path), 4096)
    return SpecError([Problem(f"{escaped_path}:{line}" if line else escaped_path, "", message, hint)])


def explain_read_error(error: OSError | ValueError) -> tuple[str, str]:
    """Return the message and hint for a failure to read a specification. The message follows the file name."""
    match getattr(error, "errno", None):
        case errno.ENOENT | errno.ENOTDIR:
            return "does not exist", INIT_HINT
        case errno.EACCES | errno.EPERM:
            return "cannot be read: permission denied", "check the permissions of the file and its directory"
        case errno.EISDIR:
            return "is not a regular file", "specify the path of a file"
        case _:
            return f"cannot be read: {getattr(error, 'strerror', None) or error}", "check the path"
