"""The revision at which a restore starts the cluster."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.histories import DIGEST, make_withdrawal
from tests.support.planned_cluster import PlannedCluster


@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_revision_exceeds_that_of_an_earlier_restore_whose_clock_was_ahead(is_withdrawn: bool) -> None:
    cluster, earlier_revision = PlannedCluster(), 10**17
    cluster.run(cluster.build())
    cluster.build("restore", snapshot=DIGEST)
    *entries, restore = cluster.history.entries
    restore = restore.model_copy(update={"restore_revision": earlier_revision})
    cluster.history = replace(cluster.history, entries=(*entries, restore))
    if is_withdrawn:
        cluster.append(make_withdrawal(restore.number))
    assert cluster.plan("restore", snapshot="5c" * 32, new=True).restore_revision >= earlier_revision + 10**9
