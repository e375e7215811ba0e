"""Rendering of a plan into the contents of its bundles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from bundlegen import layout
from bundlegen.bundle.bundle_plan import (
    BundlePlan,
    build_pki_entries,
    list_sealed_placeholders,
    plan_bundle,
    seal_private_entries,
)
from bundlegen.bundle.entry import BundleEntry
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates, ChangePosition, Lineage
from bundlegen.bundle.payload_entries import build_carrier_entries
from bundlegen.bundle.render import Renderer
from bundlegen.payload.change_payload import ChangePayload
from bundlegen.pki import catalog
from bundlegen.pki.certinfo import describe_pem
from bundlegen.plan.model import HostPlan, Plan
from bundlegen.plan.planner import bootstrap_settings_by_member
from bundlegen.plan.recorded_spec import without_ca_key
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.spec.sections import Trust
from bundlegen.store.store import IssuedCertificates


@dataclass(frozen=True)
class BundleExtras:
    """The inputs of bundles that come from neither the plan nor the certificates.

    Attributes:
        payload: The binaries and image archives, or None for bundles that name none.
        unlock_codes: The code that seals the keys of each host. Empty if the keys are not sealed.
        counts_as_sealed: Whether to mark the bundles as sealed without encrypting their keys. This is for bundles that
            are only previewed or compared, because a comparison reads the checksums of the plain keys.
        lineages: The ID of the change and of each host's earlier bundles. A preview has none, because the ID depends
            on the certificates.
    """

    payload: ChangePayload | None = None
    unlock_codes: Mapping[str, str] = field(default_factory=dict, repr=False)
    counts_as_sealed: bool = False
    lineages: Mapping[str, Lineage] = field(default_factory=dict)

    def locate(self, host_plan: HostPlan) -> ChangePosition:
        """Return the complete position of a host's bundle in the history."""
        position = host_plan.position
        return position._replace(lineage=self.lineages.get(host_plan.host.name, position.lineage))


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
        yield _render_bundle(host_plan.host, host_renderer, issued, extras, extras.locate(host_plan))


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
            yield _render_bundle(host, renderer, issued, extras, extras.locate(host_plan))


def render_base_bundle(plan: Plan, extras: BundleExtras) -> BundlePlan:
    """Return the base bundle for golden images, with the signer that ``--require-signer`` names, if any."""
    cluster, request = plan.cluster, plan.request
    if request.signer:
        cluster = cluster.model_copy(update={"trust": Trust(signer=request.signer, signers=request.signers)})
    position = ChangePosition(plan.name, plan.number, plan.operation.name)
    metadata, entries = _add_payload(BundleMetadata(position), extras.payload, None)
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
) -> BundlePlan:
    """Return the bundle of ``host``, with its keys, certificates and images."""
    unlock_code = extras.unlock_codes.get(host.name, "")
    if issued is None:
        dates = None
        pki_entries = [
            BundleEntry(layout.pki_path(file.path), file.mode, "", 0, file.description, file.private)
            for file in catalog.host_pki_files(renderer.cluster, host)
        ]
        if extras.counts_as_sealed:
            pki_entries += list_sealed_placeholders(pki_entries)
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
    is_sealed = bool(unlock_code) or extras.counts_as_sealed
    metadata, entries = _add_payload(BundleMetadata(position, dates, sealed=is_sealed), extras.payload, host)
    return plan_bundle(host, renderer, metadata, [*pki_entries, *entries], is_preview=issued is None)


def _add_payload(
    metadata: BundleMetadata, payload: ChangePayload | None, host: AnyHostSpec | None
) -> tuple[BundleMetadata, list[BundleEntry]]:
    """Return ``metadata`` with the items of ``host`` or of the base bundle, and the entries for what it carries."""
    if payload is None:
        return metadata, []
    items = payload.plan.base if host is None else payload.plan.by_host[host.name]
    entries = build_carrier_entries(items, payload.pieces)
    return metadata._replace(architecture=payload.get_architecture(items), items=items), entries
