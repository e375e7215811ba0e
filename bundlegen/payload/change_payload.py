"""The payload of the change that is being built: its items, where they come from, and their compressed form."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from bundlegen.binaries.downloads import format_download_remedy
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.payload_entries import measure_payload_file
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.errors import ConflictError, SpecError, UsageError
from bundlegen.images import required
from bundlegen.images.contents import find_common_architecture
from bundlegen.layout import DEFAULT_COMPRESSOR
from bundlegen.output.directory import StagingDirectory
from bundlegen.payload import payload_file
from bundlegen.payload.downloads import Downloads, add_advice, require_member_images
from bundlegen.plan import payload_placement
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.store.stored_payload import StoredArchive, StoredFile, StoredPayload
from bundlegen.system.invocation import SPEC, Command


@dataclass(frozen=True)
class ChangePayload:
    """The payload of the change that is being built.

    Attributes:
        plan: The items of each bundle.
        downloads: The files that the items come from.
        archives: The image archives, or None if they are unknown.
        file: The size and checksum of the shared payload file, if they are known.
        pieces: The items that have been compressed, by path.
        omitted: The names of the items that a restore would embed if the workstation had them.
        lacks_file: Whether the steps must ask for the shared payload file, which the workstation could not write.
    """

    plan: payload_placement.PayloadPlan
    downloads: Downloads
    archives: tuple[StoredArchive, ...] | None
    file: StoredFile | None
    pieces: Mapping[str, PayloadPiece] = field(default_factory=dict)
    omitted: frozenset[str] = frozenset()
    lacks_file: bool = False

    @property
    def carried_items(self) -> list[PayloadItem]:
        """The items that a bundle contains."""
        return [item for item in self.plan.items if item.path in self.plan.embedded_paths]

    def get_architecture(self, items: Sequence[PayloadItem]) -> str:
        """Return the architecture of the images among ``items``, or an empty string if they suit several."""
        images = payload_placement.index_images(self.archives or ())
        return find_common_architecture({item.name: images[item.name] for item in items if not item.is_binary})

    def to_stored(self) -> StoredPayload | None:
        """Return what the history records, or None if the cluster has no payload."""
        if not self.plan.items and self.archives is not None:
            return None
        embedded = {
            host: tuple(item.name for item in items if item.place == "bundle")
            for host, items in self.plan.by_host.items()
        }
        return StoredPayload(
            archives=self.archives,
            source_checksum=self.downloads.checksum if self.archives == self.downloads.archives else "",
            file=self.file,
            embedded={host: names for host, names in embedded.items() if names},
            lacks_file=self.lacks_file,
        )


def prepare_payload(plan: Plan, downloads: Downloads, *, is_exact_rebuild: bool) -> ChangePayload:
    """Decide what each bundle embeds, and check that the files for it are available. Nothing is compressed yet.

    Args:
        plan: The plan of the change.
        downloads: The files of the specification.
        is_exact_rebuild: Whether ``--change`` was given, so that the recorded images apply and not the current ones.

    Raises:
        SpecError: The change needs a file that is missing or invalid, or a bare host would lack an image.
        UsageError: An option has no effect on this cluster.
    """
    request, existing, archives = plan.request, plan.existing_entry, downloads.archives
    if is_exact_rebuild and existing is not None and existing.payload is not None:
        archives = existing.payload.archives
    payload_plan = payload_placement.plan_payload(plan, archives or ())
    omitted: frozenset[str] = frozenset()
    if _restores_existing_hosts(plan) and not request.embed_payload:
        omitted = _list_omitted_items(plan, payload_plan, downloads)
        payload_plan = _expect_on_hosts(payload_plan, omitted)
    file = _find_recorded_file(plan, payload_plan)
    lacks_file = _lacks_shared_file(plan, payload_plan, downloads)
    payload = ChangePayload(payload_plan, downloads, archives, file, omitted=omitted, lacks_file=lacks_file)
    if plan.outcome.name == "keep":
        return payload
    _require_available_items(plan, payload)
    _require_effective_options(plan, payload)
    if plan.outcome.name == "regenerate":
        _require_recorded_archives(plan, archives)
    has_bare_member = any(
        payload_placement.is_bare_host(plan, name) for name in plan.hosts if name in plan.member_names
    )
    needs_images = request.base or (has_bare_member and not _restores_existing_hosts(plan))
    # Without any archive, the hosts are expected to get their images in another way.
    if plan.cluster.binaries is not None and archives and needs_images and plan.outcome.may_issue:
        require_member_images(downloads, plan.cluster)
    return payload


def _lacks_shared_file(plan: Plan, payload_plan: payload_placement.PayloadPlan, downloads: Downloads) -> bool:
    """Return whether a thin change has no shared payload file. A rebuild keeps the answer, and so the same record."""
    if not plan.request.thin:
        return False
    existing = plan.existing_entry
    if plan.outcome.may_issue or existing is None or existing.payload is None:
        return bool(downloads.list_unavailable(payload_plan.items))
    return existing.payload.lacks_file


def _require_recorded_archives(plan: Plan, archives: Sequence[StoredArchive] | None) -> None:
    """Raise ConflictError if the change of another release had other images. No checksum of a bundle can reveal it."""
    recorded = None if plan.existing_entry is None else plan.existing_entry.payload
    if recorded is None or recorded.archives is None or archives is None:
        return
    before, now = ({(file.name, file.sha256) for file in files} for files in (recorded.archives, archives))
    if names := sorted({name for name, _ in before ^ now}):
        raise ConflictError(
            f"{plan.name} was built with different images: {', '.join(names)}",
            hint=f"use the original images; or, {format_correction_hint(plan.name)}",
        )


def _restores_existing_hosts(plan: Plan) -> bool:
    """Return whether ``plan`` is a restore whose members all have the name and address of a current member."""
    latest = plan.prior_history.latest
    return (
        plan.operation.restores_cluster
        and latest is not None
        and all(latest.has_any_member([(host.name, host.address)]) for host in plan.cluster.hosts)
    )


def _list_omitted_items(
    plan: Plan, payload_plan: payload_placement.PayloadPlan, downloads: Downloads
) -> frozenset[str]:
    """Return the names of the items that the bundles cannot embed, or did not embed when they were first built."""
    items = [item for item in payload_plan.items if item.path in payload_plan.embedded_paths]
    existing = plan.existing_entry
    if plan.outcome.may_issue or existing is None or existing.payload is None:
        return frozenset(item.name for item in downloads.list_unavailable(items))
    if existing.request.thin:
        return frozenset()
    return frozenset(item.name for item in items).difference(*existing.payload.embedded.values())


def _expect_on_hosts(
    payload_plan: payload_placement.PayloadPlan, names: frozenset[str]
) -> payload_placement.PayloadPlan:
    by_host = {
        host: tuple(
            item._replace(place="host") if item.name in names and item.place == "bundle" else item for item in items
        )
        for host, items in payload_plan.by_host.items()
    }
    return payload_plan._replace(by_host=by_host)


def _require_available_items(plan: Plan, payload: ChangePayload) -> None:
    """Raise an error unless the items that the change carries can be obtained, and the others can be named."""
    request, downloads = plan.request, payload.downloads
    if downloads.error is not None:
        installs_images = plan.operation.installs_payload and not _restores_existing_hosts(plan)
        needs_images = installs_images or request.base or request.embed_payload
        is_upgrade = plan.existing_entry is None and any(edit.kind == "version" for edit in plan.differences)
        if is_upgrade or (needs_images and payload.archives is None):
            raise downloads.error
    unavailable = downloads.list_unavailable(payload.carried_items)
    if not unavailable:
        return
    if downloads.error is None:
        raise downloads.explain_unavailable(unavailable[0])
    options = {"--base": request.base, "--embed-payload": request.embed_payload}
    used = " and ".join(option for option, is_used in options.items() if is_used)
    remedy = f"remove {used} and add --thin" if used else "add --thin"
    advice = f"to build without the downloads, {remedy}"
    if plan.existing_entry is not None:
        advice = (
            f"these files are needed to write the bundles of {plan.name} again; to build the next change without "
            "them, add --thin to its command"
        )
    raise add_advice(downloads.error, advice)


def _require_effective_options(plan: Plan, payload: ChangePayload) -> None:
    request, spec = plan.request, payload.downloads.spec
    if (request.thin or request.embed_payload) and not payload.plan.items:
        raise UsageError(
            f"{'--thin' if request.thin else '--embed-payload'}: {spec.path} lists no binaries or images",
            hint="remove the option",
        )


def _find_recorded_file(plan: Plan, payload_plan: payload_placement.PayloadPlan) -> StoredFile | None:
    """Return the shared payload file of this or the previous change, if it has the same items."""
    for change in (plan.existing_entry, plan.prior_history.latest):
        if change is not None and change.payload is not None and change.payload.file is not None:
            cluster = load_recorded_cluster(change, plan.cluster)
            if payload_placement.list_items(cluster, change.payload.archives or ()) == payload_plan.items:
                return change.payload.file
    return None


def pack_payload(
    staging: StagingDirectory,
    plan: Plan,
    payload: ChangePayload,
    scratch: Path,
    progress: Callable[[str, int, int], None],
) -> ChangePayload:
    """Compress the items that the change needs into ``scratch``. With ``--thin``, stage the shared payload file.

    The checksum of that file is computed for every new payload, so that a later change can name it without the files.

    Raises:
        ConflictError: A download is not the file that the change names.
        OutputError: A file cannot be read or written.
    """
    items, file, downloads, is_thin = payload.plan.items, payload.file, payload.downloads, plan.request.thin
    if file is None:
        needs_file = bool(items) and payload.archives is not None
    else:
        needs_file = is_thin and not payload_file.stage_earlier_copy(staging, file)
    compressor = DEFAULT_COMPRESSOR if file is None else file.compressor
    obtain_pieces = partial(downloads.obtain_pieces, scratch=scratch, progress=progress, compressor=compressor)
    if not needs_file or downloads.list_unavailable(items):
        return replace(payload, pieces=obtain_pieces(payload.carried_items))
    try:
        pieces = obtain_pieces(items)
    except (SpecError, ConflictError):
        if downloads.error is None:
            raise
        # An earlier change had a damaged copy of an item. The shared file must not hold up this change.
        return replace(payload, pieces=obtain_pieces(payload.carried_items))
    if is_thin:
        return replace(payload, pieces=pieces, file=payload_file.stage_payload_file(staging, items, pieces, compressor))
    return replace(payload, pieces=pieces, file=measure_payload_file(items, pieces, compressor))


def list_payload_warnings(plan: Plan, payload: ChangePayload) -> Iterator[str]:
    """Yield the warnings about missing downloads and missing images."""
    downloads, cluster = payload.downloads, plan.cluster
    path = downloads.spec.path
    if payload.omitted:
        yield (
            f"the bundles do not contain {', '.join(sorted(payload.omitted))}, because the downloads were missing; a "
            "host that no longer has them needs the payload file or an earlier bundle next to its bundle"
        )
    if downloads.error is not None:
        problem = downloads.error.problems[0]
        yield f"{problem.location}: {problem.field}: {problem.message}; the checksums in the history are used instead"
        if payload.archives is None and (cluster.images or cluster.binaries):
            yield f"{path}: images: the bundles name no images, because the history of an earlier release has none"
    elif downloads.archives:
        remedy = f"; {format_download_remedy()}" if cluster.binaries else ""
        expected = required.list_expected_images(cluster, downloads.images)
        for message in required.describe_missing_images(expected, downloads.images):
            yield f"{path}: images: {message}{remedy}"
    elif cluster.binaries is not None and any(payload_placement.is_bare_host(plan, name) for name in plan.hosts):
        message = "a host without a container runtime needs the images in its bundle"
        yield f"{path}: images: {message}; {format_download_remedy()}"
    for archive in () if downloads.parsed_archives is None else downloads.parsed_archives.unfit_for_podman:
        yield (
            f"{path}: images: podman cannot import {archive} for CRI-O, because it is an OCI layout with several "
            "images that lack unique tags (use one archive per image, as downloaded by the commands that "
            f"`{Command('images', SPEC)}` prints)"
        )
