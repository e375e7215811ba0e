"""A member of the cluster, and the conditions that it can be in."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from bundlegen.recovery.inputs.report import Report
from bundlegen.steps import Target


class Condition(Enum):
    """The state of a member."""

    SERVING = auto()
    UNREPORTED = auto()
    """It has no report, but another member sees it healthy."""
    STALLED = auto()
    """It runs with its data and claims a leader, but answers no read."""
    WAITING = auto()
    """It runs with its data, but has no leader."""
    STOPPED = auto()
    """It has its data, and only kubelet is not running."""
    DOWN = auto()
    """It has its data, but needs its bundle or a remedy of its host to run."""
    NEW = auto()
    """It belongs to a new cluster, and has yet to run its first bundle."""
    JOINING = auto()
    """It has yet to complete the bundle that adds it to the cluster."""
    MOVED = auto()
    """It has its data, but not the address that etcd knows it by."""
    SUSPECT = auto()
    """It has its data, but does not start, and nothing else is known to be wrong."""
    NO_DATA = auto()
    BAD_DATA = auto()
    """Its data is damaged, outdated or different from that of the majority."""
    FOREIGN_DATA = auto()
    """Its data belongs to another member or another cluster."""
    UNKNOWN = auto()


_RUNNING: Final = frozenset({Condition.SERVING, Condition.UNREPORTED, Condition.STALLED, Condition.WAITING})
_STARTABLE: Final = _RUNNING | {Condition.STOPPED, Condition.DOWN, Condition.NEW}


class Member(NamedTuple):
    """A member and its machine.

    Attributes:
        address: The address that etcd knows it by.
        target: Its name and the address of its machine. That is empty if the machine has several and none is specified.
        reason: Why it is in its condition, as a predicate for its name. Empty if it is healthy.
    """

    name: str
    address: str
    target: Target
    report: Report | None
    condition: Condition
    reason: str = ""

    @property
    def state(self) -> str:
        """The name of its condition in the output."""
        return self.condition.name.lower().replace("_", "-")

    @property
    def is_startable(self) -> bool:
        """Whether it can take part in a quorum without any change to the membership."""
        return self.condition in _STARTABLE

    @property
    def is_running(self) -> bool:
        """Whether its etcd runs on its own data, with or without a leader."""
        return self.condition in _RUNNING

    @property
    def has_intact_data(self) -> bool:
        """Whether its report shows its own data, and no sign that the data is wrong."""
        is_trusted = self.is_startable or self.condition in (Condition.MOVED, Condition.SUSPECT)
        return is_trusted and self.report is not None and self.report.data is not None
