"""What an operation is: everything in which one kind of change differs from another. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal, TypeAlias

from bundlegen.plan.operations.narrative import render_operation_narrative
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.differences import DifferenceKind

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

HostSelector: TypeAlias = Literal[
    "none", "every host", "every member", "added members", "removed members", "hosts asked for"
]
"""Which hosts of a change are meant; ``every host``: the control planes too, last, for they need etcd.

Where the hosts of removed members are gone, the host that takes them out is.
"""


@dataclass(frozen=True)
class Operation:
    """One kind of change.

    ``carry_note``: one line above the commands that ``build`` prints.
    ``runs_first``: who runs a bundle first, in order; after them every other host on which something differs.
    ``gets_new_keys``: who gets certificates that were never used before, though it may have some.
    ``asked_by``: which difference in the specification asks for it. ``asked_by_name``: it is a command of its own.
    ``can_be_skipped``: a later bundle includes what a host has skipped. ``after_skipped``: operations that this
    one does not wait for, though they cannot be skipped otherwise.
    ``creates_cluster``: there is none before. ``adds_members``, ``removes_members``, ``replaces_member``: of one host,
    which may come with another address. ``restores_cluster``: all members begin anew from a snapshot.
    ``adopts_cluster``: the first change of a cluster that runs already.
    ``rotates_ca``: it leads to another CA, in rounds. ``confirms``: by round, the option that the operator gives with
    each bundle. ``refusals``: why it must not lead from one cluster to the other: what is wrong, and what to do.
    ``is_known``: False for one of which this bundlegen knows the name alone.
    """

    name: str
    run_instructions: str
    runs_first: HostSelector = "none"
    gets_new_keys: HostSelector = "none"
    triggered_by: DifferenceKind | None = None
    is_explicit: bool = False
    can_be_skipped: bool = False
    tolerates_skipped: tuple[str, ...] = ()
    creates_cluster: bool = False
    adds_members: bool = False
    removes_members: bool = False
    replaces_member: bool = False
    restores_cluster: bool = False
    adopts_cluster: bool = False
    rotates_ca: bool = False
    confirmation_options: Mapping[str, str] = field(default_factory=dict)
    find_blockers: Callable[[Cluster, Cluster], Iterable[tuple[str, str]]] = lambda _before, _after: ()
    is_known: bool = True

    @property
    def starts_cluster(self) -> bool:
        """Whether members are started with the initial cluster state "new"."""
        return self.creates_cluster or self.adopts_cluster or self.restores_cluster

    def render_narrative(self, change: ChangeRecord) -> Narrative:
        """What the record says of ``change``, its control planes included."""
        return render_operation_narrative(change, self.confirmation_options.get(change.ca_round, ""))
