"""The procedure of a change that is planned, but not built."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence

from bundlegen import layout
from bundlegen.bundle import member
from bundlegen.bundle.bundle_plan import build_configuration_entries
from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.render import Renderer
from bundlegen.plan.code_choice import list_asking_hosts
from bundlegen.plan.host_keys import classify_key_reuse
from bundlegen.plan.model import HostPlan, Plan
from bundlegen.procedure.outline import ANY_PART_NUMBER, BundleHost, Outline, OutlineHost
from bundlegen.procedure.registry import build_procedure
from bundlegen.record.builder import list_host_images
from bundlegen.record.bundle_commands import compute_verifier_checksum
from bundlegen.record.procedure import Procedure
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import Trust


def plan_procedure(plan: Plan, items_by_host: Mapping[str, Sequence[PayloadItem]] | None = None) -> Procedure:
    """Return the steps that the change will have.

    Args:
        plan: The plan of the change.
        items_by_host: The binaries and images that each bundle names. They affect only the files to copy, and the
            images that a new machine must have. By default, the bundles name none.
    """
    return build_procedure(outline_plan(plan, items_by_host or {}))


def outline_plan(plan: Plan, items_by_host: Mapping[str, Sequence[PayloadItem]]) -> Outline:
    """Return the facts on which the steps depend."""
    cluster, request = plan.cluster, plan.request
    hosts = tuple(_outline_host(plan, host, items_by_host.get(name, ())) for name, host in plan.host_plans.items())
    return Outline(
        cluster=cluster.name,
        operation=plan.operation.name,
        ca_round=plan.ca_round,
        control_planes_ready=any(host.position.are_control_planes_ready for host in plan.host_plans.values()),
        moves_in=plan.moves_in,
        snapshot=request.snapshot,
        kubernetes_version=cluster.kubernetes_version,
        previous_kubernetes_version=(plan.previous_cluster or cluster).kubernetes_version,
        etcd_tag=cluster.etcd_tag,
        etcd_repository=member.etcd_image(cluster).rpartition("/")[0],
        previous_etcd_tag=plan.previous_cluster.etcd_tag if plan.previous_cluster else "",
        client_port=cluster.ports.client,
        peer_port=cluster.ports.peer,
        data_dir=cluster.etcd.data_dir,
        hosts=hosts,
        members_before=tuple(OutlineHost(*previous) for previous in plan.members_before),
        members=tuple(OutlineHost(host.name, host.address) for host in cluster.hosts),
        control_planes=tuple(OutlineHost(host.name, host.address) for host in cluster.control_planes),
        endpoints=tuple(member.client_url(cluster, host) for host in cluster.hosts),
        edited_fields=frozenset(edit.field for edit in plan.differences),
        uses_kubeadm=cluster.manifest == "kubeadm",
        previous_signer=_get_signer(plan.previous_cluster),
        next_signer=_get_signer(cluster),
        is_signed=request.signed,
        has_host_keys=cluster.pki.has_host_keys,
        has_plain_keys=not request.seal and not cluster.pki.has_host_keys,
        payload_file=layout.PAYLOAD_FILE if plan.has_payload_file else "",
        after_snapshot=(cluster.backup and cluster.backup.after_snapshot) or "",
        asking_hosts=list_asking_hosts(plan),
        ca_key_leaves=plan.ca_key_leaves,
        seals_snapshot=plan.seals_snapshot,
        has_ticket=bool(request.ticket.id),
    )


def get_signing_trust(plan: Plan) -> Trust | None:
    """Return the signer and the keys with which the hosts verify this change, before it installs its own."""
    return (plan.previous_cluster and plan.previous_cluster.trust) or plan.cluster.trust


def has_verifier(plan: Plan, host: str, keys: Container[str]) -> bool:
    """Return whether a receipt shows that ``host`` checks the signature of ``trust``, or else of the store's keys."""
    history = plan.prior_history
    return history.has_installed_verifier(host) if get_signing_trust(plan) else history.has_installed_key(host, keys)


def has_enrolled_verifier(plan: Plan, host: str) -> bool:
    """Return whether ``host`` got its verifier, bundlegen-apply, when it enrolled the keys that this change certifies.

    The steps can then use that command, although the host has not run any bundle yet.
    """
    trust, history = get_signing_trust(plan), plan.prior_history
    keys = plan.required_certificates.public_keys.get(host)
    if trust is None or classify_key_reuse(host, keys, history):
        return False
    checksum = compute_verifier_checksum(trust)
    offers = history.key_offers_by_host.get(host, ())
    return any(offer.public_keys == keys and offer.verifier == checksum for offer in offers)


def _get_signer(cluster: Cluster | None) -> str:
    return "" if cluster is None or cluster.trust is None else cluster.trust.signer


def _outline_host(plan: Plan, host_plan: HostPlan, items: Sequence[PayloadItem]) -> BundleHost:
    host, position = host_plan.host, host_plan.position
    keys = {change.signing_key for change in plan.prior_history.list_changes_for(host.name)} - {""}
    return BundleHost(
        host.name,
        host.address,
        role=host.role,
        after=position.after,
        required=position.required,
        has_verifier_receipt=has_verifier(plan, host.name, keys),
        has_enrolled_verifier=has_enrolled_verifier(plan, host.name),
        has_binaries=any(file.destination == layout.CONTAINERD_SERVICE for file in host_plan.files),
        host_images=list_host_images(plan.cluster, host.role, items),
        needs_shared_file=any(item.place == "file" for item in items),
        replaced_files=_list_replaced_files(plan, host.name),
        parts=_name_parts(plan, layout.bundle_name(host.name)),
    )


def _name_parts(plan: Plan, name: str) -> tuple[str, ...]:
    """Return the name of a file's renamed copy, a glob for its parts, or nothing if it is delivered as it is."""
    suffixes = [*([] if plan.request.split is None else [ANY_PART_NUMBER]), *filter(None, [plan.request.extension])]
    return (".".join([name, *suffixes]),) if suffixes else ()


def _list_replaced_files(plan: Plan, name: str) -> frozenset[str]:
    """Return the configuration files that change on an existing control plane, or none for any other host."""
    previous = _compute_checksums(plan.previous_cluster, name)
    if not previous:
        return frozenset()
    # Another version of bundlegen may have rendered other bytes from the same specification.
    if (change := plan.prior_history.latest_change_for(name)) is not None:
        previous = change.hosts[name].files or previous
    current = _compute_checksums(plan.cluster, name)
    return frozenset(path for path, checksum in current.items() if previous.get(path) != checksum)


def _compute_checksums(cluster: Cluster | None, name: str) -> dict[str, str]:
    """Return the checksum of each configuration file of the control plane ``name``, if the cluster has it."""
    if cluster is None:
        return {}
    if cluster.binaries is not None and not cluster.binaries.executables:
        # Without a store, diagnose does not know the binaries. None of its steps changes them.
        cluster = cluster.model_copy(update={"binaries": None})
    return {
        entry.destination: entry.sha256
        for host in cluster.control_planes
        if host.name == name
        for entry in build_configuration_entries(host, Renderer(cluster, ""))
        if entry.is_installed
    }
