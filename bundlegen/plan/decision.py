"""The first step of planning: which operation is needed, and between which two specifications."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, NamedTuple, TypeAlias

from bundlegen import __version__
from bundlegen.errors import ConflictError, Problem, SpecError, StoreError, UsageError
from bundlegen.plan.defaults import apply_defaults, postpone_defaults, with_service_defaults
from bundlegen.plan.hints import format_unconfirmed_change_hint, make_rebuild_command, make_withdraw_command
from bundlegen.plan.operations import registry
from bundlegen.plan.operations.operation import Operation, require_same_cluster
from bundlegen.plan.recorded_spec import (
    list_host_differences,
    list_no_effect_differences,
    load_recorded_cluster,
)
from bundlegen.plan.transition import Transition
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command

FieldLocator: TypeAlias = Callable[[FieldPath], str]
"""A function that returns ``file:line`` for a field of the specification, or only the file for an empty path."""

REPEAT_PERIOD: Final = timedelta(days=1)
"""How long a repeated command rebuilds its unconfirmed change instead of creating another one."""
REPLACE_PERIOD: Final = timedelta(days=30)
"""How long a repeated command with ``--replace`` may rebuild its change."""


class Decision(NamedTuple):
    """An operation, and the transition that it carries out."""

    operation: Operation
    transition: Transition


def decide_from_spec(history: History, spec: Cluster, locate: FieldLocator, request: Request) -> Decision:
    """Choose the change that leads from the latest recorded specification to ``spec``.

    If no difference affects a host, the result is a rebuild of the latest change.

    Raises:
        SpecError: No single change can apply the edits.
        ConflictError: The history belongs to another cluster, or the edits revert an unconfirmed change.
    """
    latest = history.latest
    if latest is None:
        registry.CREATE.check_history(history, spec)
        return Decision(registry.CREATE, _make_first_transition(history, spec, request))
    require_same_cluster(latest, spec)
    previous = load_recorded_cluster(latest, spec)
    cluster = postpone_defaults(spec, previous)
    differences = list_host_differences(previous, cluster)
    if not differences:
        return decide_rebuild(history, latest, spec)
    # --by is for machines that are lost, with their receipts. It removes a new member whether or not that has joined.
    if not (request.by and latest.operation == "add"):
        _require_no_unconfirmed_revert(history, latest, spec)
    operation = _select_single_operation(differences, latest, spec, locate)
    transition = Transition(
        number=history.next_number,
        cluster=cluster,
        previous_cluster=previous,
        prior_history=history,
        request=request,
        differences=differences,
    )
    if blockers := _list_blockers(operation, transition, locate):
        raise SpecError([*_describe_differences(differences, latest, locate), *blockers])
    return Decision(operation, transition)


def decide_from_request(history: History, spec: Cluster, locate: FieldLocator, request: Request) -> Decision:
    """Validate an explicitly requested operation, such as ``renew``, and determine its transition.

    Raises:
        UsageError: The operation cannot be requested explicitly, or the request names the wrong hosts.
        ConflictError: The history does not allow the operation, or belongs to another cluster.
        SpecError: The specification has edits that the operation cannot apply.
    """
    operation = _get_explicit_operation(request.operation)
    operation.check_history(history, spec)
    operation.check_host_count(request)
    latest = history.latest
    if latest is None:
        transition, problems = _make_first_transition(history, spec, request), []
    else:
        transition = _make_requested_transition(operation, history, latest, spec, request)
        problems = _describe_rejected_edits(operation, transition, latest, locate)
    problems += _list_blockers(operation, transition, locate)
    if problems:
        raise SpecError(problems)
    operation.check_hosts(request, transition.cluster)
    return Decision(operation, transition)


def decide_rebuild(history: History, change: HistoryEntry, spec: Cluster) -> Decision:
    """Recover the operation and the transition of ``change`` from the history.

    ``spec`` only provides the paths of the images and of an external CA.

    Raises:
        StoreError: This version of bundlegen does not know the operation.
    """
    prior_history = history.before_change(change.number)
    previous = None if prior_history.latest is None else load_recorded_cluster(prior_history.latest, spec)
    cluster = load_recorded_cluster(change, spec)
    operation = registry.get_operation(change.operation)
    if not operation.is_known:
        raise StoreError(
            f"bundlegen {__version__} does not support the operation used by {change.name}", hint="upgrade bundlegen"
        )
    transition = Transition(
        number=change.number,
        cluster=cluster,
        previous_cluster=previous,
        prior_history=prior_history,
        request=change.request,
        existing_entry=change,
        differences=() if previous is None else list_host_differences(previous, cluster),
        no_effect_differences=list_no_effect_differences(cluster, spec),
        renews_ca=operation.rotates_ca and _is_ca_renewal(change, prior_history),
    )
    return Decision(operation, replace(transition, new_members=operation.recall_recreated_members(transition)))


def _is_ca_renewal(rotation: HistoryEntry, prior_history: History) -> bool:
    """Return whether a recorded rotation was a renewal, which alone replaces the CA in one round without ``--now``."""
    previous = prior_history.latest
    return previous is not None and len(previous.cas) == len(rotation.cas) == 1 and not rotation.request.now


def has_edits(change: HistoryEntry, spec: Cluster) -> bool:
    """Return whether ``spec`` differs from the specification of ``change`` in a way that affects a host."""
    recorded = load_recorded_cluster(change, spec)
    return bool(list_host_differences(recorded, postpone_defaults(spec, recorded)))


def require_change(history: History, name: str) -> HistoryEntry:
    """Return the change called ``name``, or raise UsageError if it does not exist or was withdrawn."""
    change = history.find_by_name(name)
    if change is None:
        problem = "the change was withdrawn" if history.is_withdrawn(name) else "the history has no such change"
        names = ", ".join(entry.name for entry in history.changes)
        hint = f"choose one of: {names}" if names else "the history is empty; remove --change"
        raise UsageError(f"--change {name}: {problem}", hint=hint)
    return change


def find_recent_change(history: History, operation: str, now: datetime) -> HistoryEntry | None:
    """Return the latest change if it is an ``operation`` that is less than a day old and has no receipts.

    Repeating the command rebuilds such a change, so that an interrupted or retried run does not create a second one.
    """
    latest = history.latest
    if latest is None or latest.operation != operation or history.hosts_touched_by(latest):
        return None
    return latest if abs(now - latest.time) < REPEAT_PERIOD else None


def find_repeated_change(history: History, request: Request, now: datetime) -> HistoryEntry | None:
    """Return the latest change if ``request`` may be a repetition of the command that built it.

    With ``--replace``, that does not depend on its age or its receipts. ``--within`` is exempt, because it asks for
    whatever is due now. With ``--new``, nothing is a repetition.
    """
    if request.new:
        return None
    latest = history.latest
    if request.replace and request.within is None and latest is not None and latest.operation == request.operation:
        return latest
    return find_recent_change(history, request.operation, now)


def require_replaceable(history: History, change: HistoryEntry, now: datetime) -> None:
    """Raise ConflictError if ``change`` has been run, or is so old that it probably has.

    A scheduled job that always passes ``--replace`` then fails, instead of rebuilding an old renewal forever.
    """
    if hosts := history.hosts_touched_by(change):
        reason = f"{', '.join(hosts[:4])} already ran it"
    elif now - change.time > REPLACE_PERIOD:
        reason = f"it is more than {REPLACE_PERIOD.days} days old"
    else:
        return
    raise ConflictError(
        f"--replace: cannot replace the latest change, {change.name}, because {reason}",
        hint="to build the next change, remove --replace; to write the same bundles again, run: "
        f"{make_rebuild_command(change)}",
    )


def _get_explicit_operation(name: str) -> Operation:
    """Return the operation ``name``, or raise UsageError if it cannot be requested explicitly."""
    operation = registry.get_operation(name)
    if operation.is_explicit:
        return operation
    if operation.is_known:
        hint = f"edit the specification and run: {Command('plan', SPEC)}"
    else:
        hint = f"choose one of: {', '.join(other.name for other in registry.OPERATIONS if other.is_explicit)}"
    raise UsageError(f"there is no command for the operation {name!r}", hint=hint)


def _make_first_transition(history: History, spec: Cluster, request: Request) -> Transition:
    return Transition(
        number=history.next_number,
        cluster=with_service_defaults(apply_defaults(spec)),
        previous_cluster=None,
        prior_history=History(
            key_offers=history.key_offers,
            stolen_keys=history.stolen_keys,
            inherited_bootstraps=history.inherited_bootstraps,
        ),
        request=request,
    )


def _make_requested_transition(
    operation: Operation, history: History, latest: HistoryEntry, spec: Cluster, request: Request
) -> Transition:
    """Return the transition of an explicitly requested operation on an existing cluster."""
    previous = load_recorded_cluster(latest, spec)
    spec = postpone_defaults(spec, previous)
    differences = list_host_differences(previous, spec)
    uses_spec = bool(differences) or operation.always_uses_spec
    return Transition(
        number=history.next_number,
        cluster=spec if uses_spec else operation.carry_over_cluster(previous, spec),
        previous_cluster=previous,
        prior_history=history,
        request=request,
        differences=differences,
        no_effect_differences=() if uses_spec else list_no_effect_differences(previous, spec),
        new_members=operation.select_recreated_members(request, spec),
    )


def _describe_rejected_edits(
    operation: Operation, transition: Transition, latest: HistoryEntry, locate: FieldLocator
) -> list[Problem]:
    """Return the problems with the edits that an explicitly requested operation cannot apply."""
    rejected = operation.list_rejected_differences(transition)
    problems = _describe_differences(rejected, latest, locate)
    if rejected and operation.can_follow_other_changes:
        needed = [other.name for other in registry.operations_for_differences(rejected) if not other.is_explicit]
        order = ", then ".join((*needed, operation.name))
        message = f"the specification differs from {latest.name}, and {operation.name} cannot apply these edits"
        problems.append(
            Problem(locate(()), "", message, f"revert them, or build and run one change at a time: {order}")
        )
    return problems


def _list_blockers(operation: Operation, transition: Transition, locate: FieldLocator) -> list[Problem]:
    return [Problem(locate(()), "", message, hint) for message, hint in operation.find_blockers(transition)]


def _require_no_unconfirmed_revert(history: History, latest: HistoryEntry, spec: Cluster) -> None:
    """Raise ConflictError if ``spec`` reverts the latest change, and no receipt shows that a host has that."""
    earlier = history.before_change(latest.number).latest
    if earlier is None or has_edits(earlier, spec) or history.hosts_touched_by(latest):
        return
    if history.find_last_receipts(latest):
        raise ConflictError(
            f"the specification reverts {latest.name}, and the receipts show that it was rolled back",
            hint=f"if no other host has it, withdraw it: {make_withdraw_command(latest.name)}",
        )
    hint = format_unconfirmed_change_hint(spec.name, latest.name)
    if latest.operation == "add":
        hint += f"; if a new machine was lost meanwhile, run: {Command('build', SPEC, '--by', spec.hosts[0].name)}"
    raise ConflictError(
        f"the specification reverts {latest.name}, but without receipts, bundlegen cannot tell whether any host has "
        "run that change",
        hint=hint,
    )


def _select_single_operation(
    differences: Sequence[SpecDifference], latest: HistoryEntry, spec: Cluster, locate: FieldLocator
) -> Operation:
    """Return the operation that applies all ``differences``, or raise SpecError if there is no single one."""
    operations = registry.operations_for_differences(differences)
    changes_fixed_field = any(difference.kind == "fixed" for difference in differences)
    if len(operations) == 1 and not operations[0].is_explicit and not changes_fixed_field:
        return operations[0]
    problems = _describe_differences(differences, latest, locate)
    if len(operations) > 1:
        order = ", then ".join(operation.name for operation in operations)
        message = f"these edits need {len(operations)} operations, but a change can contain only one"
        hint = f"build and run one change at a time: {order}"
        if registry.REMOVE in operations and any(operation.adds_members for operation in operations):
            hint += _describe_removal_first(latest, spec)
        problems.append(Problem(locate(()), "", message, hint))
    raise SpecError(problems)


def _describe_removal_first(latest: HistoryEntry, spec: Cluster) -> str:
    """Return the order for a member that is lost, as a further clause. While it is listed, no other one can join."""
    remaining = [host.name for host in spec.hosts if host.name in latest.members_by_name]
    established = [name for name in remaining if name not in latest.new_members] or remaining
    if not established:
        return ""
    command = Command("build", SPEC, "--by", established[0])
    return f"; but if a member that leaves is lost, remove it first: undo the other edits, and run: {command}"


def _describe_differences(
    differences: Sequence[SpecDifference], latest: HistoryEntry, locate: FieldLocator
) -> list[Problem]:
    """Return one problem for each difference, with the old and new values and the operation that it needs."""
    problems = []
    for difference in differences:
        values = f"{difference.old or '(none)'} -> {difference.new or '(none)'}"
        if difference.kind == "fixed":
            message = f"differs from {latest.name}: {values}, but cannot be changed on an existing cluster"
            hint = "revert the edit"
            if difference.field == "etcd.dataDir":
                hint += "; to use another disk, see: bundlegen help routine-care/move-the-data-to-its-own-disk"
        else:
            [operation] = registry.operations_for_differences([difference])
            message = f"differs from {latest.name} ({operation.name}): {values}"
            hint = operation.suggest_remedy(difference)
        problems.append(Problem(locate(difference.path), difference.field, message, hint))
    return problems
