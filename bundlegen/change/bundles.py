"""Rendering of a plan into the contents of its bundles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from bundlegen import layout
from bundlegen.bundle.bundle_plan import (
    BundlePlan,
    build_binary_index_entry,
    build_image_entries,
    build_pki_entries,
    plan_bundle,
    seal_private_entries,
)
from bundlegen.bundle.entry import NO_IMAGES, BundleEntry, ImageSet
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates, ChangePosition
from bundlegen.bundle.render import Renderer
from bundlegen.pki import catalog
from bundlegen.pki.certinfo import describe_pem
from bundlegen.plan.model import Plan
from bundlegen.plan.planner import bootstrap_settings_by_member
from bundlegen.plan.recorded_spec import without_ca_key
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.spec.sections import Trust
from bundlegen.store.store import IssuedCertificates


@dataclass(frozen=True)
class BundleExtras:
    """The inputs of bundles that come from neither the plan nor the certificates.

    Attributes:
        images: The image archives for members.
        unlock_codes: The code that seals the keys of each host. Empty if the keys are not sealed.
        control_plane_images: The image archives for control planes.
        binary_indexes: The content of binaries/PIECES for each role. Empty while the change is only being planned.
    """

    images: ImageSet = NO_IMAGES
    unlock_codes: Mapping[str, str] = field(default_factory=dict, repr=False)
    control_plane_images: ImageSet = NO_IMAGES
    binary_indexes: Mapping[layout.Role, bytes] = field(default_factory=dict)


def render_bundles(plan: Plan, issued: IssuedCertificates | None, extras: BundleExtras) -> Iterator[BundlePlan]:
    """Yield the bundle of each host in ``plan``, in the order in which they are run.

    For a preview, ``issued`` is None, and the entries for keys and certificates have no content.
    """
    token = plan.cluster_token("" if issued is None else issued.token)
    renderer = Renderer(plan.cluster, token, bootstrap_settings_by_member(plan.members))
    leaving_renderer = renderer
    if plan.leaving_hosts and plan.previous_cluster is not None:
        leaving_renderer = _make_previous_renderer(plan, without_ca_key(plan.previous_cluster), token)
    for host_plan in plan.host_plans.values():
        host_renderer = leaving_renderer if host_plan.is_leaving else renderer
        yield _render_bundle(
            host_plan.host, host_renderer, issued, extras, host_plan.position, with_binaries=host_plan.carries_binaries
        )


def render_previous_bundles(
    plan: Plan, previous_cluster: Cluster, issued: IssuedCertificates | None, extras: BundleExtras
) -> Iterator[BundlePlan]:
    """Yield the bundles that the hosts in ``plan`` would have had in the previous change, for comparison.

    ``issued`` holds the certificates of the previous change, or is None for a preview. New hosts are skipped, and so
    are hosts for which the store has lost a certificate.
    """
    previous_hosts = {host.name: host for host in previous_cluster.all_hosts}
    token = plan.previous_cluster_token("" if issued is None else issued.token)
    renderer = _make_previous_renderer(plan, previous_cluster, token)
    for name, host_plan in plan.host_plans.items():
        host = previous_hosts.get(name)
        if host is None:
            continue
        if issued is None or all((name, spec.name) in issued.leaves for spec in catalog.leaf_specs(host)):
            yield _render_bundle(host, renderer, issued, extras, host_plan.position)


def render_base_bundle(plan: Plan, extras: BundleExtras) -> BundlePlan:
    """Return the base bundle for golden images, with the signer that ``--require-signer`` names, if any."""
    cluster, request, images = plan.cluster, plan.request, extras.images
    if request.signer:
        cluster = cluster.model_copy(update={"trust": Trust(signer=request.signer, signers=request.signers)})
    position = ChangePosition(plan.name, plan.number, plan.operation.name)
    metadata = BundleMetadata(position, None, images.architecture, images.file)
    entries = build_image_entries(images)
    if cluster.binaries is not None:
        entries.append(build_binary_index_entry(extras.binary_indexes.get(layout.ROLE_MEMBER, b"")))
    return plan_bundle(None, Renderer(cluster, ""), metadata, entries)


def _make_previous_renderer(plan: Plan, cluster: Cluster, token: str) -> Renderer:
    """Return a renderer for ``cluster`` with the bootstrap settings of the previous change."""
    previous_change = plan.prior_history.latest
    members = () if previous_change is None else previous_change.members
    return Renderer(cluster, token, bootstrap_settings_by_member(members))


def _render_bundle(
    host: AnyHostSpec,
    renderer: Renderer,
    issued: IssuedCertificates | None,
    extras: BundleExtras,
    position: ChangePosition,
    *,
    with_binaries: bool = False,
) -> BundlePlan:
    """Return the bundle of ``host``, with its keys, certificates and images."""
    images = extras.images if host.role == layout.ROLE_MEMBER else extras.control_plane_images
    unlock_code = extras.unlock_codes.get(host.name, "")
    if issued is None:
        dates = None
        pki_entries = [
            BundleEntry(layout.pki_path(file.path), file.mode, "", 0, file.description, file.private)
            for file in catalog.host_pki_files(renderer.cluster, host)
        ]
    else:
        leaves = {spec.name: issued.leaves[host.name, spec.name] for spec in catalog.leaf_specs(host)}
        cas = tuple(dict.fromkeys((issued.ca, issued.signer)))
        pki_entries = seal_private_entries(build_pki_entries(renderer.cluster, host, leaves, cas), unlock_code)
        pem_files = (issued.ca.certificate_pem, *(pair.certificate_pem for pair in leaves.values()))
        certificates = [describe_pem(pem) for pem in pem_files]
        dates = CertificateDates(
            issued_at=issued.issued_at[host.name],
            not_before=max(certificate.not_before for certificate in certificates),
            not_after=min(certificate.not_after for certificate in certificates),
        )
    metadata = BundleMetadata(position, dates, images.architecture, images.file, sealed=bool(unlock_code))
    entries = [*pki_entries, *build_image_entries(images)]
    if with_binaries:
        entries.append(build_binary_index_entry(extras.binary_indexes.get(host.role, b"")))
    return plan_bundle(host, renderer, metadata, entries)
