"""The payload of a change as the history records it, so that later changes can name it without the downloads."""

from __future__ import annotations

from typing import Annotated, TypeAlias

from pydantic import Field

from bundlegen.layout import Compressor
from bundlegen.store.field_types import Sha256
from bundlegen.system.json_model import JsonModel

_FileName: TypeAlias = Annotated[str, Field(pattern=r"^[A-Za-z0-9._+@-]+$")]


class StoredImage(JsonModel):
    """A container image for one architecture, which is named as by ``uname -m``."""

    id: str
    names: tuple[str, ...]
    architecture: str


class StoredArchive(JsonModel):
    """An image archive. ``size`` and ``sha256`` refer to its uncompressed form."""

    name: _FileName
    size: int
    sha256: Sha256
    images: tuple[StoredImage, ...]


class StoredFile(JsonModel):
    """The shared payload file.

    Attributes:
        compressor: The library that gives these bytes. A payload keeps it until an item changes, because sites store
            the file and approve its checksum. 0.10 and earlier had only zlib.
    """

    size: int
    sha256: Sha256
    compressor: Compressor = "zlib"


class StoredPayload(JsonModel):
    """The payload of a change, except for the binaries, which the recorded specification lists.

    Attributes:
        archives: The image archives. None if the change was built without them, after a release that recorded none.
        source_checksum: One checksum for all the downloads. While it matches, they are not parsed again.
        file: The shared payload file, whether or not the change has one. None if it has never been computed.
        embedded: The names of the items in each bundle that embeds any, by host.
        lacks_file: Whether the change was first built without its shared payload file, so that no step lists that.
    """

    archives: tuple[StoredArchive, ...] | None = None
    source_checksum: str = ""
    file: StoredFile | None = None
    embedded: dict[str, tuple[_FileName, ...]] = Field(default_factory=dict)
    lacks_file: bool = False
