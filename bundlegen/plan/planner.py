"""The entry point of the planner."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace as replace_fields
from datetime import datetime
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.bundle import allow_list, file_table
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.bundle.metadata import ChangePosition
from bundlegen.errors import ConflictError, UsageError
from bundlegen.pki.catalog import CaSelection, KeySet, RequiredCertificates
from bundlegen.plan import host_keys
from bundlegen.plan.decision import (
    Decision,
    FieldLocator,
    decide_from_request,
    decide_from_spec,
    decide_rebuild,
    find_recent_change,
    find_repeated_change,
    has_edits,
    require_change,
    require_replaceable,
)
from bundlegen.plan.defaults import adopt_defaults, apply_defaults, with_containerd_defaults, with_kubelet_defaults
from bundlegen.plan.facts import NO_FACTS, StoreFacts
from bundlegen.plan.hints import format_unconfirmed_change_hint, format_withdraw_hint
from bundlegen.plan.host_selection import list_changed_hosts, select_requested_hosts
from bundlegen.plan.model import HostPlan, Plan
from bundlegen.plan.operations import registry, remove
from bundlegen.plan.outcome import Outcome, choose_outcome
from bundlegen.plan.preconditions import is_previous_ca_trusted
from bundlegen.plan.protections import keep_protections
from bundlegen.plan.recorded_spec import list_host_differences, load_recorded_cluster, without_ca_key
from bundlegen.plan.request import DIGEST_PREFIX, merge_with_recorded_request, reuse_recorded_request
from bundlegen.plan.revision import choose_restore_revision
from bundlegen.plan.transition import Transition
from bundlegen.spec.model import Cluster
from bundlegen.spec.pause_image import PAUSE_REPOSITORY
from bundlegen.store.entries import HistoryEntry, Quirk, Request, StoredMember
from bundlegen.store.history import History

_RUNTIME_FIELDS: Final = (("binaries", "kubelet"), ("binaries", "containerd"), ("binaries", "runc"), PAUSE_REPOSITORY)
"""The fields whose edit restarts the bundled containerd on every member."""


class _Scope(NamedTuple):
    """The hosts that get a bundle, in order, and the certificate generations and CAs after the change."""

    hosts: tuple[str, ...]
    cert_generations: Mapping[str, int]
    cas: tuple[str, ...]


def plan_change(
    spec: Cluster,
    request: Request,
    history: History,
    *,
    locate: FieldLocator,
    now: datetime,
    random_token: str,
    facts: StoreFacts = NO_FACTS,
    rebuild: str | None = None,
) -> Plan:
    """Plan a change. The result depends only on the arguments.

    Args:
        spec: The user's specification.
        request: What the user asked for. Without an operation, the edits to ``spec`` determine it.
        history: The changes and receipts recorded in the store.
        locate: A function that finds a field in the specification file, for error messages.
        now: The current time.
        random_token: A new random string. ``restore`` uses it to make the cluster token unique.
        facts: What the store holds. Only an explicitly requested operation needs this.
        rebuild: The name of a change to rebuild (``--change``), or None to plan the next change.

    Returns:
        The complete plan. It is a rebuild of the latest change if no host would be affected, or if the request repeats
        a recent one.

    Raises:
        SpecError: No single change can apply the edits to the specification.
        UsageError: The request is invalid for this cluster.
        ConflictError: The history does not allow the change.
        NothingDueError: ``--within`` selects no host.
        VerificationError: ``--within`` finds only certificates whose renewal has not been run.
        FileDeclarationError: A file is not on the installer's allow-list.
    """
    replace = request.replace
    # These two options only select the outcome, so they are not part of the change.
    recordable = request.model_copy(update={"replace": False, "new": False})
    if request.operation:
        decision, scope = _plan_requested_operation(history, spec, locate, request, facts, now)
    elif rebuild is None:
        wanted = apply_defaults(spec) if _can_build_only_defaults(history, spec, request, now) else spec
        decision, scope = _plan_spec_edits(history, wanted, locate, recordable)
    else:
        decision, scope = _plan_rebuild(history, require_change(history, rebuild), spec)

    existing = decision.transition.existing_entry
    outcome = choose_outcome(existing, history, _describe_cause(decision, request, rebuild), replace=replace)
    if existing is not None and rebuild is None:
        recordable = merge_with_recorded_request(recordable, existing.request)
    elif existing is not None:
        recordable = reuse_recorded_request(recordable, existing)
    if rebuild is None:
        earlier = None if existing is None else existing.request
        recordable = keep_protections(recordable, earlier, decision.transition.cluster, may_differ=outcome.may_issue)
    public_keys = _select_public_keys(decision, scope, history, facts, outcome)
    if decision.operation.restores_cluster:
        revision = choose_restore_revision(decision.transition, now)
        decision = decision._replace(transition=dataclasses.replace(decision.transition, restore_revision=revision))
    plan = _assemble_plan(decision, outcome, scope, recordable, random_token, public_keys)
    return dataclasses.replace(plan, recorded_builds=tuple(old for old in history.builds if old.number == plan.number))


def require_snapshot(plan: Plan, request: Request) -> None:
    """Raise UsageError if ``request`` restores an existing cluster without naming the snapshot.

    :func:`plan_change` does not check this, because a preview needs no snapshot.
    """
    if request.operation and plan.operation.restores_cluster and not plan.moves_in and not request.snapshot:
        raise UsageError(
            f"{request.operation} needs --snapshot FILE, because the bundles for an existing cluster are built for "
            "one specific snapshot",
            hint=f"if the snapshot is already on the hosts, use --snapshot {DIGEST_PREFIX}CHECKSUM",
        )


def _describe_cause(decision: Decision, request: Request, rebuild: str | None) -> str:
    """Return why the command leads to a new change, or to the existing one that ``decision`` rebuilds."""
    existing, previous_change = decision.transition.existing_entry, decision.transition.prior_history.latest
    if existing is not None:
        if rebuild is not None:
            return f"--change selects {existing.name}"
        if request.operation:
            return f"{existing.name} is less than a day old and has no receipts"
        return "no edit to the specification affects a host"
    if previous_change is None:
        return "the cluster has no changes yet"
    if request.operation:
        return "--new was given" if request.new else f"{request.operation} was requested"
    if not decision.transition.differences:
        return f"{request.by} has to remove a former member"
    return f"the specification differs from {previous_change.name}"


def bootstrap_settings_by_member(members: Iterable[StoredMember]) -> dict[str, BootstrapConfig]:
    """Return the settings that each member was first started with, by name."""
    return {member.name: BootstrapConfig(member.initial_cluster, member.state) for member in members}


def _select_public_keys(
    decision: Decision, scope: _Scope, history: History, facts: StoreFacts, outcome: Outcome
) -> Mapping[str, KeySet]:
    """Return the keys to certify for each host, or nothing if the workstation generates the keys.

    A rebuild keeps its keys. Only the outcome ``replace`` uses those that were imported since.
    """
    existing = decision.transition.existing_entry
    if not decision.transition.cluster.pki.has_host_keys:
        return {}
    if existing is not None and not outcome.may_issue:
        return existing.public_keys
    return host_keys.select_public_keys(decision, scope.hosts, scope.cert_generations, history, facts.workstation_keys)


def _plan_rebuild(history: History, change: HistoryEntry, spec: Cluster) -> tuple[Decision, _Scope]:
    return decide_rebuild(history, change, spec), _get_recorded_scope(change)


def _get_recorded_scope(change: HistoryEntry) -> _Scope:
    return _Scope(tuple(change.hosts), change.cert_generations, change.cas)


def _can_build_only_defaults(history: History, spec: Cluster, request: Request, now: datetime) -> bool:
    """Return whether a ``build`` without edits adds the missing defaults, instead of repeating the latest change.

    It repeats a change that has left the defaults for later for as long as the hosts may still be running that, so
    that a retried job does not create a second change.
    """
    latest = history.latest
    if latest is None or request.by or request.replace or has_edits(latest, spec):
        return False
    may_have_defaults = Quirk.OPTIONAL_PROTECTIONS not in latest.quirks
    has_defaults = may_have_defaults and load_recorded_cluster(latest, spec).health_timer is not None
    # These are the changes that `build` makes without bringing the defaults.
    has_postponed_defaults = latest.operation in ("add", "remove")
    if (has_defaults and not has_postponed_defaults) or request.new:
        return True
    if history.hosts_touched_by(latest):
        return latest.hosts.keys() <= set(history.hosts_that_completed(latest))
    return find_recent_change(history, latest.operation, now) is None


def _plan_spec_edits(
    history: History, spec: Cluster, locate: FieldLocator, request: Request
) -> tuple[Decision, _Scope]:
    """Plan the change that applies the edits to ``spec``, or a rebuild if they affect no host."""
    decision = decide_from_spec(history, spec, locate, request)
    if request.by:
        if cleanup := remove.plan_cleanup(history, decision.transition, request):
            decision = Decision(registry.REMOVE, cleanup)
        remove.check_removing_host(decision.operation, decision.transition, request.by)
    if (existing := decision.transition.existing_entry) is not None:
        return decision, _get_recorded_scope(existing)

    transition = decision.transition
    unused = {name: transition.prior_history.next_cert_generation(name) for name in transition.all_host_names}
    decision, scope = _add_defaults(decision, spec, (), unused)
    if not scope.hosts and history.latest is not None:
        return _plan_rebuild(history, history.latest, spec)
    return decision, scope


def _plan_requested_operation(
    history: History,
    spec: Cluster,
    locate: FieldLocator,
    request: Request,
    facts: StoreFacts,
    now: datetime,
) -> tuple[Decision, _Scope]:
    """Plan an explicitly requested operation, or a rebuild if the request repeats a recent change."""
    decision = decide_from_request(history, spec, locate, request)
    operation, transition = decision
    hosts = select_requested_hosts(operation, transition, facts, now)

    recent = find_repeated_change(history, request, now)
    # Up to 0.6, a restore could lack bundles for the control planes.
    needed_hosts = transition.member_names if operation.restores_cluster else hosts
    if recent is not None and recent.hosts.keys() >= set(needed_hosts):
        repeated = decide_rebuild(history, recent, spec)
        if operation.is_repeat(repeated.transition, hosts, facts):
            if request.replace:
                require_replaceable(history, recent, now)
            _require_same_request(recent, transition, is_new=recent == find_recent_change(history, operation.name, now))
            return repeated, _get_recorded_scope(recent)

    operation.check_ready(transition)
    decision = Decision(operation, replace_fields(transition, renews_ca=facts.renews_ca))
    unused = {name: facts.unused_generations.get(name, max(1, history.next_cert_generation(name))) for name in hosts}
    return _add_defaults(decision, spec, hosts, unused)


def _require_same_request(recent: HistoryEntry, transition: Transition, *, is_new: bool) -> None:
    """Raise ConflictError if the ``recent`` change was built from other inputs than ``transition``.

    ``is_new`` is false if the change is more than a day old, so that only ``--replace`` has selected it.
    """
    request, recorded = transition.request, recent.request
    # The plan command previews a restore without a snapshot.
    if request.snapshot and request.snapshot != recorded.snapshot:
        difference = "from another snapshot"
    elif request.now != recorded.now:
        difference = "with --now" if recorded.now else "without --now"
    elif transition.differences:
        difference = f"from a different specification ({transition.differences[0]})"
    else:
        return
    if not is_new:
        raise ConflictError(
            f"--replace: the latest change, {recent.name}, was built {difference}",
            hint=f"to build the next change, remove --replace; {format_withdraw_hint(recent.name)}",
        )
    raise ConflictError(
        f"{recent.name} was built less than a day ago {difference}, and without receipts, bundlegen cannot tell "
        "whether any host has run it",
        hint=format_unconfirmed_change_hint(transition.cluster.name, recent.name),
    )


def _add_defaults(
    decision: Decision, spec: Cluster, requested: tuple[str, ...], unused: Mapping[str, int]
) -> tuple[Decision, _Scope]:
    """Return a new change with the defaults that it brings, and its scope. The rest is as for ``_compute_scope``.

    A routine change brings all of them. No change sends the CA key to a host that ``spec`` does not name.
    """
    operation, transition = decision
    scope, cluster = _compute_scope(decision, requested, unused), transition.cluster
    if operation.is_routine(transition, requested):
        cluster = adopt_defaults(cluster, spec)
    elif spec.pki.ca_key_host is None and cluster.ca_key_host in scope.hosts:
        cluster = without_ca_key(cluster)
    # Only a new version restarts kubelet anyway.
    if any(difference.path == ("kubernetesVersion",) for difference in transition.differences):
        cluster = with_kubelet_defaults(cluster)
    if any(difference.path in _RUNTIME_FIELDS for difference in transition.differences):
        cluster = with_containerd_defaults(cluster)
    if transition.previous_cluster is None or cluster == transition.cluster:
        return decision, scope
    differences = list_host_differences(transition.previous_cluster, cluster)
    decision = Decision(operation, replace_fields(transition, cluster=cluster, differences=differences))
    return decision, _compute_scope(decision, requested, unused)


def _compute_scope(decision: Decision, requested: tuple[str, ...], unused: Mapping[str, int]) -> _Scope:
    """Decide which hosts get a bundle and which certificates they use, for a new change.

    Args:
        decision: The operation and its transition.
        requested: The hosts that an explicitly requested operation applies to.
        unused: An unused certificate generation for each host that may get new keys.
    """
    operation, transition = decision
    hosts = operation.list_first_hosts(transition, requested)
    if transition.previous_cluster is not None and (transition.differences or not operation.is_explicit):
        bootstraps = bootstrap_settings_by_member(operation.list_members_after(transition))
        changed = list_changed_hosts(transition.previous_cluster, transition.cluster, bootstraps)
        hosts += tuple(name for name in changed if name not in hosts)

    previous_change = transition.prior_history.latest
    previous_generations = {} if previous_change is None else previous_change.cert_generations
    generations = {name: previous_generations.get(name, 0) for name in transition.all_host_names}
    # A control plane that was removed earlier may return, and its old certificates may have expired by then.
    rekeyed = (*_list_added_control_planes(transition), *operation.list_rekeyed_hosts(transition, requested))
    previous = transition.previous_cluster
    if previous is not None and previous.pki.has_host_keys and not transition.cluster.pki.has_host_keys:
        # The store may still have key pairs from before the hosts generated their own keys.
        rekeyed = hosts
    generations |= {name: unused[name] for name in rekeyed if name in unused}
    return _Scope(hosts, generations, operation.list_cas_after(transition))


def _list_added_control_planes(transition: Transition) -> tuple[str, ...]:
    """Return the control planes that the change adds to an existing cluster."""
    if transition.previous_cluster is None:
        return ()
    previous = {host.name for host in transition.previous_cluster.control_planes}
    return tuple(host.name for host in transition.cluster.control_planes if host.name not in previous)


def _assemble_plan(
    decision: Decision,
    outcome: Outcome,
    scope: _Scope,
    request: Request,
    random_token: str,
    public_keys: Mapping[str, KeySet],
) -> Plan:
    """Create the plan. For a rebuild, ``request`` may have other output options than the recorded one."""
    operation, transition = decision
    previous_ca_still_trusted = scope.cas == transition.previous_cas and is_previous_ca_trusted(
        transition.prior_history
    )
    cas = CaSelection(scope.cas, transition.number, previous_ca_still_trusted)
    members_before = operation.list_members_before(transition)
    inherited = {
        field.name: getattr(transition, field.name)
        for field in dataclasses.fields(Transition)
        if field.name != "request"
    }
    return Plan(
        **inherited,
        request=request,
        operation=operation,
        outcome=outcome,
        host_plans=_plan_hosts(decision, scope.hosts, members_before),
        required_certificates=RequiredCertificates(
            transition.cluster, scope.cert_generations, cas, frozenset(scope.hosts), public_keys
        ),
        members=operation.list_members_after(transition),
        members_before=members_before,
        possibly_running_former_members=operation.list_former_members(transition),
        ca_round=operation.get_ca_round(transition),
        token_suffix=operation.make_token_suffix(transition, random_token),
    )


def _plan_hosts(
    decision: Decision, hosts: Sequence[str], members_before: tuple[tuple[str, str], ...]
) -> dict[str, HostPlan]:
    """List the files of each host in ``hosts``, and check them against the installer's allow-list."""
    operation, transition = decision
    clusters = [transition.cluster]
    if transition.previous_cluster is not None:
        clusters.insert(0, without_ca_key(transition.previous_cluster))
    # The current specification comes last, so the previous one is used only for hosts that leave.
    sources = {host.name: (cluster, host) for cluster in clusters for host in cluster.all_hosts}

    host_plans = {}
    for name in hosts:
        cluster, host = sources[name]
        files = file_table.list_installed_files(cluster, host)
        allow_list.require_allowed_destinations([file.destination for file in files], cluster)
        position = _locate_in_history(decision, name)
        if host.role == layout.ROLE_MEMBER:
            position = position._replace(required=_find_required_change(decision, name), members_before=members_before)
            position = operation.adjust_position(position, transition, name, hosts)
        else:
            position = position._replace(restore_revision=transition.restore_revision)
        is_leaving = cluster is not transition.cluster
        host_plans[name] = HostPlan(host=host, is_leaving=is_leaving, position=position, files=files)
    return host_plans


def _locate_in_history(decision: Decision, host: str) -> ChangePosition:
    """Return the fields of the position that members and control planes have in common."""
    operation, transition = decision
    previous_change = transition.prior_history.latest_change_for(host)
    return ChangePosition(
        change=layout.change_name(transition.number, operation.name),
        number=transition.number,
        operation=operation.name,
        after="" if previous_change is None else previous_change.name,
        ca_round=operation.get_ca_round(transition),
        moves_in=operation.moves_cluster_in(transition),
    )


def _find_required_change(decision: Decision, host: str) -> str:
    """Return the name of the latest change that ``host`` must have run before this one, or an empty string."""

    def can_be_skipped(name: str) -> bool:
        return registry.get_operation(name).can_be_skipped or name in decision.operation.tolerates_skipped

    required = decision.transition.prior_history.required_change_for(host, can_be_skipped)
    return "" if required is None else required.name
