"""The steps that the receipts in a history leave open. No I/O."""

from __future__ import annotations

from bundlegen.record.open_steps import OpenSteps, check_steps
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History


def find_open_cluster_steps(history: History, latest: HistoryEntry) -> OpenSteps:
    """Return what remains to be done after the bundles that are known to have run.

    A step that leaves a receipt stays open across later changes that do not repeat it. The others are named only for
    the latest change, once every host has run it.
    """
    result = OpenSteps()
    seen: set[tuple[str, str]] = set()
    control_planes = latest.control_planes
    for change in reversed(history.changes):
        steps = [
            step
            for step in change.further_steps
            if step.verb
            and step.where in control_planes
            and (step.where, step.outcome) not in seen
            and step.where in history.hosts_that_completed(change)
        ]
        seen |= {(step.where, step.outcome) for step in steps}
        if change is latest and len(history.hosts_that_completed(latest)) == len(latest.hosts):
            steps += [step for step in latest.further_steps if not step.verb]
        if steps:
            missing, unconfirmed = check_steps(history, change, steps)
            result = OpenSteps((*missing, *result.missing), (*unconfirmed, *result.unconfirmed))
    return result
