"""The parts of the change record that depend on the operation."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from bundlegen.record.blocks import Block
from bundlegen.record.schema import RecordHost


class Narrative(NamedTuple):
    """The operation-specific prose of one change record. The steps are in its procedure.

    Attributes:
        summary: What the change does, and how.
        downtime: When etcd is unavailable. Empty if it stays available.
        restarts: Which services restart on which members. Empty if none does.
        quorum_impact: How the change affects quorum, and how the bundles protect it.
        failure_handling: What a failed bundle does, and what the operator does next.
        describe_host_action: Returns a short phrase that says what happens on the given host.
        rollback_plan: How to roll back after the change has succeeded.
        irreversible_effects: What a rollback does not undo.
        availability: If there is no downtime, what that depends on, and what clients notice.
        control_plane_requirements: What the control planes need for this change, for the approval summary.
        preparation_notes: What to know before the first step.
        depends_on_earlier_changes: Whether the bundles check which earlier changes have run on their hosts.
        rehearsal_notes: What the rehearsal is for.
        closing_notes: What to know after the last step.
        minutes_per_host: The time to allow for each host.
        rollback_limit: The point after which a rollback is no longer possible.
        risk: "Low", "Medium" or "High", followed by the reasons. It comes from ``risk.py``, and no template sets it.
        risk_note: What else to know about the risk.
    """

    summary: str
    downtime: str
    restarts: str
    quorum_impact: str
    failure_handling: str
    describe_host_action: Callable[[RecordHost], str]
    rollback_plan: str
    irreversible_effects: tuple[str, ...]
    availability: str = ""
    control_plane_requirements: str = ""
    preparation_notes: tuple[Block, ...] = ()
    depends_on_earlier_changes: bool = True
    rehearsal_notes: tuple[Block, ...] = ()
    closing_notes: tuple[Block, ...] = ()
    minutes_per_host: int = 2
    rollback_limit: str = ""
    risk: str = ""
    risk_note: str = ""
