"""The earlier changes that the hosts must have before a change, and what the imported receipts show about them.

Importing receipts is optional, so a change without any is not evidence of anything. Once a change has receipts, a host
that has no successful one for it, or for a later change, lacks it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.plan.hints import format_import_hint, make_withdraw_command
from bundlegen.record.open_steps import check_steps
from bundlegen.store.entries import HistoryEntry, ReceiptEntry
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list

if TYPE_CHECKING:
    from bundlegen.plan.model import Plan


class Precondition(NamedTuple):
    """An earlier change that one host must have.

    Attributes:
        host: The name of the host.
        change: The change. A later one does as well.
        consequence: What happens to a host that lacks it.
        is_checked_on_host: Whether the host finds out by itself, before any harm is done.
        needs_link: Whether a control plane must also have run the ``link`` step of the change.
    """

    host: str
    change: HistoryEntry
    consequence: str
    is_checked_on_host: bool = False
    needs_link: bool = False

    def is_false(self, history: History) -> bool:
        """Return whether the receipts show that the host lacks the change."""
        if not self.needs_link or not history.has_reached(self.host, self.change):
            return history.is_lacking(self.host, self.change)
        steps = [step for step in self.change.further_steps if (step.where, step.verb) == (self.host, "link")]
        return bool(check_steps(history, self.change, steps).missing)


def require_preconditions(plan: Plan) -> None:
    """Raise ConflictError if a new change can wait, and the receipts show that a host is not ready for it.

    A host that checks the precondition by itself stops the build only if the site imports that host's receipts.
    """
    if plan.existing_entry is not None or not plan.operation.can_wait(plan):
        return
    history = plan.prior_history
    for problem, remedy in _describe_unmet(_list_disproven(plan, history), plan, history):
        raise ConflictError(f"cannot build {plan.name}: {problem}", hint=remedy)


def describe_unmet_preconditions(plans: Iterable[Plan], history: History) -> Iterator[str]:
    """Yield what the receipts in ``history`` show to be lacking for changes that are built, given oldest first."""
    reported: set[tuple[str, int]] = set()
    for plan in plans:
        unmet = [
            precondition
            for precondition in _list_disproven(plan, history)
            if history.latest_change_for(precondition.host)
            and (precondition.host, precondition.change.number) not in reported
        ]
        reported |= {(precondition.host, precondition.change.number) for precondition in unmet}
        for problem, remedy in _describe_unmet(unmet, plan, history):
            yield f"{problem}. Before you run {plan.name}: {remedy}"


def _list_disproven(plan: Plan, history: History) -> list[Precondition]:
    """Return the false preconditions, except those that a host checks by itself and whose receipts nobody imports."""
    return [
        precondition
        for precondition in _list_preconditions(plan)
        if precondition.is_false(history)
        and (not precondition.is_checked_on_host or history.has_receipts_from(precondition.host))
    ]


def list_precondition_warnings(plan: Plan, history: History) -> Iterator[str]:
    """Yield a warning for each unmet precondition. A repair or a rebuild gets these warnings instead of a refusal.

    ``history`` also has the receipts that were imported after the first build of the change.
    """
    if plan.existing_entry not in (None, history.latest):
        return
    unmet = [precondition for precondition in _list_preconditions(plan) if precondition.is_false(history)]
    for problem, remedy in _describe_unmet(unmet, plan, history):
        yield f"{problem}. Before you run {plan.name}: {remedy}"
    second_round = _find_second_round(plan.prior_history)
    if second_round and plan.ca_round in ("1", "renewal") and not history.has_receipts:
        yield (
            f"without receipts, bundlegen cannot tell whether every host has completed {second_round.name}; "
            f"{plan.name} cuts off any member or API server that has not"
        )


def are_control_planes_ready(history: History) -> bool:
    """Return whether the receipts show that every control plane has a client certificate from a rotation's new CA.

    A control plane that was deleted from the specification during the rotation counts too, because the store cannot
    know whether it still runs.
    """
    rotation = _list_trailing(history.changes, _has_two_cas)
    hosts = {host for change in rotation for host in change.control_planes}
    return bool(hosts) and all(history.has_reached(host, rotation[0]) for host in hosts)


def is_previous_ca_trusted(history: History) -> bool:
    """Return whether a member or an API server may trust only the previous CA, and so needs the cross certificate."""
    preconditions = _list_loaded_ca_preconditions(history)
    return bool(history.members_trusting_previous_ca) or any(item.is_false(history) for item in preconditions)


def _list_preconditions(plan: Plan) -> Iterator[Precondition]:
    """Yield every precondition of a change."""
    history = plan.prior_history
    for host, host_plan in plan.host_plans.items():
        if required := history.find_by_name(host_plan.position.required):
            # In round 2, the missing change blocks the whole cluster: all members refuse if one of them lacks round 1.
            yield Precondition(host, required, "its bundle requires that change", plan.ca_round != "2")
    for control_plane in plan.cluster.control_planes:
        yield from _list_control_plane_preconditions(plan, control_plane.name)
    if plan.ca_round in ("1", "renewal"):
        yield from _list_loaded_ca_preconditions(history)


def _list_control_plane_preconditions(plan: Plan, host: str) -> Iterator[Precondition]:
    """Yield what a control plane needs. Its bundles require no earlier change, because each installs all files."""
    changes = plan.prior_history.list_changes_for(host)
    if plan.ca_round == "2" and (rotation := _list_trailing(changes, _has_two_cas)):
        yield Precondition(host, rotation[0], "round 2 would cut its API server off from etcd")

    if plan.operation.removes_members or plan.operation.replaces_member:
        addresses = {member.address for member in plan.members}
        usable = _list_trailing(changes, lambda change: any(member.address in addresses for member in change.members))
        if 0 < len(usable) < len(changes):
            yield Precondition(host, usable[0], "its API server knows none of the remaining members", needs_link=True)

    if plan.previous_cluster is not None and not plan.operation.restores_cluster:
        minor = _strip_patch(plan.previous_cluster.kubernetes_version)
        current = _list_trailing(changes, lambda change: _strip_patch(change.spec["kubernetesVersion"]) == minor)
        if minor != _strip_patch(plan.cluster.kubernetes_version) and 0 < len(current) < len(changes):
            yield Precondition(host, current[0], "kubeadm cannot skip a minor version", is_checked_on_host=True)


def _list_loaded_ca_preconditions(history: History) -> Iterator[Precondition]:
    """Yield the step of the latest rotation's round 2 in which each API server loads the current CA."""
    second_round = _find_second_round(history)
    if second_round is None:
        return
    for host in second_round.hosts:
        if host in second_round.control_planes and second_round in history.list_changes_for(host):
            consequence = "its API server may trust only the previous CA, and would lose access to etcd"
            yield Precondition(host, second_round, consequence, needs_link=True)


