"""The payload of a change: the binaries and image archives that each bundle names, and which of them it embeds.

A bundle embeds the items that its host may not have yet. ``--thin`` and ``--embed-payload`` change only that default.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle.items import PayloadItem, Place
from bundlegen.images import required
from bundlegen.images.contents import Image, list_image_references, normalize_image_name
from bundlegen.layout import Role
from bundlegen.plan.model import Plan
from bundlegen.plan.operations import registry
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Quirk, Request
from bundlegen.store.history import History
from bundlegen.store.stored_payload import StoredArchive, StoredImage, StoredPayload


class PayloadPlan(NamedTuple):
    """The items of a change.

    Attributes:
        items: All items, in the order of the shared payload file.
        by_host: The items that the bundle of each host names.
        base: The items of the base bundle. Empty unless it was requested.
    """

    items: tuple[PayloadItem, ...]
    by_host: Mapping[str, tuple[PayloadItem, ...]]
    base: tuple[PayloadItem, ...]

    @property
    def embedded_paths(self) -> frozenset[str]:
        """The paths of the items that at least one bundle embeds."""
        bundles = (*self.by_host.values(), self.base)
        return frozenset(item.path for items in bundles for item in items if item.place == "bundle")


def plan_payload(plan: Plan, archives: Sequence[StoredArchive]) -> PayloadPlan:
    """Decide where each bundle of ``plan`` expects its items."""
    request = plan.request
    items_by_role = {
        role: list_items(plan.cluster, archives, role) for role in (layout.ROLE_MEMBER, layout.ROLE_CONTROL_PLANE)
    }
    by_host: dict[str, tuple[PayloadItem, ...]] = {}
    for name, host_plan in plan.host_plans.items():
        role = host_plan.host.role
        # A host that leaves installs nothing.
        items = () if host_plan.is_leaving else items_by_role[role]
        changes = _list_changes_for(plan.prior_history, name) if items else []
        by_host[name] = tuple(
            item._replace(
                place=_select_place(request, is_new=_is_new_to_host(item, plan, name, changes)),
                earlier_change=_find_embedding_change(item, name, changes),
            )
            for item in items
        )
    base_request = request.model_copy(update={"thin": False})
    base = tuple(
        item._replace(place=_select_place(base_request, is_new=True))
        for item in items_by_role[layout.ROLE_MEMBER]
        if request.base
    )
    return PayloadPlan(list_items(plan.cluster, archives), by_host, base)


def list_items(
    cluster: Cluster, archives: Sequence[StoredArchive], role: Role | None = None
) -> tuple[PayloadItem, ...]:
    """Return the image archives and then the binaries for one role, or for all hosts if ``role`` is None."""
    images = index_images(archives)
    names = images.keys() if role is None else required.select_archives_for_role(cluster, role, images)
    all_executables = cluster.binaries.executables if cluster.binaries else ()
    executables = all_executables if role is None else cluster.list_executables(role)
    return (
        *(
            PayloadItem(
                f"{layout.IMAGES_DIR}/{file.name}", file.sha256, file.size, list_image_references(images[file.name])
            )
            for file in archives
            if file.name in names
        ),
        *(PayloadItem(layout.binary_path(file.name), file.sha256, file.size) for file in executables),
    )


def index_images(archives: Sequence[StoredArchive]) -> dict[str, tuple[Image, ...]]:
    """Return the images in each archive, by the name of the archive."""
    return {
        archive.name: tuple(Image(image.names, image.id, image.architecture) for image in archive.images)
        for archive in archives
    }


def describe_archive(name: str, size: int, checksum: str, images: Sequence[Image]) -> StoredArchive:
    """Return an image archive as the history records it."""
    stored = (
        StoredImage(id=image.config_digest, names=image.names, architecture=image.architecture) for image in images
    )
    return StoredArchive(name=name, size=size, sha256=checksum, images=tuple(stored))


def _select_place(request: Request, *, is_new: bool) -> Place:
    if request.embed_payload:
        return "bundle"
    if not is_new:
        return "host"
    return "file" if request.thin else "bundle"


def _list_changes_for(history: History, host: str) -> list[HistoryEntry]:
    """Return the changes that had a bundle for ``host``, latest first."""
    return [change for change in reversed(history.changes) if host in change.hosts]


def _is_new_to_host(item: PayloadItem, plan: Plan, host: str, changes: Sequence[HistoryEntry]) -> bool:
    """Return whether ``host`` may lack ``item`` when it runs its bundle, and that bundle would install it."""
    if not plan.operation.installs_payload:
        return False
    if is_bare_host(plan, host) or plan.operation.restores_cluster or plan.previous_cluster is None:
        return True
    # kubelet deletes images that no Pod uses, so an image is new when it comes into use, even if it was imported.
    role = plan.host_plans[host].host.role
    newly_needed = {*required.needed_images(plan.cluster, role)} - {
        *required.needed_images(plan.previous_cluster, role)
    }
    if {name for _, name in item.images} & set(map(normalize_image_name, newly_needed)):
        return True
    return not all(_includes_item(change, item) for change in _list_possible_states(plan.prior_history, host, changes))


def is_bare_host(plan: Plan, host: str) -> bool:
    """Return whether ``host`` is new or is replaced, so that it has nothing from an earlier change."""
    return host in plan.new_members or plan.prior_history.latest_change_for(host) is None


def _list_possible_states(history: History, host: str, changes: Sequence[HistoryEntry]) -> Iterator[HistoryEntry]:
    """Yield each change that may be the last one to have installed a payload on ``host``, which can skip some."""
    last_required = history.required_change_for(host, lambda name: registry.get_operation(name).can_be_skipped)
    for change in changes:
        if registry.get_operation(change.operation).installs_payload:
            yield change
            if last_required is not None and change.number <= last_required.number:
                return


def _includes_item(change: HistoryEntry, item: PayloadItem) -> bool:
    """Return whether ``change`` names the same binary or the same images. Unrecorded images count as present."""
    if item.is_binary:
        return _list_checksums(change).get(item.name) == item.sha256
    archives = _get_original_payload(change).archives
    if archives is None:
        return True
    # An image that is downloaded again can come in an archive with different bytes.
    known = {reference for images in index_images(archives).values() for reference in list_image_references(images)}
    return known.issuperset(item.images) if item.images else item.sha256 in _list_checksums(change).values()


def get_recorded_payload(change: HistoryEntry) -> StoredPayload:
    """Return what the history knows about the payload of ``change``."""
    if change.payload is not None:
        return change.payload
    return StoredPayload(archives=None if Quirk.UNRECORDED_IMAGES in change.quirks else ())


def _get_original_payload(change: HistoryEntry) -> StoredPayload:
    """Return the payload of the first build of ``change``. Regenerating a change must not alter those after it."""
    if any(Quirk.UNRECORDED_IMAGES in build.quirks for build in change.earlier_builds):
        return StoredPayload()
    return get_recorded_payload(change)


def _list_checksums(change: HistoryEntry) -> dict[str, str]:
    """Return the checksum of each item that ``change`` records, by name."""
    executables = change.spec.get("binaries", {}).get("executables", ())
    archives = get_recorded_payload(change).archives or ()
    return {file["name"]: file["sha256"] for file in executables} | {file.name: file.sha256 for file in archives}


def _find_embedding_change(item: PayloadItem, host: str, changes: Sequence[HistoryEntry]) -> str:
    """Return the name of the first of ``changes`` whose bundle for ``host`` embeds ``item``, or an empty string."""
    for change in changes:
        is_embedded = item.name in _get_original_payload(change).embedded.get(host, ())
        if is_embedded and _list_checksums(change).get(item.name) == item.sha256:
            return change.name
    return ""
