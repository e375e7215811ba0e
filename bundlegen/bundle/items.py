"""ITEMS, the file in which a bundle names the binaries and image archives that its host needs. No I/O.

An item is identified by the checksum of its uncompressed content, so any file that contains it can supply it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, Literal, NamedTuple, TypeAlias, cast

from bundlegen import layout

Place: TypeAlias = Literal["bundle", "file", "host"]
"""Where the build expects the host to find an item: embedded, in a shared file, or from an earlier change."""

_NO_EARLIER_CHANGE: Final = "-"
_LINE: Final = re.compile(
    rf"([0-9a-f]{{64}}) (0|[1-9][0-9]{{0,14}}) (bundle|file|host) ([a-z0-9-]{{1,80}}) "
    rf"((?:{layout.BINARIES_DIR}|{layout.IMAGES_DIR})/[A-Za-z0-9._+@-]+)"
    r"((?: sha256:[0-9a-f]{64} [A-Za-z0-9][A-Za-z0-9._:/@-]*)*)",
    re.ASCII,
)


class PayloadItem(NamedTuple):
    """A binary or an image archive.

    Attributes:
        path: The destination of a binary, or ``images/NAME`` for an archive.
        sha256: The checksum of the uncompressed content.
        size: The size of the uncompressed content in bytes.
        images: The ID and the name of each image in an archive.
        place: Where the host is expected to find it.
        earlier_change: The latest earlier change whose bundle for this host embeds it, or an empty string.
    """

    path: str
    sha256: str
    size: int
    images: tuple[tuple[str, str], ...] = ()
    place: Place = "host"
    earlier_change: str = ""

    @property
    def name(self) -> str:
        """The file name, such as ``kubelet`` or ``etcd.tar``."""
        return self.path.rpartition("/")[2]

    @property
    def is_binary(self) -> bool:
        """Whether the item is a binary and not an image archive."""
        return self.path.startswith("/")


def render_items(items: Iterable[PayloadItem]) -> bytes:
    """Return the content of ITEMS: for each item, its checksum, size, place, earlier change, path and images."""
    rows = (
        (
            item.sha256,
            str(item.size),
            item.place,
            item.earlier_change or _NO_EARLIER_CHANGE,
            item.path,
            *map(" ".join, item.images),
        )
        for item in items
    )
    return "".join(" ".join(row) + "\n" for row in rows).encode("ascii")


def parse_items(content: bytes) -> tuple[PayloadItem, ...]:
    """Parse ITEMS. Raise ValueError for a malformed line or a duplicate path."""
    items: dict[str, PayloadItem] = {}
    for line in content.decode("ascii", "replace").splitlines():
        match = _LINE.fullmatch(line)
        if match is None or match[5] in items:
            raise ValueError(f"{layout.ITEMS} contains an invalid line (expected: SHA-256, size, place, change, path)")
        checksum, size, place, earlier_change, path, image_list = match.groups()
        words = image_list.split()
        images = tuple(zip(words[::2], words[1::2], strict=True))
        earlier_change = "" if earlier_change == _NO_EARLIER_CHANGE else earlier_change
        items[path] = PayloadItem(path, checksum, int(size), images, cast("Place", place), earlier_change)
    return tuple(items.values())
