"""What the next change would be, put where and issue, without writing anything."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle import restart_effects
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.bundle.restart_effects import RestartEffect
from bundlegen.change import preparation
from bundlegen.diff.bundles import list_replaced_files
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.images import archive, pack, required
from bundlegen.plan.bundles import BundleExtras, plan_base_bundle, plan_bundles, plan_previous_bundles
from bundlegen.plan.model import Plan
from bundlegen.plan.request import BuildSettings
from bundlegen.store import history_file
from bundlegen.store.entries import Request
from bundlegen.store.private_files import STORE_JSON, require_private_dir
from bundlegen.store.store import preview_issuance
from bundlegen.system import clock


class ChangePreview(NamedTuple):
    """What a build would do: the bundles that it would write, ``base`` the one for images, and what it would issue.

    ``issue`` is None where that is not known. ``restarts``: by host, what restarts there: of ``kubelet`` and ``etcd``.
    ``removes``: by host, the files of the change before that are gone afterwards.
    """

    plan: Plan
    bundles: tuple[BundlePlan, ...]
    restarts: Mapping[str, tuple[str, ...]]
    removed_files: Mapping[str, tuple[BundleEntry, ...]]
    base: BundlePlan | None
    issuance_messages: tuple[str, ...] | None
    warnings: tuple[str, ...]


def preview_change(spec: Path, request: Request, settings: BuildSettings) -> ChangePreview:
    """What :func:`bundlegen.change.build.build` would put where, and issue; writes nothing. Raises what it raises."""
    loaded = preparation.load_spec_and_check_store(spec, request, settings)
    archives = archive.read_archives(loaded.images, spec)
    moment = clock.issuing_time(however_far=settings.source_date)
    store = settings.pki / loaded.cluster.name
    if os.path.lexists(store):
        require_private_dir(store)
    plan = preparation.plan_change(loaded, request, settings, store, history_file.load_history(store), moment)
    issue, warnings = _issue(plan, settings, store, moment)
    of_members, of_planes = (
        pack.build_image_set(
            archives.select(required.select_archives_for_role(plan.cluster, role, archives.images_by_archive))
        )
        for role in (layout.ROLE_MEMBER, layout.ROLE_CONTROL_PLANE)
    )
    carried = BundleExtras(of_members, control_plane_images=of_planes)
    bundles = tuple(plan_bundles(plan, None, carried))
    earlier = () if plan.previous_cluster is None else plan_previous_bundles(plan, plan.previous_cluster, None, carried)
    before = {each.host: each for each in earlier}
    return ChangePreview(
        plan,
        bundles,
        {each.host: _restarts(plan, before.get(each.host), each) for each in bundles},
        {each.host: _removes(plan, before.get(each.host), each) for each in bundles},
        plan_base_bundle(plan, carried) if request.base else None,
        issue,
        (*preparation.collect_spec_warnings(plan, loaded, archives), *warnings),
    )


def _issue(
    plan: Plan, settings: BuildSettings, store: Path, moment: datetime
) -> tuple[tuple[str, ...] | None, tuple[str, ...]]:
    """Which certificates would be issued, and warnings. The history is enough for all else: it is no secret."""
    if (plan.existing_entry or plan.prior_history.latest) and not os.path.lexists(store / STORE_JSON):
        return None, (f"{store} has the history alone: which certificates would be issued is not known here",)
    found = preview_issuance(settings.pki, plan.required_certificates, moment, clock.now())
    return found.issuance_messages, found.warnings


def _removes(plan: Plan, before: BundlePlan | None, now: BundlePlan) -> tuple[BundleEntry, ...]:
    """What the change removes on this host: all there is where its member leaves. kubeadm replaces the static Pod."""
    kept = {layout.STATIC_POD_MANIFEST, *(each.destination for each in now.entries)}
    if now.host in plan.leaving_hosts:
        kept = set()
    there = () if before is None else before.entries
    return tuple(each for each in there if each.is_installed and each.destination not in kept)


def _restarts(plan: Plan, before: BundlePlan | None, now: BundlePlan) -> tuple[str, ...]:
    """What the change restarts on this host, from the files that differ there."""
    if now.kind == layout.ROLE_CONTROL_PLANE:
        return ()
    if now.host in plan.leaving_hosts:
        return ("etcd",)
    if before is None or now.host in plan.new_members:
        return ("kubelet",) if plan.operation.adopts_cluster else ("kubelet", "etcd")
    found: set[RestartEffect] = {each.effect for each in list_replaced_files(PlannedBundle(before), PlannedBundle(now))}
    # etcd reads the CA that it trusts when it starts
    return restart_effects.list_restarted_services({*found, "etcd"} if plan.ca_round in ("2", "now") else found)
