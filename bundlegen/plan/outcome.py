"""The outcome of a build: what it does with the history and the change directory, and why."""

from __future__ import annotations

from typing import Literal, NamedTuple, TypeAlias

from bundlegen import __version__
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History

OutcomeName: TypeAlias = Literal["new", "reproduce", "replace", "regenerate", "keep"]
"""What a build does.

* ``new``: It adds a change to the history.
* ``reproduce``: It writes the same bundles as an earlier build, or fails if they would differ.
* ``replace``: It builds the latest change again, and its bundles may differ from those of the earlier build.
* ``regenerate``: It writes a change that another version built, from the same keys and certificates.
* ``keep``: It leaves the directory that another version wrote as it is.
"""


class Outcome(NamedTuple):
    """The outcome of a build.

    Attributes:
        name: What the build does.
        reason: Why, for the user.
    """

    name: OutcomeName
    reason: str

    def __str__(self) -> str:
        return f"{self.name} ({self.reason})"

    @property
    def may_issue(self) -> bool:
        """Whether the build may use keys and certificates that no earlier build of the change had."""
        return self.name in ("new", "replace")


def choose_outcome(existing: HistoryEntry | None, history: History, cause: str, *, replace: bool) -> Outcome:
    """Return the outcome that follows from the history. Only the change directory can turn it into ``keep``.

    Args:
        existing: The change that the command selects, or None if it asks for a new one.
        history: The complete history.
        cause: Why the command selects that change, or a new one.
        replace: Whether ``--replace`` was given.
    """
    if existing is None:
        return Outcome("new", cause)
    if replace and can_be_replaced(existing, history):
        return Outcome("replace", f"--replace was given, and no receipt shows that a host has run {existing.name}")
    if existing.bundlegen != __version__:
        reason = f"{cause}, and bundlegen {existing.bundlegen} built {existing.name}"
        return Outcome("regenerate", reason)
    return Outcome("reproduce", cause)


def can_be_replaced(change: HistoryEntry, history: History) -> bool:
    """Return whether ``change`` can still be withdrawn or replaced: it is the latest, and no host has run it."""
    return change == history.latest and not history.hosts_touched_by(change)
