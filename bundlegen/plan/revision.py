"""The revision at which a restored cluster starts.

Clients resume their watches from the last revision that they have seen, so a restore must start above every revision
that the cluster has served. Adding to the snapshot's revision is not enough, because a later restore may use an older
snapshot. The old data may be gone, and all members must agree, so the workstation chooses the revision.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from bundlegen.plan.transition import Transition

_EPOCH: Final = datetime(2026, 1, 1, tzinfo=UTC)
_REVISIONS_PER_SECOND: Final = 10**6
"""More than etcd can write. The result stays exact in a JSON or Prometheus number for over two centuries."""
_MIN_STEP: Final = 2 * 10**9


def choose_restore_revision(transition: Transition, now: datetime) -> int:
    """Return the revision for a restore, or 0 if it is rebuilt from a release that chose none.

    It follows the clock, so that it also exceeds the revisions of restores that a lost store has built. The other terms
    separate restores that were built in quick succession, or with a wrong clock. A withdrawn restore counts too,
    because a host may have run it, and the revision is what tells the data of two builds of a move-in apart.
    """
    if transition.existing_entry is not None:
        return transition.existing_entry.restore_revision
    by_clock = int((now - _EPOCH).total_seconds()) * _REVISIONS_PER_SECOND
    previous = max((change.restore_revision for change in transition.prior_history.builds), default=0)
    return max(by_clock + transition.number * _MIN_STEP, previous + _MIN_STEP)
