"""The binaries and image archives on the workstation, or their recorded checksums if the files are gone."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from bundlegen import layout
from bundlegen.binaries import sources
from bundlegen.binaries.downloads import format_download_remedy
from bundlegen.binaries.elf import require_binary_size
from bundlegen.binaries.pack import compress_binaries
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.member import etcd_image, pause_image
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.errors import BundlegenError, ConflictError, Problem, SpecError
from bundlegen.images import archive, pack, required
from bundlegen.images.contents import Image, find_common_architecture
from bundlegen.layout import DEFAULT_COMPRESSOR, Compressor
from bundlegen.payload import salvage
from bundlegen.plan.payload_placement import describe_archive, get_recorded_payload, index_images, list_items
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.load import LoadedSpec
from bundlegen.spec.model import Cluster
from bundlegen.spec.pause_image import PAUSE_REPOSITORY, with_pause_repository
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.stored_payload import StoredArchive
from bundlegen.system.threads import open_thread_pool


@dataclass(frozen=True)
class Downloads:
    """The identity of the binaries and image archives of a specification.

    Attributes:
        spec: The specification, with ``binaries.executables`` filled in.
        cluster_output: The directory with the earlier changes, which can supply what the downloads lack.
        archives: The image archives, or None if neither the files nor the history describe them.
        checksum: One checksum for all files, from which the next build can tell that they have not changed.
        error: Why the files cannot be used. If this is set, the other attributes come from the history.
        parsed_archives: The archive files, if they had to be parsed.
        change: The change that describes the current payload, if there is one.
    """

    spec: LoadedSpec
    cluster_output: Path
    archives: tuple[StoredArchive, ...] | None = ()
    checksum: str = ""
    error: SpecError | None = None
    parsed_archives: archive.ImageArchives | None = None
    change: HistoryEntry | None = None

    @property
    def images(self) -> tuple[Image, ...]:
        """The images of all archives."""
        return _list_images(self.archives)

    def list_unavailable(self, items: Sequence[PayloadItem]) -> list[PayloadItem]:
        """Return the items that neither the downloads nor the earlier changes have, without decompressing any."""
        others = self._list_not_downloaded(items)
        pieces = salvage.find_pieces(others, self.cluster_output, verify=False)
        return [item for item in others if item.path not in pieces]

    def obtain_pieces(
        self,
        items: Sequence[PayloadItem],
        scratch: Path,
        progress: Callable[[str, int, int], None],
        compressor: Compressor = DEFAULT_COMPRESSOR,
    ) -> dict[str, PayloadPiece]:
        """Find ``items`` in earlier changes, or compress them into the ``scratch`` directory. Return pieces by path.

        Raises:
            BundlegenError: An item is nowhere to be found, or a file cannot be read or written.
        """
        pieces = self._find_recorded_pieces(items, compressor)
        others = [item for item in self._list_not_downloaded(items) if item.path not in pieces]
        pieces |= salvage.find_pieces(others, self.cluster_output, verify=True)
        if missing := [item for item in others if item.path not in pieces]:
            raise self.explain_unavailable(missing[0])
        if archives := [item for item in items if not item.is_binary and item.path not in pieces]:
            files = self.parsed_archives or _read_archives(self.spec)
            pieces |= pack.compress_archives(archives, files, scratch, compressor, progress)
        names = [item.name for item in items if item.path not in pieces]
        if names and (binaries := self.spec.cluster.binaries) is not None:
            compressed = compress_binaries(binaries, names, scratch, compressor, progress)
            pieces |= {layout.binary_path(name): piece for name, piece in compressed.items()}
        return pieces

    def explain_unavailable(self, item: PayloadItem) -> BundlegenError:
        """Return the error for an item that cannot be obtained."""
        return self.error or ConflictError(
            f"this change needs the {item.name} with SHA-256 {item.sha256[:12]}, but neither the downloads nor "
            f"{self.cluster_output} have that file any longer",
            hint="for an earlier change, use the specification and the downloads that it was built from",
        )

    def _find_recorded_pieces(self, items: Sequence[PayloadItem], compressor: Compressor) -> dict[str, PayloadPiece]:
        """Return the pieces of those ``items`` that ``compressor`` has already compressed for ``change``."""
        if self.change is None or not items:
            return {}
        payload = get_recorded_payload(self.change)
        if payload.file is None or payload.file.compressor != compressor:
            return {}
        recorded = list_items(load_recorded_cluster(self.change, self.spec.cluster), payload.archives or ())
        unchanged = {(item.path, item.sha256) for item in items} & {(item.path, item.sha256) for item in recorded}
        pieces = salvage.find_recorded_pieces(recorded, payload.file, self.cluster_output) if unchanged else {}
        return {path: pieces[path] for path, _ in unchanged if pieces}

    def _list_not_downloaded(self, items: Sequence[PayloadItem]) -> list[PayloadItem]:
        downloaded = () if self.error else list_items(self.spec.cluster, self.archives or ())
        checksums = {item.path: item.sha256 for item in downloaded}
        return [item for item in items if checksums.get(item.path) != item.sha256]


def read_downloads(
    loaded: LoadedSpec,
    change: HistoryEntry | None,
    cluster_output: Path,
    *,
    are_optional: bool,
    accepts_thin: bool = False,
) -> Downloads:
    """Read and check the image archives and the binaries.

    Args:
        loaded: The specification, whose ``download_problems`` have not been reported yet.
        change: The change that describes the current payload, or None for a new cluster.
        cluster_output: The cluster's output directory.
        are_optional: Whether to use the checksums in ``change`` if a file is missing or invalid.
        accepts_thin: Whether the command has ``--thin``, which makes the files optional.

    Raises:
        SpecError: A file is missing or invalid, or does not match the cluster or the other files.
    """
    fallback = change if are_optional else None
    try:
        downloads = _identify_files(loaded, change, cluster_output)
        if change is None:
            downloads = _accept_default_pause_image(loaded, downloads)
        _require_correct_names(downloads)
        binaries = loaded.cluster.binaries
        # A pattern under images can still match after an archive that the hosts need was lost.
        if binaries is not None and (binaries.directory or _has_member_images(loaded.cluster, fallback)):
            require_member_images(downloads, downloads.spec.cluster)
    except SpecError as error:
        if accepts_thin and change is not None and not are_optional and loaded.download_problems:
            advice = "to build a new change other than an upgrade without the downloads, add --thin"
            raise add_advice(error, advice) from error
        if fallback is None or (recorded := _recall_downloads(loaded, fallback, cluster_output)) is None:
            raise
        archives = recorded.archives
        if archives is None:
            archives = salvage.recover_archives(fallback, cluster_output / fallback.name)
        return replace(recorded, archives=archives, error=error, change=change)
    return replace(downloads, change=change)


def add_advice(error: SpecError, advice: str) -> SpecError:
    """Return an error about the downloads with a further remedy, which applies to all of its problems."""
    first, *others = error.problems
    return SpecError([first._replace(hint=f"{first.hint}; {advice}"), *others])


def _accept_default_pause_image(loaded: LoadedSpec, downloads: Downloads) -> Downloads:
    """Return the downloads of a new cluster with kubeadm's name for the pause image, if they have only that one."""
    is_from_mirror = loaded.cluster.kubelet.pause_image_repository and PAUSE_REPOSITORY not in loaded.tree.positions
    if not is_from_mirror or _has_pause_image(downloads):
        return downloads
    default = replace(loaded, cluster=with_pause_repository(loaded.cluster, None))
    alternative = _identify_files(default, None, downloads.cluster_output)
    return alternative if _has_pause_image(alternative) else downloads


