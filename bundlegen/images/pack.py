"""Compression of a change's image archives, done once for all of its bundles."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from bundlegen.bundle.bundle_plan import build_image_entry
from bundlegen.bundle.entry import ImageSet
from bundlegen.bundle.pieces import PayloadPiece, render_image_index, write_image_piece
from bundlegen.errors import OutputError
from bundlegen.images import archive
from bundlegen.images.contents import find_common_architecture, render_image_list


def build_image_set(archives: archive.ImageArchives, pieces: Sequence[PayloadPiece] = (), file: str = "") -> ImageSet:
    """Describe the image archives that bundles carry.

    Args:
        archives: The archives.
        pieces: The compressed archives. This is empty while the change is only being planned.
        file: The name of the shared images file, or an empty string if every bundle contains the archives.
    """
    index = render_image_index(zip((image.name for image in archives.files), pieces, strict=bool(pieces)))
    return ImageSet(
        archives.files,
        render_image_list(archives.images_by_archive),
        index,
        find_common_architecture(archives.images_by_archive),
        file,
    )


def compress_archives(
    archives: archive.ImageArchives, scratch: Path, step: Callable[[str, int, int], None]
) -> list[PayloadPiece]:
    """Compress each archive into the ``scratch`` directory, reporting progress to ``step``.

    Raises:
        OutputError: An archive cannot be read or written, or changed during the build.
    """
    pieces = []
    for number, image in enumerate(archives.files):
        step("compressing images", number, len(archives.files))
        try:
            blocks = archive.read_tar_blocks(image.path, image.prefix)
            pieces.append(write_image_piece(build_image_entry(image), blocks, scratch / str(number)))
        except OSError as error:
            raise OutputError(
                f"cannot pack {image.path}: {error.strerror}", hint="free up disk space and try again"
            ) from error
        except ValueError as error:
            raise OutputError(
                f"cannot pack {image.path}: {error}",
                hint="make sure that no other process is writing to the archive, then build again",
            ) from error
        step("compressing images", number + 1, len(archives.files))
    return pieces
