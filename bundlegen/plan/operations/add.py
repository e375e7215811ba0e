"""The ``add`` operation."""

from __future__ import annotations

from bundlegen.plan.operations.operation import Operation
from bundlegen.plan.transition import Transition


class Add(Operation):
    """The addition of members to a running cluster."""

    name = "add"
    triggered_by = "member added"
    can_be_skipped = True
    adds_members = True

    def list_first_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the new members."""
        return transition.added_members

    def list_rekeyed_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the new members, so that a host that was a member before does not get its old keys back."""
        return transition.added_members
