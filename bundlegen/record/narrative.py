"""The parts of the change record that depend on the operation."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from bundlegen.record.blocks import Block
from bundlegen.record.schema import RecordHost


class Narrative(NamedTuple):
    """The operation-specific texts and steps of one change record.

    Attributes:
        summary: What the change does, and how.
        risk: "Low", "Medium" or "High", followed by the reason.
        downtime: When the cluster is unavailable, if at all.
        restarts: Which services restart on which hosts.
        quorum_impact: How the change affects quorum, and how the bundles protect it.
        failure_handling: What a failed bundle does, and what the operator does next.
        run_order: The order in which to run the bundles.
        describe_host_action: Returns a short phrase that says what happens on the given host.
        rollback_plan: How to roll back after the change has succeeded.
        irreversible_effects: What a rollback does not undo.
        control_plane_requirements: What the control planes need for this change, for the approval summary.
        preparation_steps: What to do before the pre-change checks.
        can_preflight_in_advance: Whether the preflight checks can pass before the first bundle runs.
        deferred_preflight_note: Which hosts pass their preflight checks only later, and when.
        rehearsal_steps: How to try the change without affecting production.
        pre_install_steps: What to do immediately before the bundles run.
        confirmation_option: The installer option that the operator must pass to each member's bundle.
        install_option: Another such option, which the preflight checks do not need.
        control_plane_note: What to know before the first control plane runs its bundle.
        health_summaries: By host name, the health summary that the install prints, if it is not "the cluster is
            healthy". The wildcard alone means that the summary cannot be predicted.
        post_install_steps: What to do after the last bundle has run.
        minutes_per_host: The time to allow for each host.
        can_roll_back_with_bundle: Whether the bundle's ``rollback`` reverts the change.
        can_roll_back_with_installed_copy: Whether the copy of the installer on the host can also revert it.
        rollback_steps: The commands of a rollback, if they are not simply each bundle's ``rollback``.
        rollback_limit: The point after which a rollback is no longer possible.
    """

    summary: str
    risk: str
    downtime: str
    restarts: str
    quorum_impact: str
    failure_handling: str
    run_order: str
    describe_host_action: Callable[[RecordHost], str]
    rollback_plan: str
    irreversible_effects: tuple[str, ...]
    control_plane_requirements: str = ""
    preparation_steps: tuple[Block, ...] = ()
    can_preflight_in_advance: bool = True
    deferred_preflight_note: str = ""
    rehearsal_steps: tuple[Block, ...] = ()
    pre_install_steps: tuple[Block, ...] = ()
    confirmation_option: str = ""
    install_option: str = ""
    control_plane_note: str = ""
    health_summaries: Mapping[str, str] = MappingProxyType({})
    post_install_steps: tuple[Block, ...] = ()
    minutes_per_host: int = 2
    can_roll_back_with_bundle: bool = True
    can_roll_back_with_installed_copy: bool = True
    rollback_steps: tuple[Block, ...] = ()
    rollback_limit: str = ""
