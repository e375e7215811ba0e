"""Renewing keys and certificates without restarts, under a continuous write load."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.e2e.rig.tree import difference
from tests.support.e2e.running_cluster import RunningCluster, installed_cert_serials, served_cert_serials
from tests.support.operator import Operator


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("renewed")


@pytest.mark.long("the first round in test_rotate_ca.py is a renewal under the same write load")
def test_printed_commands_renew_and_roll_back_the_certificates(running: RunningCluster) -> None:
    change = running.cluster.renew("infra0", "infra2")
    names = ("infra0", "infra2")
    before, pids = {name: running.snapshot(name, times=False) for name in running.hosts}, running.pids()
    old_serials = {name: served_cert_serials(running.hosts[name]) for name in running.hosts}
    operator = Operator(change.directory, running.hosts.values(), change.name)
    with running.background_writer() as writer:
        operator.follow(change.change_name)
        for name in names:
            tree = running.snapshot(name, times=True)
            assert "Already installed; nothing changed." in running.run(change, name).stdout
            assert difference(tree, running.snapshot(name, times=True)) == []
            assert (
                served_cert_serials(running.hosts[name])
                == installed_cert_serials(running.hosts[name])
                != old_serials[name]
            )
        operator.roll_back(change.change_name)
    assert writer.report.harm() == "", writer.report
    assert running.pids() == pids
    for name, host in running.hosts.items():
        assert difference(before[name], running.snapshot(name, times=False)) == []
        assert served_cert_serials(host) == old_serials[name]
