"""The ``renew`` operation."""

from __future__ import annotations

from bundlegen.plan.operations.operation import Operation
from bundlegen.plan.transition import Transition


class Renew(Operation):
    """New keys and certificates from the current CA."""

    name = "renew"
    run_instructions = "Run the bundles in any order (nothing restarts):"
    is_explicit = True
    can_be_skipped = True
    # Once all certificates have expired, a pending upgrade cannot run until they are renewed.
    tolerates_skipped = ("upgrade",)
    installs_binaries = False

    def list_first_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the requested hosts."""
        return requested

    def list_rekeyed_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the requested hosts."""
        return requested
