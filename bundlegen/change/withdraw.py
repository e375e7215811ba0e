"""Taking back the newest change, which no host has run."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.change import directory as folder
from bundlegen.change.store_location import require_expected_store
from bundlegen.errors import ConflictError, UsageError
from bundlegen.spec.load import load_spec
from bundlegen.store.entries import HistoryEntry, Request, WithdrawalEntry
from bundlegen.store.history import History
from bundlegen.store.store import Store, load_current_spec
from bundlegen.system import clock


class Withdrawn(NamedTuple):
    """``newest``: the change that counts now; None if there is none. ``already``: it was withdrawn before.

    ``folder``: where the change's folder is or was; ``left``: it is still there, because it is not as it was made.
    """

    change: HistoryEntry
    latest: HistoryEntry | None
    already_withdrawn: bool
    directory: Path
    directory_kept: bool


def withdraw_change(spec: Path, output: Path, pki: Path, name: str | None) -> Withdrawn:
    """Take back the newest change of the cluster at ``spec``, and its folder in ``output``.

    ``name``: which change is meant. Without it, what was withdrawn just now is not followed by the change before.
    Raises SpecError, UsageError, StoreError, and ConflictError if a host has run it.
    """
    cluster = load_spec(spec, with_images=False, running=partial(load_current_spec, pki)).cluster
    require_expected_store(spec, cluster, pki, output, Request(), existing=True, any_ca=True)
    with Store.open(pki, cluster.name) as store:
        history = store.load_history()
        change, already = _meant(history, name)
        if not already:
            ran = history.hosts_that_ran(change)
            if ran:
                raise ConflictError(
                    f"{', '.join(ran[:4])} ran {change.name}, as receipts say",
                    hint="undo it there first (rollback) and take in those receipts, or make another change",
                )
            store.append_history(WithdrawalEntry(number=change.number, time=clock.now()))
        place = output / cluster.name / change.name
        sums = {layout.bundle_name(host): each.sha256 for host, each in change.hosts.items()}
        folder.remove_stale_staging_dirs(place)
        if folder.has_matching_files(place, sums):
            folder.remove_directory(place)
        return Withdrawn(change, store.load_history().latest, already, place, os.path.lexists(place))


def _meant(history: History, name: str | None) -> tuple[HistoryEntry, bool]:
    """The change to take back, and whether that was done before."""
    just, newest = history.last_withdrawn, history.latest
    if just is not None and name in (None, just.name):
        return just, True
    if newest is None:
        raise UsageError("there is no change to withdraw", hint="a change is made by: bundlegen build")
    if name not in (None, newest.name):
        raise UsageError(
            f"--change {name}: the newest change is {newest.name}", hint="only the newest one can be withdrawn"
        )
    return newest, False
