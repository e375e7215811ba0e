"""The correction of a change that no host has run, with ``--amend``.

The change is withdrawn, and its successor is planned as if the user had run ``withdraw`` first. The successor gets a
new number, so that hosts and receipts can tell the two apart if a host did run the withdrawn change after all.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple

from bundlegen.errors import BundlegenError, ConflictError, UsageError
from bundlegen.plan.decision import REPLACE_PERIOD, decide_from_request, decide_from_spec, find_recent_change, has_edits
from bundlegen.plan.defaults import apply_defaults
from bundlegen.plan.hints import make_withdraw_command
from bundlegen.plan.protections import keep_protections
from bundlegen.plan.request import format_options
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Request, WithdrawalEntry
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command

_PAYLOAD_PLACEMENTS: Final = ("thin", "embed_payload")
_MAX_SUGGESTED_CHANGES: Final = 3
"""A longer series of changes without receipts suggests a running cluster whose operators do not import them."""


class Amendment(NamedTuple):
    """The inputs of the planner after a withdrawal that has not been recorded yet.

    Attributes:
        history: The history, including ``withdrawals``.
        request: The request, completed with the options of the corrected change.
        changes: The corrected change and all later ones, oldest first.
        withdrawals: The entries to record along with the new change.
    """

    history: History
    request: Request
    changes: tuple[HistoryEntry, ...] = ()
    withdrawals: tuple[WithdrawalEntry, ...] = ()


def plan_amendment(history: History, name: str, spec: Cluster, request: Request, now: datetime) -> Amendment:
    """Withdraw the change ``name`` and all later ones in memory. Repeating the command withdraws nothing more.

    Raises:
        UsageError: There is no such change, or another command built it.
        ConflictError: A host has run one of the changes or probably has, or the correction leaves nothing to build.
    """
    change = find_change(history, name, spec)
    active = tuple(entry for entry in history.changes if entry.number >= change.number)
    if request.operation != change.request.operation:
        raise UsageError(
            f"--amend: {name} was built by another command, {change.request.operation or 'build'}",
            hint=f"to correct it, run: {make_amend_command(change, request)}",
        )
    if active and active[0] != change:
        if _is_repetition(history, change, active[0], spec, now):
            # Other options or images are a correction too.
            request = _inherit_options(request, active[-1].request, spec).model_copy(update={"replace": True})
            return Amendment(history, request, (change,))
        # A cluster has only one first change, so its name also stands for each correction of it.
        if active != history.changes or active[0].operation != change.operation:
            raise _make_superseded_error(history, change, active)
        change = active[0]

    changes = active or (change,)
    _require_no_evidence_of_run(history, changes, now)
    withdrawals = tuple(WithdrawalEntry(number=entry.number, time=now) for entry in reversed(active))
    amended = replace(history, entries=(*history.entries, *withdrawals))
    if (
        not request.operation
        and not request.by
        and amended.latest
        and not has_edits(amended.latest, apply_defaults(spec))
    ):
        commands = " && ".join(format(make_withdraw_command(entry.name)) for entry in reversed(changes))
        raise ConflictError(
            f"--amend: the specification matches {amended.latest.name}, so no change would take the place of {name}",
            hint=f"to cancel it, run: {commands}",
        )
    # Without `new`, the request could be taken for a repetition of the change before the withdrawn one.
    request = _inherit_options(request, change.request, spec).model_copy(update={"new": True, "replace": False})
    return Amendment(amended, request, changes, withdrawals)


def find_change(history: History, name: str, spec: Cluster) -> HistoryEntry:
    """Return the change called ``name``, even if it was withdrawn. Raise UsageError if there is none."""
    for change in map(history.find_by_number, range(history.next_number)):
        if change is not None and change.name == name:
            return change
    hint = "for a new cluster, or one that you renamed, remove --amend"
    if history.latest is not None:
        hint = f"the latest change is {history.latest.name}"
    raise UsageError(f"--amend {name}: the cluster {spec.name} has no such change", hint=hint)


def _is_repetition(
    history: History, withdrawn: HistoryEntry, successor: HistoryEntry, spec: Cluster, now: datetime
) -> bool:
    """Return whether ``successor`` is the latest change, and the same command has just built it."""
    is_same_command = successor.request.operation == withdrawn.request.operation
    is_recent = find_recent_change(history, successor.operation, now) == successor
    return is_same_command and is_recent and not has_edits(successor, spec)


def _make_superseded_error(history: History, withdrawn: HistoryEntry, later: Sequence[HistoryEntry]) -> ConflictError:
    hint = "to build the next change, remove --amend"
    if not any(map(history.hosts_touched_by, later)):
        hint += f"; {format_amend_hint(later, Request())}"
    return ConflictError(f"--amend: {withdrawn.name} was already withdrawn, and {later[0].name} followed it", hint=hint)


def _require_no_evidence_of_run(history: History, changes: Sequence[HistoryEntry], now: datetime) -> None:
    """Raise ConflictError if a host has run one of ``changes``, or if one is so old that it probably has."""
    for change in changes:
        if hosts := history.hosts_touched_by(change):
            raise ConflictError(
                f"--amend: receipts show that {', '.join(hosts[:4])} ran {change.name}",
                hint="to build the next change, remove --amend",
            )
    if now - changes[0].time > REPLACE_PERIOD:
        commands = " && ".join(format(make_withdraw_command(change.name)) for change in reversed(changes))
        raise ConflictError(
            f"--amend: {changes[0].name} is more than {REPLACE_PERIOD.days} days old, so a host has probably run it",
            hint=f"remove --amend; if you are sure that no host has run it, first run: {commands}",
        )


def _inherit_options(request: Request, recorded: Request, spec: Cluster) -> Request:
    """Return ``request`` with the options of ``recorded`` that it omits, unless ``spec`` now rules them out."""
    names = ["snapshot", "base", "split", "extension"]
    if not any(getattr(request, name) for name in _PAYLOAD_PLACEMENTS):
        names += _PAYLOAD_PLACEMENTS
    options = {name: getattr(request, name) or getattr(recorded, name) for name in names}
    ticket = recorded.ticket.model_copy(update={name: text for name, text in request.ticket if text})
    return keep_protections(request.model_copy(update={**options, "ticket": ticket}), recorded, spec)


def find_correctable_changes(
    history: History, spec: Cluster, request: Request, now: datetime, limit: int = _MAX_SUGGESTED_CHANGES
) -> tuple[HistoryEntry, ...]:
    """Return the fewest changes whose amendment the planner accepts for ``spec``, oldest first, or none."""
    for change in reversed(history.changes[-limit:]):
        # Other commands act on a running cluster. An edited address leads to `replace` whether or not it runs.
        if request.operation not in ("", "replace", change.request.operation):
            break
        try:
            amendment = plan_amendment(history, change.name, spec, _repeat_request(change, request), now)
        except BundlegenError:
            break
        decide = decide_from_request if amendment.request.operation else decide_from_spec
        with suppress(BundlegenError):
            decide(amendment.history, spec, lambda _path: "", amendment.request)
            return amendment.changes
    return ()


def _repeat_request(change: HistoryEntry, request: Request) -> Request:
    """Return ``request`` if it is for the command that built ``change``, or else the selection of that command."""
    recorded = change.request
    if request.operation == recorded.operation:
        return request
    return Request(operation=recorded.operation, hosts=recorded.hosts, by=recorded.by, now=recorded.now)


def make_amend_command(change: HistoryEntry, request: Request) -> Command:
    """Return the command that corrects ``change``, with the options of the user's ``request`` where they apply."""
    request = _repeat_request(change, request)
    # The history does not record the path that goes with each of these two options.
    options = format_options(request.model_copy(update={"signed": False, "signer": ""}), is_typed=True)
    return Command(request.operation or "build", SPEC, *request.hosts, "--amend", change.name, *shlex.split(options))


def format_amend_hint(changes: Sequence[HistoryEntry], request: Request) -> str:
    """Return the instructions for correcting ``changes``. A missing receipt proves nothing, hence the condition."""
    names, pronoun = " or ".join(change.name for change in changes), "it" if len(changes) == 1 else "them"
    return (
        f"if no host has run {names}, withdraw {pronoun} and build the corrected change in one step: "
        f"{make_amend_command(changes[0], request)}"
    )