def _find_second_round(history: History) -> HistoryEntry | None:
    """Return the change that made the current CA the only one, if that was round 2 of a rotation."""
    changes = history.changes
    since = _list_trailing(changes, lambda change: change.cas == changes[-1].cas[-1:])
    return since[0] if 0 < len(since) < len(changes) and _has_two_cas(changes[-len(since) - 1]) else None


def _describe_unmet(unmet: Sequence[Precondition], plan: Plan, history: History) -> Iterator[tuple[str, str]]:
    """Yield a problem and its remedy for each group of hosts that lack the same change."""
    groups: dict[tuple[int, str], list[Precondition]] = {}
    for precondition in unmet:
        groups.setdefault((precondition.change.number, precondition.consequence), []).append(precondition)
    for group in groups.values():
        first, hosts = group[0], ", ".join(truncate_list([precondition.host for precondition in group]))
        name = first.change.name
        consequence = first.consequence if len(group) == 1 else f"for each of them, {first.consequence}"
        problem = f"{name} has receipts, but none shows that {hosts} completed it; {consequence}"
        steps = f"run {layout.bundle_name(first.host) if len(group) == 1 else 'their bundles'} from {name}"
        steps += " and its link step" if first.needs_link else ""
        remedy = f"{steps}, unless that is done; then {format_import_hint(plan.cluster.name, name)}"
        last_receipts = history.find_last_receipts(first.change)
        if damaged := [item.host for item in group if _is_installed_with_error(last_receipts.get(item.host))]:
            remedy = (
                f"{', '.join(damaged)} installed it with an error, so first run: {Command('diagnose', SPEC)}; "
                f"then get a successful receipt from a later change: {Command('renew', SPEC, *damaged)}"
            )
        pending = [change for change in reversed(history.changes) if change.number >= first.change.number]
        if any(map(history.hosts_touched_by, pending)):
            yield problem, f"{remedy}; {_format_lost_host_hint(first.host, plan)}"
        else:
            # This comes first, because a canceled restore would discard data if it were run now.
            commands = " && ".join(format(make_withdraw_command(change.name)) for change in pending)
            yield problem, f"if you have canceled {name}, revert its edits and run: {commands}; otherwise, {remedy}"


def _is_installed_with_error(receipt: ReceiptEntry | None) -> bool:
    """Return whether a host has kept a change despite an error. Another run of that bundle then leaves no receipt."""
    return receipt is not None and receipt.outcome == "installed" and receipt.exit_code != 0


def _format_lost_host_hint(host: str, plan: Plan) -> str:
    """Return how to go on without a host that is gone for good."""
    if any(control_plane.name == host for control_plane in plan.cluster.control_planes):
        return f"if {host} is gone for good, delete it from controlPlane.hosts"
    return f"if {host} is gone for good, replace or remove it first; for the steps, run: {Command('diagnose', SPEC)}"


def _list_trailing(changes: Sequence[HistoryEntry], predicate: Callable[[HistoryEntry], bool]) -> list[HistoryEntry]:
    """Return the changes after the last one that does not satisfy ``predicate``, oldest first."""
    return [*takewhile(predicate, reversed(changes))][::-1]


def _has_two_cas(change: HistoryEntry) -> bool:
    return len(change.cas) > 1


def _strip_patch(version: str) -> list[str]:
    return version.removeprefix("v").split(".")[:2]
