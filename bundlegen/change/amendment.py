"""``--amend``, which is ``withdraw`` and the next build in one command.

The withdrawal is made in memory, and recorded together with the new change, so that a failed build withdraws nothing.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from bundlegen.change.withdraw import plan_withdrawal
from bundlegen.errors import ConflictError, UsageError
from bundlegen.plan.decision import REPLACE_PERIOD, find_recent_change, has_edits
from bundlegen.plan.defaults import apply_defaults
from bundlegen.plan.hints import format_correction_hint, format_withdraw_commands
from bundlegen.plan.request import inherit_options
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Request, WithdrawalEntry
from bundlegen.store.history import History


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
    change = next((build for build in reversed(history.builds) if build.name == name), None)
    if change is None:
        hint = f"the latest change is {history.latest.name}" if history.latest else "remove --amend"
        raise UsageError(f"--amend {name}: the cluster {spec.name} has no such change", hint=hint)
    if request.operation != change.request.operation:
        command = change.request.operation or "build"
        raise UsageError(f"--amend: {name} was built by another command", hint=f"use bundlegen {command}")
    active = tuple(entry for entry in history.changes if entry.number >= change.number)
    if active and active[0] != change:
        successor = active[0]
        is_recent = find_recent_change(history, successor.operation, now) == successor
        if not is_recent or successor.request.operation != request.operation or has_edits(successor, spec):
            raise ConflictError(
                f"--amend: {name} was already withdrawn, and {successor.name} followed it",
                hint=f"remove --amend; {format_correction_hint(*(entry.name for entry in active))}",
            )
        request = inherit_options(request, successor.request).model_copy(update={"replace": True})
        return Amendment(history, request, (change,))

    changes = active or (change,)
    names = [entry.name for entry in changes]
    withdrawals = plan_withdrawal(history, active, spec.name, now)
    if now - change.time > REPLACE_PERIOD:
        raise ConflictError(
            f"--amend: {name} is more than {REPLACE_PERIOD.days} days old, so a host has probably run it",
            hint=f"remove --amend; {format_correction_hint(*names)}",
        )
    amended = replace(history, entries=(*history.entries, *withdrawals))
    if not (request.operation or request.by) and amended.latest and not has_edits(amended.latest, apply_defaults(spec)):
        raise ConflictError(
            f"--amend: the specification matches {amended.latest.name}, so no change would take the place of {name}",
            hint=f"to cancel it, run: {format_withdraw_commands(*names)}",
        )
    # Without `new`, the request could be taken for a repetition of the change before the withdrawn one.
    request = inherit_options(request, change.request).model_copy(update={"new": True, "replace": False})
    return Amendment(amended, request, changes, withdrawals)