def _has_pause_image(downloads: Downloads) -> bool:
    return not required.describe_missing_images([pause_image(downloads.spec.cluster)], downloads.images)


def _require_correct_names(downloads: Downloads) -> None:
    """Raise SpecError if a required name is on the wrong image, which a host would notice only when etcd fails."""
    hint = "download the images again, and save each in its own archive; podman save needs -m for several images"
    if messages := required.describe_mislabeled_images(downloads.spec.cluster, index_images(downloads.archives or ())):
        raise SpecError(Problem(_locate_images(downloads.spec), "images", message, hint) for message in messages)


def _locate_images(loaded: LoadedSpec) -> str:
    return loaded.locate_field(("images",) if loaded.cluster.images else ("binaries",))


def _identify_files(loaded: LoadedSpec, change: HistoryEntry | None, cluster_output: Path) -> Downloads:
    """Identify the files. Parsing takes seconds, so it is skipped if ``change`` was built from the same files."""
    if loaded.download_problems:
        raise SpecError(loaded.download_problems)
    loaded = _add_downloaded_images(loaded)
    binaries = loaded.cluster.binaries
    if binaries is None and not loaded.images:
        return Downloads(loaded, cluster_output)
    checksum = _hash_files(loaded)
    downloads = None
    if change is not None and checksum and get_recorded_payload(change).source_checksum == checksum:
        downloads = _recall_downloads(loaded, change, cluster_output)
    if downloads is None:
        parsed = _read_archives(loaded)
        spec = loaded if binaries is None else sources.identify_binaries(loaded, binaries)
        downloads = Downloads(spec, cluster_output, _describe_archives(parsed), checksum, parsed_archives=parsed)
    elif binaries is not None:
        sources.require_matching_binaries(downloads.spec)
    if binaries is not None:
        architecture = find_common_architecture(index_images(downloads.archives or ()))
        sources.require_same_architecture(downloads.spec, architecture)
    return downloads


