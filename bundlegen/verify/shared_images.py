"""Verification of the shared image file against the image indexes of the bundles, without extracting it."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO

from bundlegen import layout
from bundlegen.images.contents import find_common_architecture, render_image_list
from bundlegen.system.files import open_regular_file
from bundlegen.verify.change_files import VerifyFinding
from bundlegen.verify.image_index import ImageIndexEntry
from bundlegen.verify.reader import Bundle
from bundlegen.verify.unpack import PayloadContents, PayloadError, PieceReader, unpack_piece


def select_bundles_with_shared_images(bundles: Sequence[Bundle]) -> list[Bundle]:
    """Return the bundles that use the shared image file instead of embedded images."""
    return [bundle for bundle in bundles if bundle.conf["IMAGES_FILE"]]


def check_shared_images(
    path: Path, bundles: Sequence[Bundle], *, check_content: bool = True
) -> Iterator[VerifyFinding]:
    """Yield a finding for each way in which the shared image file does not match the bundles.

    Args:
        path: The shared image file.
        bundles: The bundles that use it.
        check_content: Whether to read the entire file. If False, only its size is checked.
    """
    # Bundles with identical indexes are checked once, under the name of the first.
    bundle_by_index = {
        (bundle.images, bundle.files.get(layout.IMAGE_LIST, b""), bundle.conf["ARCHITECTURE"]): bundle.path.name
        for bundle in reversed(bundles)
    }
    for (images, image_list, architecture), name in bundle_by_index.items():
        try:
            with open_regular_file(path) as stream:
                problem = _find_mismatch(stream, images, image_list, architecture, check_content=check_content)
        except OSError as error:
            yield VerifyFinding(path.name, f"cannot be read: {error.strerror or error}")
            return
        if problem:
            yield VerifyFinding(path.name, f"{problem}, so it cannot be used with {name}")


def _find_mismatch(
    stream: IO[bytes], images: Sequence[ImageIndexEntry], image_list: bytes, architecture: str, *, check_content: bool
) -> str:
    """Return the first mismatch between the file and one bundle's indexes, or an empty string if there is none."""
    size, expected_size = os.fstat(stream.fileno()).st_size, sum(image.size for image in images)
    if size != expected_size:
        return f"has {size} bytes instead of {expected_size}"
    if not check_content:
        return ""
    contents = PayloadContents(size, look_into_images=True)
    for image in images:
        stream.seek(image.offset)
        reader = PieceReader(stream, image.size, hashlib.sha256(), contents)
        paths_before = set(contents.sizes)
        try:
            unpack_piece(reader, contents)
        except PayloadError as error:
            return f"contains a section for {image.archive} that {error}"
        reader.drain()
        if reader.digest.hexdigest() != image.sha256:
            return f"has the wrong checksum for {image.archive}"
        if contents.directories or contents.sizes.keys() - paths_before != {f"{layout.IMAGES_DIR}/{image.archive}"}:
            return f"contains unexpected files in the section for {image.archive}"
    return _check_scanned_images(contents, image_list, architecture)


def _check_scanned_images(contents: PayloadContents, image_list: bytes, architecture: str) -> str:
    """Return how the scanned archives contradict images/LIST or the architecture, or an empty string."""
    images_by_archive = {}
    for name, result in contents.images.items():
        archive = name.removeprefix(f"{layout.IMAGES_DIR}/")
        if isinstance(result, str):
            return f"contains {archive}, which {result}"
        images_by_archive[archive] = result
    try:
        if find_common_architecture(images_by_archive) != architecture:
            return f"contains images that do not match the expected architecture ({architecture or 'any'})"
    except ValueError as error:
        return f"contains incompatible images ({error})"
    return (
        ""
        if render_image_list(images_by_archive) == image_list
        else f"contains images that do not match {layout.IMAGE_LIST}"
    )
