"""The next step for each host and each step that a change leaves open. No I/O.

A host refuses a bundle that is older than the one that it has, or whose required predecessor it lacks. So a command is
given only for the bundle that a host can run now, as far as its receipts show.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from bundlegen import layout
from bundlegen.record.open_steps import OpenSteps
from bundlegen.status.outlines import ChangeOutline
from bundlegen.status.results import ChangeResult, ClusterResults
from bundlegen.steps import OperatorStep
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command

if TYPE_CHECKING:
    from bundlegen.record.schema import ChangeRecord


class NextStep(NamedTuple):
    """What to do about a host. ``command`` is the line to type on it, if there is one that it accepts now."""

    sentence: str
    command: str = ""

    def __str__(self) -> str:
        return f"{self.sentence} {self.command}".rstrip()


class Advisor:
    """The source of the next steps for one cluster.

    Args:
        cluster: The name of the cluster.
        results: The results of its changes.
        history: Its history, or None if no store is at hand.
        records: The change records that are at hand, by the number of the change.
    """

    def __init__(
        self, cluster: str, results: ClusterResults, history: History | None, records: Mapping[int, ChangeRecord]
    ) -> None:
        self._cluster, self._results, self._history, self._records = cluster, results, history, records
        self._active = results.active

    def find_next_step(self, result: ChangeResult, host: str) -> NextStep | None:
        """Return what to do about a host, or None if it is done or the change was withdrawn."""
        change, host_result = result.change, result.hosts[host]
        if host_result.is_done or change.is_withdrawn:
            return None
        if obstacle := next(self._list_obstacles(result, host), None):
            return obstacle
        command = self._find_install_command(change, host)
        if not command:
            return NextStep(f"Follow the steps in the {layout.RECORD_MARKDOWN} of {change.name}.")
        openings = {"failed": "Correct the cause, and run there:", "undone": "Unless you cancel the change, run there:"}
        return NextStep(openings.get(host_result.state, "Run there:"), command)

    def list_open_steps(self, result: ChangeResult) -> OpenSteps:
        """Return the open steps of a change, each with a command only if its host can run that now."""
        return OpenSteps(*(tuple(self._update_command(result, step) for step in steps) for steps in result.open_steps))

    def _list_obstacles(self, result: ChangeResult, host: str) -> Iterator[NextStep]:
        """Yield the reasons why a host cannot run its bundle now, each with what to do instead."""
        change, run = result.change, result.hosts[host].run
        diagnose = Command("diagnose", SPEC)
        if successor := self._find_pending_successor(change, host):
            yield NextStep(f"{successor.name} takes the place of this change on {host}, once it is complete.")
        newest = self._results.newest_runs.get(host)
        if newest and newest.number > change.number:
            yield self._advise_on_newer_change(change, host, newest.number)
        if run and run.outcome == "installed" and run.exit_code != 0:
            # Another run of the same bundle would leave no receipt.
            yield NextStep(f"Run {diagnose}, and then renew the host: {Command('renew', SPEC, host)}")
        if change.sets_up(host):
            return
        if earlier := self._find_missing_predecessor(change, host, newest.number if newest else 0):
            place = "every host" if earlier.has_two_cas and change.operation == "rotate-ca" else host
            yield NextStep(f"First complete {earlier.name} on {place}, and import the receipt.")
        if host in self._results.absent_hosts:
            yield NextStep(f"{host} is not installed any more. To bring it back, run: {diagnose}")

    def _find_pending_successor(self, change: ChangeOutline, host: str) -> ChangeOutline | None:
        """Return a later change that is to re-create or remove the host, whose machine may therefore be lost."""
        for later in (result.change for result in self._active if result.change.number > change.number):
            if later.sets_up(host) and not self._is_done(later, host):
                return later
            if host not in later.members | later.control_planes:
                # A member that removes itself is running, and its removal needs the changes that cannot be skipped.
                return None if host in later.digests and _is_required(change, host) else later
        return None

    def _advise_on_newer_change(self, change: ChangeOutline, host: str, number: int) -> NextStep:
        """Return how to close a change on a host that has a newer one, and therefore refuses its bundle."""
        if number not in self._results.changes:
            command = Command("reconcile", SPEC, "RECEIPTS")
            return NextStep(
                f"{host} has run a later change. To find out whether that includes this one, run: {command}"
            )
        newer = self._results.changes[number].change
        if not self._is_done(newer, host):
            return NextStep(f"{host} has begun {newer.name}, so complete that first.")
        if host == change.remover:
            command = Command("build", SPEC, "--by", host)
            return NextStep(f"{host} was replaced before the removal. To build another, run: {command}")
        sentence = (
            f"{host} has run {newer.name} without these settings, and refuses this older bundle. The next change of "
            "etcd's settings or version includes them."
        )
        rollback = self._format_verb(number, host, "rollback") if newer.operation == "renew" else None
        if rollback is None:
            return NextStep(sentence)
        # The host refuses to return to certificates that have expired.
        remedy = "Or, unless its previous certificates have expired, roll back the renewal, and reconcile again:"
        return NextStep(f"{sentence} {remedy}", rollback)

    def _find_missing_predecessor(self, change: ChangeOutline, host: str, installed: int) -> ChangeOutline | None:
        """Return the earlier change without which the host refuses ``change``, given the number of the one it has."""
        earlier = [result for result in self._active if result.change.number < change.number]
        if change.operation == "rotate-ca" and earlier and earlier[-1].change.has_two_cas:
            # In round 2, every member refuses if any of them lacks round 1.
            first_round = next(result for result in reversed(earlier) if result.change.operation == "rotate-ca")
            if not all(item.is_done for item in first_round.hosts.values()):
                return first_round.change
        unfinished = [item.change for item in earlier if host in item.hosts and not item.hosts[host].is_done]
        skipped = [other for other in unfinished if other.number > installed]
        if host in change.control_planes:
            # Each of its bundles installs all files, but kubeadm cannot skip a minor version.
            return next((other for other in skipped if other.operation == change.operation == "upgrade"), None)
        if required := next((other for other in skipped if _is_required(other, host)), None):
            return required
        if skipped and not change.installs_configuration(host) and host not in change.removed:
            edits = [other for other in unfinished if other.edits_configuration(host)]
            return next((other for other in edits if other in skipped), skipped[-1]) if edits else None
        return None

    def _is_done(self, change: ChangeOutline, host: str) -> bool:
        result = self._results.changes[change.number].hosts.get(host)
        return result is not None and result.is_done

    def _find_install_command(self, change: ChangeOutline, host: str) -> str:
        """Return the line with which the procedure runs a host's bundle, unless other steps must come before it."""
        from bundlegen.record.visit import format_step_visit  # status usually needs no record.

        record = self._records.get(change.number)
        if record is None or change.operation == "restore":
            return ""
        commands = (
            format_step_visit(record, step, action.command)
            for step in record.procedure.required_steps
            for action in step.actions
            if step.bundle_verb == "install" and action.host == host and action.command
        )
        return next(commands, "")

    def _update_command(self, result: ChangeResult, step: OperatorStep) -> OperatorStep:
        """Return a step with the command for the bundle that its host has now."""
        host, newest = step.where, self._results.newest_runs.get(step.where)
        if not step.command:
            return step
        if newest is None or host in self._results.absent_hosts or not self._is_done(result.change, host):
            return replace(step, command=None)
        if newest.number == result.change.number:
            return step
        stored = next(item for item in result.change.steps if item.command == step.command and item.where == host)
        arguments = f"{stored.verb} --upgrade" if stored.outcome == "upgraded" else stored.verb
        return replace(step, command=self._format_verb(newest.number, host, arguments))

    def _format_verb(self, number: int, host: str, arguments: str) -> str | None:
        """Return the line that runs a verb from a change that a host has, or None if the store is not at hand."""
        from bundlegen.record.visit import format_change_visit  # status usually needs no record.

        entry = self._history.find_by_number(number) if self._history else None
        if entry is None or host not in entry.hosts or host in self._results.absent_hosts:
            return None
        return format_change_visit(self._cluster, entry, host, arguments)


def find_open_cluster_steps(cluster: str, history: History, results: ClusterResults) -> OpenSteps:
    """Return what remains to be done after the bundles that are known to have run.

    A step that leaves a receipt stays open across later changes that do not repeat it. The others are named only for
    the latest change, once every host has run it.
    """
    advisor, active = Advisor(cluster, results, history, {}), results.active
    missing: dict[tuple[str, str | None], OperatorStep] = {}
    for result in active:
        for step in advisor.list_open_steps(result).missing:
            if step.command and step.where in active[-1].change.control_planes:
                missing[step.where, step.command] = step
    is_rolled_out = all(host.is_done for host in active[-1].hosts.values())
    unconfirmed = advisor.list_open_steps(active[-1]).unconfirmed if is_rolled_out else ()
    return OpenSteps(tuple(missing.values()), unconfirmed)


def _is_required(change: ChangeOutline, host: str) -> bool:
    """Return whether later bundles refuse a member without ``change``, as ``History.required_change_for`` decides."""
    from bundlegen.plan.operations.registry import get_operation  # status needs the planner only during a rollout.

    return host in change.added or host == change.remover or not get_operation(change.operation).can_be_skipped
