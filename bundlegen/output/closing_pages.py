"""The files of the pages that close tickets. A page that someone has edited is never replaced.

The last line of a page is the checksum of the others, so any workstation can tell whether the page was edited. If it
was, and its result is out of date, the new page gets the next number: ``prod-create.2.closing.txt``.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable
from hashlib import sha256
from itertools import count, takewhile
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.output.public_files import replace_public_file
from bundlegen.system.file_types import decode_text
from bundlegen.system.files import read_small_file

_MAX_PAGE_BYTES: Final = 64 << 20
_CHECKSUM_LABEL: Final = b"bundlegen updates this page only while the lines above have the checksum "
_CHECKSUM_DIGITS: Final = 16


class PageFile(NamedTuple):
    """The newest page of a change.

    Attributes:
        path: Its file, which may not exist yet.
        content: Its bytes, or None if it does not exist.
        next_path: The file for the following page.
    """

    path: Path
    content: bytes | None
    next_path: Path

    def contains(self, statements: Iterable[str]) -> bool:
        """Return whether the page has all the statements, even if an editor has saved or wrapped it differently."""
        text = " ".join(decode_text(self.content or b"").split())
        return all(" ".join(statement.split()) in text for statement in statements)

    def write(self, text: str) -> Path:
        """Replace the page or, if it was edited, write the next one. Return the file, or raise OSError."""
        is_edited = self.content is not None and self.content != _add_checksum(
            self.content.rpartition(_CHECKSUM_LABEL)[0]
        )
        path = self.next_path if is_edited else self.path
        path.parent.mkdir(exist_ok=True)
        with replace_public_file(path) as stream:
            stream.write(_add_checksum(f"{text}\n".encode(errors="backslashreplace")))
        return path


def find_page_file(directory: Path, cluster: str, change: str, title: str) -> PageFile:
    """Return the newest page of a change. The usual name may be that of another cluster's page, with another title.

    Raises:
        OSError: A page cannot be read, or other files have both names.
    """
    pages = [_find_newest_page(directory, f"{cluster}{separator}{change}") for separator in "-_"]
    own_pages = (page for page in pages if title in decode_text(page.content or b"").split("\n"))
    if page := next(own_pages, None) or next((page for page in pages if page.content is None), None):
        return page
    raise FileExistsError(errno.EEXIST, f"{pages[0].path.name} is not the page of this change")


def _find_newest_page(directory: Path, stem: str) -> PageFile:
    def name_page(number: int) -> Path:
        return directory / f"{stem}{f'.{number}' if number > 1 else ''}{layout.CLOSING_PAGE_SUFFIX}"

    existing = [*takewhile(os.path.lexists, map(name_page, count(1)))]
    content = read_small_file(existing[-1], _MAX_PAGE_BYTES) if existing else None
    return PageFile(name_page(len(existing)), content, name_page(len(existing) + 1))


def _add_checksum(body: bytes) -> bytes:
    return body + _CHECKSUM_LABEL + f"{sha256(body).hexdigest()[:_CHECKSUM_DIGITS]}.\n".encode()
