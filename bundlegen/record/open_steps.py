"""The steps of a change that its receipts do not confirm. No I/O.

A change is complete only if every required step has a receipt. A step is *missing* if it would have left one. It is
*unconfirmed* if it cannot, such as a step by hand, and then nobody knows whether it was done.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from bundlegen.steps import OperatorStep
from bundlegen.store.entries import HistoryEntry, ReceiptEntry, StoredStep
from bundlegen.store.history import UNDONE_OUTCOMES, History
from bundlegen.store.lineage import list_payload_digests
from bundlegen.store.receipt_order import order_receipts

_SUCCESSES: Final = {"linked": ("linked",), "applied": ("applied", "upgraded"), "upgraded": ("upgraded",)}
"""The outcomes that confirm a step, by the outcome that it needs (templates/control-plane/steps/step_receipt.sh)."""
_REASONS: Final = {
    "failed": "it has failed",
    "refused": "it was refused",
    "parked": "it has run only while the API server was stopped",
    "unconfirmed": "the host could not observe the result",
}
NO_RECEIPT_REASON: Final = "it leaves no receipt"


class OpenSteps(NamedTuple):
    """The missing and the unconfirmed steps of a change."""

    missing: tuple[OperatorStep, ...] = ()
    unconfirmed: tuple[OperatorStep, ...] = ()


def find_open_steps(
    steps: Iterable[StoredStep], number: int, runs: Sequence[ReceiptEntry], earlier_builds: Collection[str]
) -> OpenSteps:
    """Compare the further steps of a change with the runs on its hosts.

    Args:
        steps: The further steps.
        number: The number of the change.
        runs: The runs of its bundles and of later ones, in order. The step of a later change counts too.
        earlier_builds: The payload digests of the bundles that an earlier release built for the change.
    """
    missing, unconfirmed = [], []
    for step in steps:
        host_runs = [run for run in runs if run.host == step.where] if step.verb else []
        outcome = _find_outcome(step, number, host_runs)
        if outcome in _SUCCESSES:
            continue
        installs = [run.payload_digest for run in host_runs if (run.number, run.verb) == (number, "install")]
        if not step.verb:
            unconfirmed.append(_make_open_step(step, NO_RECEIPT_REASON))
        elif not outcome and installs and installs[-1] in earlier_builds:
            unconfirmed.append(_make_open_step(step, "an earlier release leaves no receipt for it"))
        elif outcome == "unconfirmed":
            unconfirmed.append(_make_open_step(step, _REASONS[outcome]))
        else:
            missing.append(_make_open_step(step, _REASONS.get(outcome, "there is no receipt")))
    return OpenSteps(tuple(missing), tuple(unconfirmed))


def check_steps(history: History, change: HistoryEntry, steps: Sequence[StoredStep]) -> OpenSteps:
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


def _find_outcome(step: StoredStep, number: int, runs: Iterable[ReceiptEntry]) -> str:
    """Return the outcome of the run that decides about a step on one host, or an empty string if there is none."""
    outcome = ""
    for run in runs:
        is_success = run.exit_code == 0 and run.outcome in _SUCCESSES.get(step.outcome, ())
        # A refusal has changed nothing, so it does not undo an earlier run.
        is_setback = run.number == number and run.outcome in _REASONS and not (outcome and run.outcome == "refused")
        if run.outcome in UNDONE_OUTCOMES and run.is_evidence_for(number):
            outcome = ""
        elif run.verb == step.verb and (is_success or is_setback):
            outcome = run.outcome
    return outcome


def _make_open_step(step: StoredStep, reason: str) -> OperatorStep:
    return OperatorStep(step.description, where=step.where, reason=reason, command=step.command or None)
