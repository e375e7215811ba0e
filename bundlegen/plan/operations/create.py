"""The ``create`` operation."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.errors import ConflictError
from bundlegen.plan.operations.adopt import Adopt
from bundlegen.plan.operations.operation import FoundingOperation
from bundlegen.plan.transition import Transition
from bundlegen.spec.model import Cluster
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command


class Create(FoundingOperation):
    """The first change of a new cluster."""

    name = layout.FIRST_CHANGE
    creates_cluster = True

    def check_history(self, history: History, spec: Cluster) -> None:
        """Refuse after a withdrawn adoption: that cluster is running, and a new one would move its data aside."""
        withdrawn = history.last_withdrawn
        if withdrawn is not None and withdrawn.operation == Adopt.name:
            raise ConflictError(
                f"{spec.name} is an existing cluster: the withdrawn change {withdrawn.name} was meant to adopt it",
                hint=f"to adopt it, run: {Command('adopt', SPEC)}; "
                "to create a new cluster, select another store with --pki",
            )

    def list_first_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return all hosts."""
        return transition.all_host_names
