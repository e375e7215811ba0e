"""Compression of a change's image archives, done once for all of its bundles."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.payload_entries import build_item_entry
from bundlegen.bundle.pieces import PayloadPiece, write_image_piece
from bundlegen.errors import OutputError
from bundlegen.images import archive
from bundlegen.layout import Compressor


def compress_archives(
    items: Sequence[PayloadItem],
    archives: archive.ImageArchives,
    scratch: Path,
    compressor: Compressor,
    step: Callable[[str, int, int], None],
) -> dict[str, PayloadPiece]:
    """Compress the archives among ``items`` into the ``scratch`` directory, and return their pieces by path.

    Raises:
        OutputError: An archive cannot be read or written, or changed during the build.
    """
    files = {file.name: file for file in archives.files}
    pieces = {}
    for number, item in enumerate(items):
        image = files[item.name]
        step("compressing images", number, len(items))
        try:
            blocks = archive.read_tar_blocks(image.path, image.prefix)
            pieces[item.path] = write_image_piece(build_item_entry(item), blocks, scratch / str(number), compressor)
        except OSError as error:
            raise OutputError(
                f"cannot pack {image.path}: {error.strerror}", hint="free up disk space and try again"
            ) from error
        except ValueError as error:
            raise OutputError(
                f"cannot pack {image.path}: {error}",
                hint="make sure that no other process is writing to the archive, then build again",
            ) from error
        step("compressing images", number + 1, len(items))
    return pieces
