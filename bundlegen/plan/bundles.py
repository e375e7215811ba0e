"""What the bundles of a change will hold, host by host."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from bundlegen import layout
from bundlegen.bundle.bundle_plan import (
    BundlePlan,
    build_image_entries,
    build_pki_entries,
    plan_bundle,
    seal_private_entries,
)
from bundlegen.bundle.entry import NO_IMAGES, BundleEntry, ImageSet
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates, ChangePosition
from bundlegen.bundle.render import Renderer
from bundlegen.pki import catalog
from bundlegen.pki.certinfo import describe_pem
from bundlegen.plan.decision import without_ca_key
from bundlegen.plan.model import Plan
from bundlegen.plan.operations import registry
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.spec.sections import Trust
from bundlegen.store.entries import HistoryEntry, StoredMember
from bundlegen.store.store import IssuedCertificates


@dataclass(frozen=True)
class BundleExtras:
    """What bundles carry beside the files of their hosts: the images, and the codes that seal the keys."""

    images: ImageSet = NO_IMAGES
    unlock_codes: Mapping[str, str] = field(default_factory=dict, repr=False)
    control_plane_images: ImageSet = NO_IMAGES


def bootstrap_settings_by_member(members: Iterable[StoredMember]) -> dict[str, BootstrapConfig]:
    """With what each member was started for the first time."""
    return {each.name: BootstrapConfig(each.initial_cluster, each.state) for each in members}


def plan_bundles(plan: Plan, issued: IssuedCertificates | None, carried: BundleExtras) -> Iterator[BundlePlan]:
    """The bundles of the change, in the order in which they are run.

    ``issued``: None as long as nothing is; keys and certificates then have a place and no content. The bundle of a host
    that is no member any more is made as of before.
    """
    token = plan.cluster_token("" if issued is None else issued.token)
    sides = [(plan.cluster, plan.members)]
    if plan.previous_cluster is not None and plan.prior_history.latest is not None:
        sides.insert(0, (without_ca_key(plan.previous_cluster), plan.prior_history.latest.members))
    machines: dict[str, tuple[AnyHostSpec, Renderer]] = {}
    for cluster, members in sides:
        renderer = Renderer(cluster, token, bootstrap_settings_by_member(members))
        machines |= {host.name: (host, renderer) for host in cluster.all_hosts}
    for name in plan.hosts:
        yield _plan(*machines[name], issued, carried, bundle_position(plan, name))


def plan_previous_bundles(
    plan: Plan, before: Cluster, issued: IssuedCertificates | None, carried: BundleExtras
) -> Iterator[BundlePlan]:
    """What the hosts of the change that there were before would have been given by the change before.

    ``issued``: what the store kept for it, as above; a host of which it lacks something is passed over.
    """
    newest = plan.prior_history.latest
    by_name = {host.name: host for host in before.all_hosts}
    members = () if newest is None else newest.members
    renderer = Renderer(
        before,
        plan.previous_cluster_token("" if issued is None else issued.token),
        bootstrap_settings_by_member(members),
    )
    for name in plan.hosts:
        host = by_name.get(name)
        if host is not None and (
            issued is None or all((name, spec.name) in issued.leaves for spec in catalog.leaf_specs(host))
        ):
            yield _plan(host, renderer, issued, carried, bundle_position(plan, name))


def plan_base_bundle(plan: Plan, carried: BundleExtras) -> BundlePlan:
    """The bundle for images. The request may say whose signature they demand, where the specification does not."""
    cluster, request, images = plan.cluster, plan.request, carried.images
    if request.signer:
        trust = Trust(signer=request.signer, signers=request.signers)
        cluster = cluster.model_copy(update={"trust": trust})
    where = ChangePosition(plan.name, plan.number, plan.operation.name)
    facts = BundleMetadata(where, None, images.architecture, images.file)
    return plan_bundle(None, Renderer(cluster, ""), facts, build_image_entries(images))


def bundle_position(plan: Plan, host: str) -> ChangePosition:
    """Where the bundle of ``host`` stands in the history."""
    earlier, operation = plan.prior_history, plan.operation
    found = ChangePosition(
        change=plan.name,
        number=plan.number,
        operation=operation.name,
        after=_name(earlier.latest_change_for(host)),
        ca_round=plan.ca_round,
    )
    if host in {each.name for each in plan.cluster.control_planes}:
        return found
    stay = {each.name for each in plan.cluster.hosts}
    gone = tuple(name for name, _ in plan.members_before if name not in stay)
    # they take themselves out, unless the first of those that stay does it, since none of them has a bundle
    takes_out = host not in stay or (host == plan.hosts[0] and not set(gone) & set(plan.hosts))
    # who begins anew may do so on a machine that has run nothing, and is given all there is
    anew = operation.restores_cluster or (operation.replaces_member and host in plan.replaced_members)

    def can_be_skipped(name: str) -> bool:
        return registry.get_operation(name).can_be_skipped or name in operation.tolerates_skipped

    return found._replace(
        required="" if anew else _name(earlier.required_change_for(host, can_be_skipped)),
        members_before=plan.members_before,
        replaced=next(iter(plan.replaced_members), "") if operation.replaces_member else "",
        snapshot=plan.request.snapshot,
        removes=gone if takes_out and operation.removes_members else (),
    )


def _name(change: HistoryEntry | None) -> str:
    return "" if change is None else change.name


def _plan(
    host: AnyHostSpec,
    renderer: Renderer,
    issued: IssuedCertificates | None,
    carried: BundleExtras,
    where: ChangePosition,
) -> BundlePlan:
    images = carried.images if host.role == layout.ROLE_MEMBER else carried.control_plane_images
    code, dates = carried.unlock_codes.get(host.name, ""), None
    if issued is None:
        files = catalog.host_pki_files(renderer.cluster, host)
        pki = [
            BundleEntry(layout.pki_path(each.path), each.mode, "", 0, each.description, each.private) for each in files
        ]
    else:
        leaves = {spec.name: issued.leaves[host.name, spec.name] for spec in catalog.leaf_specs(host)}
        cas = tuple(dict.fromkeys((issued.ca, issued.signer)))
        pki = seal_private_entries(build_pki_entries(renderer.cluster, host, leaves, cas), code)
        certificates = [describe_pem(pair.certificate_pem) for pair in (issued.ca, *leaves.values())]
        dates = CertificateDates(
            issued_at=issued.issued_at[host.name],
            not_before=max(each.not_before for each in certificates),
            not_after=min(each.not_after for each in certificates),
        )
    facts = BundleMetadata(where, dates, images.architecture, images.file, sealed=bool(code))
    return plan_bundle(host, renderer, facts, (*pki, *build_image_entries(images)))
