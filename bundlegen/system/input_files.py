"""The search for files that hosts wrote, in directories that came back on a USB drive or through a ticket system."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.errors import UsageError
from bundlegen.system.file_types import decode_text
from bundlegen.system.files import open_regular_file
from bundlegen.system.text import truncate_list

_HEAD_BYTES: Final = 4096
_CODE_FENCE: Final = re.compile(r"```(json)?|\{code(:json)?\}|\{noformat\}")
"""The lines around a code block in Markdown and in Jira."""


class InputKind(NamedTuple):
    """A kind of text file that hosts write.

    Attributes:
        plural: What the files are called in messages.
        suffix: The end of the name that a host gives the file.
        marker: Text near the start of the file that identifies it under any other name.
        max_bytes: The size limit. One byte more is read, so that the caller can detect an oversized file.
        hint: The remedy if no file can be read.
        first_text: What every such file starts with.
    """

    plural: str
    suffix: str
    marker: str
    max_bytes: int
    hint: str
    first_text: str = "{"


class InputFiles(NamedTuple):
    """The ``(name, content)`` of each file that was read, and the names of the other files in the directories."""

    files: list[tuple[str, bytes]]
    skipped: list[str]


def find_input_files(paths: Iterable[Path], kind: InputKind) -> InputFiles:
    """Read the files in ``paths``, and the files of the given kind below each directory in ``paths``.

    Drives and ticket systems change the case of names and add extensions, so a file is also recognized by its content.
    A renamed file is skipped if it is only a copy of another one.

    Raises:
        UsageError: A path cannot be read, or a directory contains no such file.
    """
    files: list[tuple[str, bytes]] = []
    renamed: list[Path] = []
    skipped: list[str] = []
    try:
        for path in paths:
            if not path.is_dir():
                files.append((str(path), _read_json_text(path, kind.max_bytes)))
                continue
            count_before, others = len(files) + len(renamed), list[str]()
            for file in _walk(path, others.append):
                if file.name.endswith(kind.suffix):
                    files.append((str(file), _read_json_text(file, kind.max_bytes)))
                elif _has_marker(file, kind):
                    renamed.append(file)
                else:
                    others.append(str(file))
            if len(files) + len(renamed) == count_before:
                detail = f"; skipped {', '.join(truncate_list(others))}" if others else ""
                raise UsageError(f"no {kind.plural} found in {path} or its subdirectories{detail}", hint=kind.hint)
            skipped += others
        contents = {content for _, content in files}
        for file in renamed:
            if (content := _read_json_text(file, kind.max_bytes)) not in contents:
                contents.add(content)
                files.append((str(file), content))
    except OSError as error:
        raise UsageError(f"cannot read {error.filename or path}: {error.strerror}", hint=kind.hint) from error
    return InputFiles(files, skipped)


def _walk(directory: Path, on_unreadable: Callable[[str], None]) -> Iterator[Path]:
    """Yield the files below a directory in sorted order, without following links to directories.

    Hidden files are left out, because some operating systems create one next to every file.
    """

    def handle_error(error: OSError) -> None:
        # The root of a drive has a lost+found that only root can read.
        if Path(error.filename).name != "lost+found":
            raise error
        on_unreadable(error.filename)

    for parent, subdirectories, names in os.walk(directory, onerror=handle_error):
        subdirectories.sort()
        yield from (Path(parent) / name for name in sorted(names) if not name.startswith("."))


def _has_marker(file: Path, kind: InputKind) -> bool:
    """Return whether a file starts like one of the given kind. An unreadable file does not."""
    try:
        head = _restore_json_text(_read_start(file, _HEAD_BYTES)).decode()
    except OSError:
        return False
    return head.lstrip().startswith(kind.first_text) and kind.marker in head


def _read_json_text(file: Path, max_bytes: int) -> bytes:
    """Return a file as its host wrote it, unless it is too large."""
    content = _read_start(file, max_bytes + 1)
    return content if len(content) > max_bytes else _restore_json_text(content)


def _restore_json_text(content: bytes) -> bytes:
    """Undo changes to the encoding, to the white space around the lines, and the markup of a code block."""
    lines = (line.rstrip() for line in decode_text(content).split("\n"))
    # Web pages indent with nonbreaking spaces.
    return "".join(
        f"{line.lstrip().rjust(len(line))}\n" for line in lines if line and not _CODE_FENCE.fullmatch(line)
    ).encode()


def _read_start(file: Path, size: int) -> bytes:
    try:
        with open_regular_file(file) as stream:
            return stream.read(size)
    except OSError as error:
        error.filename = str(file)
        raise
