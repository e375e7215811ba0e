"""The steps that the receipts in a history leave open. No I/O."""

from __future__ import annotations

from collections.abc import Sequence

from bundlegen.record.open_steps import UNRECORDED_STEPS, OpenSteps, find_open_steps
from bundlegen.store.entries import FurtherStep, HistoryEntry, ReceiptEntry, order_receipts
from bundlegen.store.formats import is_older_version
from bundlegen.store.history import History
from bundlegen.store.lineage import list_payload_digests


def get_further_steps(change: HistoryEntry) -> tuple[FurtherStep, ...]:
    """Return the further steps that a change has recorded, or one that stands for those of an earlier release."""
    if not is_older_version(change.bundlegen, "0.8.0"):
        return change.further_steps
    # In no release has a new cluster without control planes needed more than its bundles.
    return () if change.operation == "create" and not change.control_planes else (UNRECORDED_STEPS,)


def check_steps(history: History, change: HistoryEntry, steps: Sequence[FurtherStep]) -> OpenSteps:
    """Compare further steps of a change with the imported receipts. Those of a replaced build do not count."""
    hosts, digests = {step.where for step in steps if step.verb}, list_payload_digests(change)
    later_numbers = {later.number for later in history.changes if later.number > change.number}
    receipts = (
        entry
        for entry in history.entries
        if isinstance(entry, ReceiptEntry)
        and entry.host in hosts
        and (entry.payload_digest in digests or entry.number in later_numbers or change.number in entry.undone)
    )
    earlier_builds = {bundle.payload_digest for build in change.earlier_builds for bundle in build.hosts.values()}
    earlier_builds -= {bundle.payload_digest for bundle in change.hosts.values()}
    return find_open_steps(steps, change.number, order_receipts(receipts, ReceiptEntry.get_chain_link), earlier_builds)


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
            and step.where in history.hosts_that_ran(change)
        ]
        seen |= {(step.where, step.outcome) for step in steps}
        if change is latest and len(history.hosts_that_ran(latest)) == len(latest.hosts):
            steps += [step for step in get_further_steps(latest) if not step.verb]
        if steps:
            missing, unconfirmed = check_steps(history, change, steps)
            result = OpenSteps((*missing, *result.missing), (*unconfirmed, *result.unconfirmed))
    return result
