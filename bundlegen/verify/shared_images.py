"""Verification of ``images.tar.gz``, in which changes of 0.10 and earlier could keep their image pieces."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from bundlegen import layout
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.reader.bundle_file import Bundle
from bundlegen.reader.change_files import ChangeFiles, VerifyFinding
from bundlegen.reader.piece_scan import PieceChecksumError, require_piece_checksum
from bundlegen.system.files import open_regular_file


def check_listed_images_file(files: ChangeFiles, bundles: Sequence[Bundle]) -> Iterator[VerifyFinding]:
    """Check that SHA256SUMS lists the file if a bundle needs it, and that the file has the pieces of each bundle."""
    for bundle in {bundle.images: bundle for bundle in bundles if bundle.images_file}.values():
        if bundle.images_file in files.checksums:
            yield from check_images_file(files, bundle)
        else:
            message = f"is not listed in {layout.CHECKSUMS_FILE}, but {bundle.path.name} needs it"
            yield VerifyFinding(bundle.images_file, message)


def check_images_file(files: ChangeFiles, bundle: Bundle) -> Iterator[VerifyFinding]:
    """Check the file next to ``bundle``, if that needs one. Its absence is only a warning."""
    if not bundle.images_file:
        return
    path = files.locate(bundle.images_file)
    if not os.path.lexists(path):
        message = f"its images were not verified: {path.name} is not in the same directory"
        yield VerifyFinding(bundle.path.name, message, "unproven")
    elif not _has_pieces(path, bundle):
        yield VerifyFinding(path.name, f"does not have the images that {bundle.path.name} names")


def _has_pieces(path: Path, bundle: Bundle) -> bool:
    with suppress(PieceChecksumError), open_regular_file(path) as stream:
        for image in bundle.images:
            require_piece_checksum(stream, PayloadPiece(image.size, image.sha256, 0), hashlib.sha256())
        return not stream.read(1)
    return False
