"""The shared payload file, which holds all binaries and images of a change and no secret."""

from __future__ import annotations

import os
import tarfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.payload_entries import PAYLOAD_FILE_INDEX, read_payload_file_blocks
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.errors import SpecError, UsageError
from bundlegen.layout import DEFAULT_COMPRESSOR, Compressor
from bundlegen.output.directory import StagingDirectory, require_output_outside_store, staging_directory
from bundlegen.output.ownership import make_obstacle_error
from bundlegen.payload.downloads import Downloads, read_downloads
from bundlegen.plan import payload_placement
from bundlegen.plan.decision import require_change
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.load import load_spec
from bundlegen.store import history_file
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.store import load_recorded_specs
from bundlegen.store.stored_payload import StoredFile
from bundlegen.system.files import file_sha256, open_regular_file, translate_write_errors


def export_payload_file(
    spec: Path, pki: Path, output: Path, change_name: str | None, progress: Callable[[str, int, int], None]
) -> tuple[Path, StoredFile]:
    """Write the shared payload file of a change into the cluster's output directory. The store is only read.

    Without ``change_name``, that is the latest change, or the specification if the cluster has none yet.

    Raises:
        BundlegenError: The cluster has no payload, an item is neither among the downloads nor in the output directory,
            or the file cannot be written.
    """
    loaded = load_spec(spec, recorded=partial(load_recorded_specs, pki), defer_download_problems=True, needs_ca=False)
    cluster_output = output / loaded.cluster.name
    path = cluster_output / layout.PAYLOAD_FILE
    require_output_outside_store(path, pki)
    history = history_file.load_history(pki / loaded.cluster.name)
    change = history.latest if change_name is None else require_change(history, change_name)
    downloads = read_downloads(loaded, change, cluster_output, are_optional=True)
    items = _list_change_items(change, downloads)
    if not items:
        subject = spec if change is None else change.name
        raise UsageError(f"{subject} has no binaries or images", hint="its bundles need no other file")
    file = None if change is None else payload_placement.get_recorded_payload(change).file
    if os.path.lexists(path) and not _is_payload_file(path):
        raise make_obstacle_error([path])
    with staging_directory(path) as staging:
        if file is None or not stage_earlier_copy(staging, file):
            with staging.scratch_dir() as scratch:
                compressor = DEFAULT_COMPRESSOR if file is None else file.compressor
                pieces = downloads.obtain_pieces(items, scratch, progress, compressor)
                file = stage_payload_file(staging, items, pieces, compressor)
        with translate_write_errors(path):
            (staging.path / path.name).replace(path)
    return path, file


def _is_payload_file(path: Path) -> bool:
    """Return whether ``path`` starts with the index of a payload file. No history has one from before a first build."""
    with (
        suppress(OSError, EOFError, tarfile.TarError),
        open_regular_file(path) as stream,
        tarfile.open(fileobj=stream, mode="r|gz") as archive,
    ):
        return not path.is_symlink() and getattr(archive.next(), "name", "") == f"./{PAYLOAD_FILE_INDEX}"
    return False


def can_export_payload_file(spec: Path, pki: Path, change: HistoryEntry, cluster_output: Path) -> bool:
    """Return whether the downloads or the output directory appear to have every item of ``change``."""
    try:
        loaded = load_spec(
            spec, recorded=partial(load_recorded_specs, pki), defer_download_problems=True, needs_ca=False
        )
        downloads = read_downloads(loaded, change, cluster_output, are_optional=True)
        return not downloads.list_unavailable(_list_change_items(change, downloads))
    except SpecError:
        return False


def _list_change_items(change: HistoryEntry | None, downloads: Downloads) -> tuple[PayloadItem, ...]:
    """Return the items of ``change``. The downloads supply what the history does not record."""
    cluster, archives = downloads.spec.cluster, downloads.archives
    if change is not None:
        cluster = load_recorded_cluster(change, cluster)
        recorded = payload_placement.get_recorded_payload(change).archives
        archives = archives if recorded is None else recorded
    if archives is None and downloads.error is not None:
        raise downloads.error
    return payload_placement.list_items(cluster, archives or ())


def stage_payload_file(
    staging: StagingDirectory, items: Sequence[PayloadItem], pieces: Mapping[str, PayloadPiece], compressor: Compressor
) -> StoredFile:
    """Write the file. SHA256SUMS does not list it, because a change is complete without it."""
    size, checksum = staging.write(layout.PAYLOAD_FILE, read_payload_file_blocks(items, pieces))
    del staging.checksums[layout.PAYLOAD_FILE]
    return StoredFile(size=size, sha256=checksum, compressor=compressor)


def stage_earlier_copy(staging: StagingDirectory, file: StoredFile) -> bool:
    """Reuse an intact copy of ``file`` from the cluster's output directory, and return whether there is one.

    A hard link lets any number of changes share one copy on disk. File systems without links get another copy.
    """
    cluster_output = staging.destination.parent
    for path in (cluster_output / layout.PAYLOAD_FILE, *sorted(cluster_output.glob(f"*/{layout.PAYLOAD_FILE}"))):
        with suppress(OSError):
            if path.stat().st_size != file.size or file_sha256(path) != file.sha256:
                continue
            try:
                os.link(path, staging.path / layout.PAYLOAD_FILE)
            except OSError:
                staging.write(layout.PAYLOAD_FILE, PayloadPiece(file.size, file.sha256, 0, path=path).blocks())
                del staging.checksums[layout.PAYLOAD_FILE]
            return True
    return False