def _add_downloaded_images(loaded: LoadedSpec) -> LoadedSpec:
    """Add the archives that the download script has saved in ``binaries.directory`` for the required images."""
    binaries = loaded.cluster.binaries
    if binaries is None or binaries.directory is None:
        return loaded
    directory = loaded.path.parent.absolute() / binaries.directory / str(binaries.architecture)
    candidates = (
        directory / required.archive_file_name(name) for name in required.list_required_images(loaded.cluster)
    )
    paths = {path.name: path for path in (*filter(Path.is_file, candidates), *loaded.images)}
    return replace(loaded, images=tuple(paths[name] for name in sorted(paths)))


def _hash_files(loaded: LoadedSpec) -> str:
    """Return one checksum for the names and contents of all files, or an empty string if one cannot be read."""
    cluster = loaded.cluster
    fields = {} if cluster.binaries is None else cluster.binaries.select_paths(cluster.binary_names)
    paths: Mapping[str, Path] = {
        **{field: Path(path) for field, path in fields.items()},
        **{f"{layout.IMAGES_DIR}/{path.name}": path for path in loaded.images},
    }
    try:
        # Hashing a wrong file could take minutes.
        for field in fields:
            require_binary_size(paths[field].stat().st_size)
        for image in loaded.images:
            archive.require_archive_outline(image)
        with open_thread_pool() as pool:
            checksums = dict(zip(paths, pool.map(_hash_file, paths.values()), strict=True))
    except (OSError, ValueError):
        return ""  # Parsing the file reports the cause.
    # The runtime decides in which form an archive is bundled.
    return hashlib.sha256(repr((sorted(checksums.items()), _uses_podman(cluster))).encode()).hexdigest()


def _hash_file(path: Path) -> str:
    if path.is_dir():
        digest = hashlib.sha256()
        for block in archive.read_tar_blocks(path):
            digest.update(block)
        return digest.hexdigest()
    with path.open("rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def _recall_downloads(loaded: LoadedSpec, change: HistoryEntry, cluster_output: Path) -> Downloads | None:
    """Describe the downloads as ``change`` recorded them. Return None if it lacks a binary that the hosts need."""
    cluster, payload = loaded.cluster, get_recorded_payload(change)
    if cluster.binaries is not None:
        recorded_binaries = load_recorded_cluster(change, cluster).binaries
        recorded = recorded_binaries.executables if recorded_binaries else ()
        executables = tuple(file for file in recorded if file.name in cluster.binary_names)
        if len(executables) < len(cluster.binary_names):
            return None
        loaded = sources.with_executables(loaded, cluster.binaries, executables)
    return Downloads(loaded, cluster_output, payload.archives, payload.source_checksum)


def _read_archives(loaded: LoadedSpec) -> archive.ImageArchives:
    return archive.read_archives(loaded.images, loaded.path, for_podman=_uses_podman(loaded.cluster))


def _uses_podman(cluster: Cluster) -> bool:
    return "crio" in cluster.kubelet.container_runtime_endpoint


def _describe_archives(archives: archive.ImageArchives) -> tuple[StoredArchive, ...]:
    images = archives.images_by_archive
    return tuple(describe_archive(file.name, file.size, file.sha256, images[file.name]) for file in archives.files)


def _list_images(archives: Sequence[StoredArchive] | None) -> tuple[Image, ...]:
    return tuple(image for images in index_images(archives or ()).values() for image in images)


def _has_member_images(cluster: Cluster, change: HistoryEntry | None) -> bool:
    """Return whether ``change`` names the etcd and pause images of ``cluster``."""
    if change is None:
        return False
    images = _list_images(get_recorded_payload(change).archives)
    return not required.describe_missing_images(required.needed_images(cluster), images)


def require_member_images(downloads: Downloads, cluster: Cluster) -> None:
    """Raise SpecError unless the archives contain the etcd and pause images, which a bare host cannot pull."""
    fields_by_image = {
        etcd_image(cluster): "etcd.imageTag and etcd.imageRepository",
        pause_image(cluster): "kubernetesVersion and kubelet.pauseImageRepository",
    }
    problems = [
        Problem(_locate_images(downloads.spec), "images", message, f"check {fields}; {format_download_remedy()}")
        for image, fields in fields_by_image.items()
        for message in required.describe_missing_images([image], downloads.images)
    ]
    if problems:
        raise SpecError(problems)
