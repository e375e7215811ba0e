"""Renewing keys and certificates without restarts, under a continuous write load."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.e2e.rig.tree import difference
from tests.support.e2e.clusters import USB_DIR
from tests.support.e2e.record_commands import read_record_commands, run_as_printed
from tests.support.e2e.running_cluster import RunningCluster, installed_cert_serials, served_cert_serials


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("renewed")


@pytest.mark.long("the first round in test_rotate_ca.py is a renewal under the same write load")
def test_printed_commands_renew_and_roll_back_the_certificates(running: RunningCluster) -> None:
    change = running.cluster.renew("infra0", "infra2")
    names = ("infra0", "infra2")
    before, pids = {name: running.snapshot(name, times=False) for name in running.hosts}, running.pids()
    old_serials = {name: served_cert_serials(running.hosts[name]) for name in running.hosts}
    commands = read_record_commands(change)
    rollbacks = [step for step in commands if step.text.endswith("-- rollback")]
    with running.background_writer() as writer:
        for name in names:
            running.hosts[name].put(change.bundle(name), f"{USB_DIR}/")
            running.hosts[name].put(change.change_dir / "SHA256SUMS", f"{USB_DIR}/")
        for command in commands[: commands.index(rollbacks[0])]:
            run_as_printed(command, change.change_dir, running.hosts)
        for name in names:
            tree = running.snapshot(name, times=True)
            assert "Already installed; nothing changed." in running.run(change, name).stdout
            assert difference(tree, running.snapshot(name, times=True)) == []
            assert (
                served_cert_serials(running.hosts[name])
                == installed_cert_serials(running.hosts[name])
                != old_serials[name]
            )
        for command in rollbacks:
            run_as_printed(command, change.change_dir, running.hosts)
    assert writer.report.harm() == "", writer.report
    assert running.pids() == pids
    for name, host in running.hosts.items():
        assert difference(before[name], running.snapshot(name, times=False)) == []
        assert served_cert_serials(host) == old_serials[name]
