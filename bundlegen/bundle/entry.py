"""What a bundle holds, file by file: the values that a plan is made of. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout


@dataclass(frozen=True)
class BundleEntry:
    """One file of the payload. ``destination``: absolute, placed there on the host; relative, only carried.

    Its bytes are ``content``, or those of the file at ``source`` if they are too many to hold. Without either they
    travel in a sealed entry of their own. ``private``: it holds a key.
    """

    destination: str
    mode: int
    sha256: str
    size: int
    description: str
    private: bool = False
    content: bytes | None = field(default=None, repr=False)
    source: Path | None = None

    @property
    def is_installed(self) -> bool:
        return self.destination.startswith("/")


class ImageFile(NamedTuple):
    """A container image archive to carry: its name below ``images/``, and the file it is."""

    name: str
    path: Path
    sha256: str
    size: int


@dataclass(frozen=True)
class ImageSet:
    """The image archives that every bundle brings, by name.

    ``index``, ``pieces``: the content of images/LIST and images/PIECES. ``architecture``: as ``uname -m`` says it,
    empty for any. ``file``: the file beside the bundles that holds the archives; empty: each bundle holds them.
    """

    files: tuple[ImageFile, ...] = ()
    index: bytes = b""
    pieces: bytes = b""
    architecture: str = ""
    file: str = ""


NO_IMAGES: Final = ImageSet()


def sha256(content: bytes) -> str:
    """SHA-256 in hexadecimal digits."""
    return hashlib.sha256(content).hexdigest()


def render_manifest(entries: Iterable[BundleEntry]) -> bytes:
    """The content of MANIFEST for these files, which are sorted by destination."""
    return "".join(f"{each.mode:04o} {layout.OWNER} {each.sha256} {each.destination}\n" for each in entries).encode()


def make_entry(destination: str, content: bytes, mode: int, description: str, *, private: bool = False) -> BundleEntry:
    """An entry whose bytes are at hand. Raises ValueError for a destination that MANIFEST cannot hold."""
    if not layout.is_safe_path(destination):
        raise ValueError(f"not a destination: {destination!r}")
    return BundleEntry(destination, mode, sha256(content), len(content), description, private, content)
