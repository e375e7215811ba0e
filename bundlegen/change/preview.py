"""The preview of a change for the ``plan`` command. Nothing is issued or written."""

from __future__ import annotations

import os
from collections.abc import Container, Mapping
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle import restart_effects
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.change import ca_keys, correction, preparation, protections, regeneration
from bundlegen.change.bundles import BundleExtras, render_base_bundle, render_bundles, render_previous_bundles
from bundlegen.change.pending_defaults import list_pending_default_notes
from bundlegen.change.restored_snapshot import review_snapshot
from bundlegen.change.settings import BuildSettings
from bundlegen.diff.bundles import list_replaced_files, list_restart_effects
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.payload.change_payload import prepare_payload
from bundlegen.pki.catalog import is_leaf_key
from bundlegen.plan.model import HostPlan, Plan
from bundlegen.status.contradictions import list_clock_warnings
from bundlegen.status.store_evidence import list_ledger_warnings
from bundlegen.status.unsafe_installer import list_unsafe_installer_warnings
from bundlegen.store import external_ca, history_file
from bundlegen.store.entries import Request
from bundlegen.store.passphrases import MissingPassphraseError
from bundlegen.store.private_files import STORE_JSON, require_private_dir
from bundlegen.store.store import preview_issuance
from bundlegen.system import clock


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

    plan: Plan
    bundles: tuple[BundlePlan, ...]
    restarts: Mapping[str, tuple[str, ...]]
    starting_hosts: frozenset[str]
    removed_files: Mapping[str, tuple[BundleEntry, ...]]
    base: BundlePlan | None
    issuance_messages: tuple[str, ...] | None
    warnings: tuple[str, ...]
    notes: tuple[str, ...] = ()


def preview_change(spec: Path, request: Request, settings: BuildSettings) -> ChangePreview:
    """Report what :func:`bundlegen.change.build.build_change` would do, and raise the same planning errors."""
    with correction.suggest_new_store():
        loaded = preparation.load_spec_and_check_store(spec, request, settings)
    downloads = preparation.load_downloads(loaded, request, settings)
    loaded = downloads.spec
    now = clock.issuing_time(allow_skew=settings.source_date)
    store = settings.pki / loaded.cluster.name
    if os.path.lexists(store):
        require_private_dir(store)
    history = history_file.load_history(store)
    plan, amendment = preparation.plan_build(downloads, request, settings, history, now)
    request, history = amendment.request, amendment.history
    ca_keys.require_encryptable_ca(plan, loaded.cluster, store)
    payload = prepare_payload(plan, downloads, is_exact_rebuild=settings.change is not None)
    issuance_messages, store_warnings = _preview_certificates(plan, settings, store, now)
    if plan.outcome.name == "regenerate" and plan.existing_entry is not None:
        store_warnings += (regeneration.format_regeneration_warning(plan.existing_entry),)
    snapshot = review_snapshot(plan, history, settings, store)
    extras = BundleExtras(payload, counts_as_sealed=plan.request.seal)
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
        base=render_base_bundle(plan, extras) if request.base else None,
        issuance_messages=issuance_messages,
        warnings=(
            *preparation.collect_spec_warnings(plan, loaded, payload),
            *preparation.collect_key_warnings(plan, history),
            *protections.warn_about_unsealed_keys(plan, history),
            *store_warnings,
            *preparation.collect_precondition_warnings(plan, history),
            *list_clock_warnings(history, now),
            *list_ledger_warnings(store, history),
            *list_unsafe_installer_warnings(history),
            *snapshot.warnings,
        ),
        notes=(*list_pending_default_notes(plan, request, history, loaded.cluster, settings.change), *snapshot.notes),
    )


def _preview_certificates(
    plan: Plan, settings: BuildSettings, store: Path, now: datetime
) -> tuple[tuple[str, ...] | None, tuple[str, ...]]:
    """Return the issuance messages and the store's warnings.

    The history has no secrets, so users may copy it without the rest of the store. The messages are None in that case,
    and also if an external CA is in an encrypted file that no build has read yet.
    """
    if (plan.existing_entry or plan.prior_history.latest) and not os.path.lexists(store / STORE_JSON):
        return None, (f"{store} contains only the history, so the certificates to issue cannot be determined",)
    try:
        if plan.cluster.pki.ca_files is not None:
            external_ca.load_external_ca(plan.cluster.pki.ca_files, store)
        issuance = preview_issuance(settings.pki, plan.required_certificates, now, clock.now())
    except MissingPassphraseError as error:
        return None, (f"{error.message}, so this preview cannot take that CA into account ({error.hint})",)
    return issuance.issuance_messages, issuance.warnings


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
    change = plan.prior_history.latest_change_for(previous.host)
    recorded = change.hosts[previous.host].files if change is not None and previous.host in change.hosts else {}
    # A preview renders these files without the cluster token, so they would never match the history.
    with_token = (layout.KUBEADM_CONFIG, layout.STATIC_POD_MANIFEST)
    return {
        path: checksum if path in with_token else recorded.get(path, checksum)
        for path, checksum in previous.installed_config_checksums.items()
    }
