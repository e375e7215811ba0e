"""Keys and certificates are renewed under members that run on, while a client writes without a pause."""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations

import pytest

from tests.e2e.rig.tree import difference
from tests.support.e2e.clusters import USB_DIR
from tests.support.e2e.record_commands import read_record_commands, run_as_printed
from tests.support.e2e.running_cluster import RunningCluster, installed_cert_serials, served_cert_serials


@pytest.fixture(scope="module")
def running(run_three: Callable[[str], RunningCluster]) -> RunningCluster:
    return run_three("renewed")


ORDERS = list(permutations(range(3)))


@pytest.mark.long("the tests beside it, under the same writer")
@pytest.mark.parametrize("order", ORDERS, ids=lambda order: "".join(map(str, order)))
def test_in_any_order_of_hosts(running: RunningCluster, order: tuple[int, ...]) -> None:
    """Nobody notices: no write is lost or waits, no process is another; the client goes on with its old pair."""
    change = running.cluster.renew()
    pids, before = running.pids(), {name: served_cert_serials(host) for name, host in running.hosts.items()}
    with running.background_writer() as writer:
        for index in order:
            done = running.run(change, f"infra{index}")
            assert "etcd presents the new certificates on ports 2379 and 2380, and accepts them" in done.stdout
            assert "The cluster renewed is healthy: all members answer." in done.stdout
    assert writer.report.harm() == "", writer.report
    assert running.pids() == pids
    for name, host in running.hosts.items():
        assert served_cert_serials(host) == installed_cert_serials(host)
        assert not set(served_cert_serials(host).values()) & set(before[name].values())
    change.import_receipts(running.hosts)


@pytest.mark.long("the first round of test_rotate_ca.py renews under the same writer")
def test_as_printed_and_back(running: RunningCluster) -> None:
    """Every command of the record; a second run changes nothing; the way back brings back the old pairs."""
    change = running.cluster.renew("infra0", "infra2")
    names = ("infra0", "infra2")
    before, pids = {name: running.snapshot(name, times=False) for name in running.hosts}, running.pids()
    old = {name: served_cert_serials(running.hosts[name]) for name in running.hosts}
    commands = read_record_commands(change)
    back = [each for each in commands if each.text.endswith("-- rollback")]
    with running.background_writer() as writer:
        for name in names:
            running.hosts[name].put(change.bundle(name), f"{USB_DIR}/")
            running.hosts[name].put(change.change_dir / "SHA256SUMS", f"{USB_DIR}/")
        for command in commands[: commands.index(back[0])]:
            run_as_printed(command, change.change_dir, running.hosts)
        for name in names:
            tree = running.snapshot(name, times=True)
            assert "Already installed; nothing changed." in running.run(change, name).stdout
            assert difference(tree, running.snapshot(name, times=True)) == []
            assert served_cert_serials(running.hosts[name]) == installed_cert_serials(running.hosts[name]) != old[name]
        for command in back:
            run_as_printed(command, change.change_dir, running.hosts)
    assert writer.report.harm() == "", writer.report
    assert running.pids() == pids
    for name, host in running.hosts.items():
        assert difference(before[name], running.snapshot(name, times=False)) == []
        assert served_cert_serials(host) == old[name]
