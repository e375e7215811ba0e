"""The preconditions of built changes that later receipts have shown to be false. No I/O."""

from __future__ import annotations

from typing import Final

from bundlegen.plan.preconditions import describe_unmet_preconditions
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History

_MAX_CHANGES: Final = 20
"""How many of the latest changes are considered. Each is planned again, and a site may have stopped importing."""


def list_unmet_preconditions(history: History) -> tuple[str, ...]:
    """Return each problem and its remedy, for the changes that some host has yet to complete."""
    if not history.has_receipts:
        return ()

    def is_pending(change: HistoryEntry) -> bool:
        # A member that the change removes has no receipt if it was dead. It must not keep the change pending forever.
        hosts = change.hosts if change is history.latest else filter(history.latest_change_for, change.hosts)
        return not all(history.has_reached(host, change) for host in hosts)

    pending = [change for change in history.changes[1:][-_MAX_CHANGES:] if is_pending(change)]
    if not pending:
        return ()
    from bundlegen.plan.planner import plan_change  # status needs the planner only during a rollout.

    plans = (
        plan_change(
            parse_recorded_spec(change),
            Request(signed=change.request.signed),
            history,
            locate=lambda _: "",
            now=change.time,
            random_token="",
            rebuild=change.name,
        )
        for change in pending
    )
    return tuple(describe_unmet_preconditions(plans, history))
