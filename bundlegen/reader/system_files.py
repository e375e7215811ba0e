"""The files that macOS and Windows add to a directory or a ZIP file, and write again when someone deletes them."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from bundlegen.system.files import read_small_file

_STARTS: Final = {
    r"\._.*": rb"\0\x05\x16\x07",
    r"\.DS_Store": rb"\0\0\0\x01Bud1",
    r"(eh)?thumbs\.db": rb"\xd0\xcf\x11\xe0",
    r"desktop\.ini|.*Zone\.Identifier": rb"(\xff\xfe|\xef\xbb\xbf)?[\0\s]*\[",
}
"""How each kind of file starts, by its name. A name alone says nothing about the content."""
_DRIVE_DIRECTORIES: Final = frozenset({".Spotlight-V100", ".fseventsd", "System Volume Information"})
"""The indexes at the root of a drive. The trash is not among them, because it holds the user's own files."""
_MAX_BYTES: Final = 16 << 20


def is_system_file(path: Path) -> bool:
    """Return whether a file has both the name and the start of one that a desktop system writes."""
    starts = [start for name, start in _STARTS.items() if re.fullmatch(name, path.name, re.IGNORECASE)]
    with suppress(OSError):
        if starts and not path.is_symlink():
            content = read_small_file(path, _MAX_BYTES)
            # A tool that reads an archive from a pipe could take an embedded header for the next file.
            return re.match(starts[0], content) is not None and b"PK\3\4" not in content
    return False


def is_drive_index(name: str) -> bool:
    """Return whether a relative path leads into a directory in which macOS or Windows indexes a drive."""
    return not _DRIVE_DIRECTORIES.isdisjoint(name.split("/")[:-1])
