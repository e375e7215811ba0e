"""The ``configure`` operation."""

from __future__ import annotations

from bundlegen.plan.operations.operation import Operation
from bundlegen.plan.transition import Transition
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.types import NO_HOST


class Configure(Operation):
    """A change of settings. Only the hosts on which something differs get a bundle."""

    name = "configure"
    triggered_by = "setting"
    can_be_skipped = True

    def can_wait(self, transition: Transition) -> bool:
        """Return True, because no recovery needs new settings."""
        return True

    def suggest_remedy(self, difference: SpecDifference) -> str:
        """Explain how to keep the CA key on its host, because encrypting the key changes the default."""
        if (difference.path, difference.new) == (("pki", "caKeyHost"), NO_HOST):
            return f"none is the default for an encrypted CA key; to keep the key there, set it to {difference.old}"
        return ""
