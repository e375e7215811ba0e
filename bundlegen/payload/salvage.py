"""Reuse of the binaries and image archives in the output directory, to save compression or replace lost downloads."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from bundlegen import layout
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.payload_entries import measure_payload_file
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.errors import VerificationError
from bundlegen.plan.payload_placement import describe_archive
from bundlegen.reader.bundle_file import Bundle, read_bundle
from bundlegen.reader.piece_scan import read_piece
from bundlegen.reader.unpack import PayloadContents, PayloadError
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.stored_payload import StoredArchive, StoredFile
from bundlegen.system.files import file_sha256
from bundlegen.verify import check_payload


def find_pieces(items: Collection[PayloadItem], cluster_output: Path, *, verify: bool) -> dict[str, PayloadPiece]:
    """Return a piece from an earlier change for as many ``items`` as possible, by path.

    Without ``verify``, nothing is decompressed, and a piece may turn out to be damaged or of another version.
    """
    pending = {item.name: item for item in items}
    pieces = {}
    for name, checksum, piece in _list_pieces(cluster_output) if pending else ():
        item = pending.get(name)
        if item is not None and checksum in ("", item.sha256) and (not verify or _contains_item(piece, item)):
            pieces[item.path] = piece._replace(unpacked_size=item.size)
            del pending[name]
            if not pending:
                break
    return pieces


def find_recorded_pieces(
    items: Sequence[PayloadItem], file: StoredFile, cluster_output: Path
) -> dict[str, PayloadPiece]:
    """Return the pieces of all ``items`` by path, or none unless together they are the recorded shared payload file.

    That checksum proves both what the pieces contain, and that compressing the items again would give the same bytes.
    """
    pieces = find_pieces(items, cluster_output, verify=False)
    with suppress(OSError):
        if len(pieces) == len(items) and measure_payload_file(items, pieces, file.compressor) == file:
            return pieces
    return {}


def _list_pieces(cluster_output: Path) -> Iterator[tuple[str, str, PayloadPiece]]:
    """Yield the name, the content's checksum if known, and the piece of each item in the output directory."""
    for path in (cluster_output / layout.PAYLOAD_FILE, *sorted(cluster_output.glob(f"*/{layout.PAYLOAD_FILE}"))):
        with suppress(OSError, PayloadError):
            yield from ((name, "", piece) for name, piece in check_payload.list_pieces(path))
    # Most bundles of a long history carry no item, so the largest come first.
    for path in sorted(cluster_output.glob(f"*/*{layout.BUNDLE_SUFFIX}"), key=lambda path: (-_get_size(path), path)):
        with suppress(VerificationError):
            # Only the headers are read if a checksum is given.
            yield from _list_bundle_pieces(read_bundle(path, known_sha256="unchecked"))


def _get_size(path: Path) -> int:
    with suppress(OSError):
        return path.stat().st_size
    return 0


def _list_bundle_pieces(bundle: Bundle) -> Iterator[tuple[str, str, PayloadPiece]]:
    checksums = {line.destination: line.sha256 for line in bundle.manifest}
    offset = len(bundle.stub) + bundle.pieces[0].size
    images_file = bundle.images_file
    for image in bundle.images:
        path, start = (bundle.path.with_name(images_file), 0) if images_file else (bundle.path, offset)
        piece = PayloadPiece(image.size, image.sha256, 0, path=path, offset=start + image.offset)
        if path.is_file():
            yield image.archive, checksums.get(f"{layout.IMAGES_DIR}/{image.archive}", ""), piece
    offset = bundle.size - sum(piece.size for piece in bundle.binaries.values())
    for name, piece in bundle.binaries.items():
        yield name, checksums[layout.binary_path(name)], piece._replace(path=bundle.path, offset=offset)
        offset += piece.size


def _contains_item(piece: PayloadPiece, item: PayloadItem) -> bool:
    """Return whether ``piece`` is intact, and contains ``item`` and nothing else."""
    contents = _read_piece(piece)
    return contents is not None and contents.checksums == {layout.payload_path(item.path): item.sha256}


def _read_piece(piece: PayloadPiece, *, look_into_images: bool = False) -> PayloadContents | None:
    """Decompress ``piece``. Return None unless it matches its checksum and contains only files."""
    try:
        contents = read_piece(piece, PayloadContents(piece.size, look_into_images))
    except (OSError, PayloadError):
        return None
    return None if contents.directories else contents


def recover_archives(change: HistoryEntry, directory: Path) -> tuple[StoredArchive, ...] | None:
    """Describe the image archives of a change whose release did not record them in the history.

    Returns:
        None unless ``directory`` has the original bundles with all their images, and one of them is a member's. Later
        changes would treat a partial list as complete.
    """
    member = next((host for host in change.hosts if host in change.members_by_name), None)
    if member is None:
        return None
    control_plane = next((host for host in change.hosts if host in change.control_planes), None)
    archives = {}
    for host in filter(None, (member, control_plane)):
        path = directory / layout.bundle_name(host)
        try:
            if file_sha256(path) != change.hosts[host].sha256:
                return None
            bundle = read_bundle(path, known_sha256=change.hosts[host].sha256)
        except (OSError, VerificationError):
            return None
        pieces = {name: piece for name, _, piece in _list_bundle_pieces(bundle)}
        for name in (image.archive for image in bundle.images):
            if name not in pieces or (archive := _describe_piece(name, pieces[name])) is None:
                return None
            archives[name] = archive
    return tuple(archives[name] for name in sorted(archives)) or None


def _describe_piece(name: str, piece: PayloadPiece) -> StoredArchive | None:
    """Describe the image archive in ``piece``, or return None if it is damaged."""
    path, contents = f"{layout.IMAGES_DIR}/{name}", _read_piece(piece, look_into_images=True)
    if contents is None or isinstance(images := contents.images.get(path, ""), str):
        return None
    return describe_archive(name, contents.sizes[path], contents.checksums[path], images)
