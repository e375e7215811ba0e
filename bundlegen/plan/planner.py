"""From a request to a plan: which change it is, who gets a bundle, and which certificates it asks for."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import TypeAlias

from bundlegen.bundle.bundle_plan import build_configuration_entries
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.bundle.metadata import BundleMetadata
from bundlegen.bundle.render import Renderer
from bundlegen.errors import ConflictError, UsageError
from bundlegen.pki import catalog, entropy
from bundlegen.pki.catalog import NEW_CA, CaSelection
from bundlegen.plan import decision
from bundlegen.plan.bundles import bootstrap_settings_by_member
from bundlegen.plan.decision import FieldLocator
from bundlegen.plan.host_selection import find_recent_change
from bundlegen.plan.model import Plan
from bundlegen.plan.operations import registry
from bundlegen.plan.operations.operation import HostSelector
from bundlegen.spec.model import AnyHostSpec, Cluster, HostSpec
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History

NewIssues: TypeAlias = Callable[[Cluster], Mapping[str, int]]
"""Says for which hosts of a cluster the request is meant, and which issue of certificates each then has."""


def plan_from_spec(history: History, wanted: Cluster, where: FieldLocator, request: Request) -> Plan:
    """The next change that the specification leads to; the newest again where no host would notice a difference.

    ``request.by``: the host that takes out members whose hosts are gone; where nothing differs, those that no
    specification has any more. Raises UsageError where that cannot be, and else as
    :func:`bundlegen.plan.decision.decide`.
    """
    plan, by = decision.decide_from_spec(history, wanted, where), request.by
    if by and plan.existing_entry is not None and _may_have_left_members(history, plan.existing_entry, by):
        there = plan.cluster
        plan = Plan(
            registry.REMOVE,
            history.next_number,
            there,
            there,
            history,
            no_effect_differences=plan.no_effect_differences,
        )
    _check_by(plan, by)
    if plan.existing_entry is not None:
        return complete_rebuild_plan(plan)
    plan = replace(plan, request=request)
    unused = {host.name: plan.prior_history.next_cert_generation(host.name) for host in plan.cluster.all_hosts}
    plan = _complete(plan, unused, ())
    if not plan.hosts and history.latest is not None:
        return complete_rebuild_plan(decision.plan_rebuild(history, history.latest, wanted))
    return plan


def plan_from_request(
    history: History,
    wanted: Cluster,
    where: FieldLocator,
    request: Request,
    new_issues: NewIssues,
    now: datetime,
    finished: Callable[[HistoryEntry], bool] = lambda _change: True,
) -> Plan:
    """The operation that is asked for by its name; the newest change again if it was made just now, for these hosts.

    But not where it is one of several rounds, and ``finished``: then the next round is asked for. Raises ConflictError
    where the one that was made just now was made of something else, or where hosts still have to trust the CA in force,
    and as :func:`bundlegen.plan.decision.decide_asked`, and what ``new_issues`` raises.
    """
    plan = decision.decide_from_request(history, wanted, where, request)
    plan = replace(plan, request=request, fresh_token=entropy.generate_token())
    issues = new_issues(plan.cluster)
    just = find_recent_change(history, issues, request.operation, now)
    if just is not None and not (plan.operation.rotates_ca and len(just.cas) > 1 and finished(just)):
        again = decision.plan_rebuild(history, just, wanted)
        if not plan.operation.replaces_member or again.replaced_members == issues.keys():
            _check_as_asked(just, plan)
            return complete_rebuild_plan(again)
    if plan.operation.rotates_ca and not request.now:
        _check_new_ca_trusted(plan.prior_history.members_trusting_previous_ca)
    return _complete(plan, issues, tuple(issues))


def complete_rebuild_plan(plan: Plan) -> Plan:
    """The plan of a change that was made before."""
    made = plan.existing_entry
    if made is None:
        return plan
    old_ca_trusted = made.cas == plan.previous_cas and bool(plan.prior_history.members_trusting_previous_ca)
    cas = CaSelection(made.cas, made.number, old_ca_trusted)
    return replace(plan, hosts=tuple(made.hosts), cert_generations=made.issues, cas=cas)


def _complete(plan: Plan, unused: Mapping[str, int], asked_hosts: tuple[str, ...]) -> Plan:
    """``plan`` with who gets a bundle, and which certificates. ``unused``: by host, an issue that was never used."""
    changed: tuple[str, ...] = ()
    if plan.previous_cluster is not None and (plan.differences or not plan.request.operation):
        changed = _changed_hosts(plan.previous_cluster, plan.cluster, bootstrap_settings_by_member(plan.members))
    machines = tuple(host.name for host in plan.cluster.all_hosts)
    meant: dict[HostSelector, tuple[str, ...]] = {
        "none": (),
        "every host": machines,
        "every member": tuple(host.name for host in plan.cluster.hosts),
        "added members": plan.added_members,
        "removed members": (plan.request.by,) if plan.request.by else plan.removed_members,
        "hosts asked for": asked_hosts,
    }
    first = meant[plan.operation.runs_first]
    hosts = (*first, *(name for name in changed if name not in first))
    cas = _cas_after(plan)
    # certificates without a cross certificate are issued apart: one of two rounds must never find them
    new_keys = machines if cas == (NEW_CA,) else meant[plan.operation.gets_new_keys]
    issues_before = {} if plan.prior_history.latest is None else plan.prior_history.latest.issues
    issues = {name: issues_before.get(name, 0) for name in machines}
    issues |= {name: unused[name] for name in (*_new_control_planes(plan), *new_keys) if name in unused}
    old_ca_trusted = cas == plan.previous_cas and bool(plan.prior_history.members_trusting_previous_ca)
    return replace(plan, hosts=hosts, cert_generations=issues, cas=CaSelection(cas, plan.number, old_ca_trusted))


def _changed_hosts(before: Cluster, after: Cluster, first_starts: Mapping[str, BootstrapConfig]) -> tuple[str, ...]:
    """The hosts of ``after``, in order, that are given something else than in ``before``.

    Of members only those that were there, of control planes also new ones. ``first_starts``: those of all members.
    """
    old, new = (
        {host.name: _host_content(host, renderer) for host in renderer.cluster.all_hosts}
        for renderer in (Renderer(cluster, "", first_starts) for cluster in (before, after))
    )
    planes = {host.name for host in after.control_planes}
    return tuple(name for name, given in new.items() if given != old.get(name) and (name in old or name in planes))


def _host_content(host: AnyHostSpec, renderer: Renderer) -> object:
    """What is placed on the host, and its certificates as they are asked for; of a member also its bundle.conf."""
    files = build_configuration_entries(host, renderer)
    placed = sorted((each.destination, each.mode, each.sha256) for each in files if each.is_installed)
    # what a bundle is told about itself, its change and its certificates is no difference on the host
    told: object = renderer.build_conf_values(host, BundleMetadata()) if isinstance(host, HostSpec) else host.machine_id
    cluster = renderer.cluster
    return placed, catalog.host_cert_requests(cluster, host), catalog.host_pki_files(cluster, host), told


def _cas_after(plan: Plan) -> tuple[str, ...]:
    """The CAs in force after the change. From one CA to another there are two in force between two rounds."""
    before = plan.previous_cas
    if not plan.operation.rotates_ca:
        return before
    if len(before) > 1:
        return before[1:]
    return (NEW_CA,) if plan.request.now else (*before, NEW_CA)


def _new_control_planes(plan: Plan) -> tuple[str, ...]:
    """Those that a cluster gets later. What was issued for one that had left it may have expired."""
    known = None if plan.previous_cluster is None else {host.name for host in plan.previous_cluster.control_planes}
    return tuple(host.name for host in plan.cluster.control_planes if known is not None and host.name not in known)


def _check_as_asked(just: HistoryEntry, plan: Plan) -> None:
    """Raises ConflictError where ``just``, which was made just now, is not what is asked for now.

    ``plan`` asks for a restore without saying from which snapshot.
    """
    now, then = plan.request, just.request
    if now.snapshot and then.snapshot != now.snapshot:
        other = "from another snapshot"
    elif then.now != now.now:
        other = "with --now" if then.now else "without --now"
    elif plan.differences:
        other = f"from another specification ({plan.differences[0]})"
    else:
        return
    raise ConflictError(
        f"{just.name} was made within a day {other}, and no receipt says that a host has run it",
        hint="if none has, take it back: bundlegen withdraw; if one has, take in its receipt (reconcile --pki)",
    )


def _check_new_ca_trusted(hosts: tuple[str, ...]) -> None:
    """Raises ConflictError where ``hosts`` may still trust a CA that the next cross certificate does not lead to.

    With --now there is no such certificate, and the cluster does not serve anyway.
    """
    if hosts:
        raise ConflictError(
            f"no receipt says that {', '.join(hosts)} ran the second round of the last rotate-ca, and a host that has "
            "not refuses members with certificates of yet another CA",
            hint="run that bundle there, if it was not run; take in the receipt (bundlegen reconcile --pki); then ask "
            "again",
        )


def _may_have_left_members(history: History, newest: HistoryEntry, by: str) -> bool:
    """Whether members may be there that no change is to take out any more. One that did not run yet comes first."""
    ran = history.hosts_that_ran(newest)
    if registry.get_operation(newest.operation).removes_members and (
        not ran or (newest.request.by == by and by not in ran)
    ):
        return False
    return bool(history.possibly_listed_members)


def _check_by(plan: Plan, by: str) -> None:
    if not by:
        return
    known = [host.name for host in plan.cluster.hosts]
    if not plan.operation.removes_members:
        raise UsageError(f"--by {by}: no member leaves in {plan.name}", hint="leave it out")
    if by not in known:
        raise UsageError(f"--by {by}: that is no host that stays", hint=f"there are {', '.join(known[:7])}")
    if plan.existing_entry is not None and plan.existing_entry.request.by != by:
        how = f"with --by {plan.existing_entry.request.by}" if plan.existing_entry.request.by else "without --by"
        raise ConflictError(
            f"{plan.name} was built {how}",
            hint="if no host has run it, take it back (bundlegen withdraw); if one has, take in its receipt (bundlegen "
            "reconcile --pki); then build again",
        )
