"""The files in the payload of a bundle, and the MANIFEST that lists them."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout


@dataclass(frozen=True)
class BundleEntry:
    """One file in the payload of a bundle.

    A sealed key has neither ``content`` nor ``source``: its encrypted form is a separate entry. Nor has a binary,
    which is compressed separately if the bundle carries it.

    Attributes:
        destination: The absolute path on the host, or a relative path for a file that stays in the payload.
        mode: The permission bits.
        sha256: The checksum of the content.
        size: The size of the content in bytes.
        description: A short phrase for ``plan`` and the change record.
        private: Whether the file is a private key.
        content: The content, if it is held in memory.
        source: The file to read the content from, if it is too large to hold in memory.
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
        """Whether the installer writes the file to the host."""
        return self.destination.startswith("/")


class ImageFile(NamedTuple):
    """A container image archive: ``name`` is its name below ``images/``, and ``path`` the file on the workstation.

    ``prefix`` holds tar members that the bundle puts before those of the file. ``sha256`` and ``size`` include them.
    """

    name: str
    path: Path
    sha256: str
    size: int
    prefix: bytes = b""


def sha256(content: bytes) -> str:
    """Return the SHA-256 of ``content`` in hexadecimal."""
    return hashlib.sha256(content).hexdigest()


def render_manifest(entries: Iterable[BundleEntry]) -> bytes:
    """Return the content of MANIFEST for ``entries``, which must be sorted by destination."""
    lines = (f"{entry.mode:04o} {layout.OWNER} {entry.sha256} {entry.destination}\n" for entry in entries)
    return "".join(lines).encode()


def make_entry(destination: str, content: bytes, mode: int, description: str, *, private: bool = False) -> BundleEntry:
    """Create an entry from content in memory, computing its checksum and size.

    Raises:
        ValueError: ``destination`` is not a path that MANIFEST can hold.
    """
    if not layout.is_safe_path(destination):
        raise ValueError(f"invalid destination: {destination!r}")
    return BundleEntry(destination, mode, sha256(content), len(content), description, private, content)
