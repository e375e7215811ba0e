"""The preview of a change for the ``plan`` command. Nothing is issued or written."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle import restart_effects
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.change.bundles import BundleExtras, render_base_bundle, render_bundles, render_previous_bundles
from bundlegen.change.certificates import preview_certificates
from bundlegen.change.history_comparison import find_installed_checksums
from bundlegen.change.messages import list_notes, list_warnings
from bundlegen.change.model import BuildPlan
from bundlegen.diff.bundles import list_replaced_files, list_restart_effects
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import UsageError
from bundlegen.pki.catalog import is_leaf_key
from bundlegen.plan.model import HostPlan, Plan
from bundlegen.plan.planner import require_snapshot
from bundlegen.status.unsafe_installer import list_unsafe_installer_warnings


class ChangePreview(NamedTuple):
    """A preview of the effects of a build.

    Attributes:
        plan: The plan of the change.
        bundles: The bundles of the hosts, without the content of keys and certificates.
        restarts: The services (``kubelet``, ``etcd``) that would start or restart, by host.
        starting_hosts: The members that have no running etcd before the change, so that their services start.
        removed_files: The files of the previous change that would be removed, by host.
        base: The base bundle, if it was requested.
        issuance_messages: One message for each certificate that would be issued, or None if that is unknown because
            only the history of the store is available.
        warnings: The warnings that the build would print, and the one about an unsafe installer on the hosts.
        notes: The pending defaults, and the description of the snapshot of a restore.
    """

    plan: BuildPlan
    bundles: tuple[BundlePlan, ...]
    restarts: Mapping[str, tuple[str, ...]]
    starting_hosts: frozenset[str]
    removed_files: Mapping[str, tuple[BundleEntry, ...]]
    base: BundlePlan | None
    issuance_messages: tuple[str, ...] | None
    warnings: tuple[str, ...]
    notes: tuple[str, ...] = ()


def preview_change(plan: BuildPlan) -> ChangePreview:
    """Describe the effects of a plan."""
    issuance_messages, store_warnings = preview_certificates(plan)
    try:
        require_snapshot(plan, plan.amendment.request)
    except UsageError as error:
        # The steps of a restore are worth reading before there is a snapshot.
        store_warnings += (error.message,)
    extras = BundleExtras(plan.payload, counts_as_sealed=plan.request.seal)
    bundles = tuple(render_bundles(plan, None, extras))
    previous = {}
    if plan.previous_cluster is not None:
        previous = {old.host: old for old in render_previous_bundles(plan, plan.previous_cluster, None, extras)}
    return ChangePreview(
        plan=plan,
        bundles=bundles,
        restarts={bundle.host: _list_restarts(plan, previous.get(bundle.host), bundle) for bundle in bundles},
        starting_hosts=frozenset(name for name in plan.host_plans if _starts_etcd(plan, name, previous)),
        removed_files={name: _list_removed_files(previous.get(name), host) for name, host in plan.host_plans.items()},
        base=render_base_bundle(plan, extras) if plan.request.base else None,
        issuance_messages=issuance_messages,
        warnings=(*list_warnings(plan), *store_warnings, *list_unsafe_installer_warnings(plan.history)),
        notes=tuple(list_notes(plan)),
    )


def _list_removed_files(previous: BundlePlan | None, host_plan: HostPlan) -> tuple[BundleEntry, ...]:
    """Return the files of the ``previous`` bundle that the change removes. A leaving host loses all of them."""
    if previous is None:
        return ()
    kept = set()
    if not host_plan.is_leaving:
        # If the bundle no longer contains the static Pod manifest, kubeadm replaces it.
        kept = {layout.STATIC_POD_MANIFEST, *(file.destination for file in host_plan.files)}
        # A host that generates its own keys keeps them, although its bundles no longer contain them.
        kept |= {entry.destination for entry in previous.entries if is_leaf_key(entry.destination)}
    return tuple(entry for entry in previous.entries if entry.is_installed and entry.destination not in kept)


def _starts_etcd(plan: Plan, host: str, previous_hosts: Container[str]) -> bool:
    """Return whether ``host`` gets a new member, unlike one that is adopted or that a restore stops first."""
    if plan.operation.name == "replace":
        return host in plan.new_members
    return host not in previous_hosts and "etcd" in plan.operation.first_install_restarts


def _list_restarts(plan: Plan, previous: BundlePlan | None, bundle: BundlePlan) -> tuple[str, ...]:
    """Return the services that restart when ``bundle`` is installed after ``previous``."""
    if bundle.kind == layout.ROLE_CONTROL_PLANE:
        return ()
    if plan.host_plans[bundle.host].is_leaving:
        return ("etcd",)
    if previous is None or bundle.host in plan.new_members:
        return plan.operation.first_install_restarts
    installed = PlannedBundle(previous, files=_get_installed_checksums(plan, previous))
    effects = list_restart_effects(list_replaced_files(installed, PlannedBundle(bundle)))
    return restart_effects.list_restarted_services([*effects, *plan.operation.list_ca_restart_effects(plan)])


def _get_installed_checksums(plan: Plan, previous: BundlePlan) -> dict[str, str]:
    """Return the checksums of the files of ``previous`` as its host got them, possibly from another version."""
    recorded = find_installed_checksums(plan, previous.host)
    # A preview renders these files without the cluster token, so they would never match the history.
    with_token = (layout.KUBEADM_CONFIG, layout.STATIC_POD_MANIFEST)
    return {
        path: checksum if path in with_token else recorded.get(path, checksum)
        for path, checksum in previous.installed_config_checksums.items()
    }
