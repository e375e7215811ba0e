"""The ``configure`` operation."""

from __future__ import annotations

from bundlegen.plan.operations.operation import ONE_AT_A_TIME, Operation


class Configure(Operation):
    """A change of settings. Only the hosts on which something differs get a bundle."""

    name = "configure"
    run_instructions = f"Run the bundles {ONE_AT_A_TIME}:"
    triggered_by = "setting"
    can_be_skipped = True
