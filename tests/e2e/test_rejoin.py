"""``rejoin`` under a write load, on a cluster that the previous release installed."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable

import pytest

from tests.e2e.rig.host import Host
from tests.older import OldRelease
from tests.support import fault_injection
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import copy_bundle_to_host, etcdctl
from tests.support.e2e.fault_recovery import cut_power, kill_installer
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean
from tests.support.shell.hints import read_report_file

pytestmark = pytest.mark.long("tests/shell/test_rejoin.py covers the same steps with stubs")

DATA = "/var/lib/etcd"
# The first call after each step: the removal, the move, the addition, the new WAL, and the new member record.
FAULTS = (
    (f"mv -T -- {DATA}/member ", cut_power),
    (f"sync -- {DATA}/", cut_power),
    (" run --rm ", kill_installer),
    ("chown -R", cut_power),
    ("restart kubelet.service", cut_power),
)


@pytest.fixture(scope="module")
def running(run_three: Callable[..., RunningCluster], tmp_path_factory: pytest.TempPathFactory) -> RunningCluster:
    return run_three("rejoined", built_by=OldRelease(tmp_path_factory.mktemp("release")).run)


def list_member_ids(running: RunningCluster) -> dict[str, int]:
    argv = ("--endpoints", running.cluster.endpoints, "member", "list", "--write-out=json")
    members = json.loads(etcdctl(running.session, running.cluster, *argv, keys_of=running.hosts["infra0"]))["members"]
    return {member["name"]: member["ID"] for member in members if not member.get("isLearner")}


def assert_healthy(running: RunningCluster) -> None:
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "90"], timeout=120)


def read_data_state(host: Host, script: str) -> str:
    """Write a report, and return the value of --expect-data for the position in it."""
    host.exec(["sh", script, "--", "--output", "/root"])
    data = read_report_file(host.path(f"/root/{host.name}.report.txt"), "rejoined").data
    assert data is not None
    return f"{data.cluster_id}:{data.member_id}:{data.term}:{data.index}"


def test_damaged_member_rejoins_with_report_run_despite_power_cuts(running: RunningCluster) -> None:
    cluster, name = running.cluster, running.hosts_leader_last()[0]
    host, old_id = running.hosts[name], list_member_ids(running)[name]
    run_bundlegen(cluster.directory, "report", "cluster.yaml")
    script = copy_bundle_to_host(host, cluster.change_dir.parent / "report/report.run")
    with running.background_writer() as writer:
        host.exec(["sh", script, "--", "stop", "--local"])
        # Without its two meta pages, etcd cannot open the database and write to it after a power cut.
        host.exec(["dd", "if=/dev/zero", f"of={DATA}/member/snap/db", "conv=notrunc", "bs=8k", "count=1"])
        damaged = host.path(f"{DATA}/member/snap/db").read_bytes()
        argv = ["sh", script, "--", "rejoin", "--expect-data", read_data_state(host, script)]
        for call, fault in FAULTS:
            result = fault_injection.run_with_fault(host, argv, call, fault)
            assert result.fault_injected, result.output
        print(host.exec(argv, timeout=400).stdout)
    assert writer.report.lost == [], writer.report
    assert list_member_ids(running)[name] != old_id
    assert_healthy(running)
    assert sum(file.read_bytes() == damaged for file in host.path(DATA).glob("member.bundlegen-*/snap/db")) == 1
    assert_clean(running.hosts.values(), ignored=())  # The installed release has no check of the lock.


def start_kubelet_and_assert_no_etcd(host: Host) -> None:
    """Start kubelet as a watchdog would, and give it the time in which it usually starts etcd."""
    host.exec(["systemctl", "start", "--no-block", "kubelet"])
    time.sleep(10)
    assert host.exec(["systemctl", "is-active", "kubelet"]).stdout.strip() == "active"
    assert host.exec(["pgrep", "-f", "^etcd .*--listen-client-urls=https"], check=False).returncode == 1


def test_kubelet_that_is_started_during_a_rejoin_does_not_start_etcd(running: RunningCluster) -> None:
    """The old WAL is still in place at that step, so the guard lets kubelet start."""
    cluster, name = running.cluster, running.hosts_leader_last()[0]
    host = running.hosts[name]
    run_bundlegen(cluster.directory, "report", "cluster.yaml")
    argv = ["sh", copy_bundle_to_host(host, cluster.change_dir.parent / "report/report.run"), "--", "rejoin"]
    with running.background_writer() as writer:
        result = fault_injection.run_with_fault(
            host, argv, f"mv -T -- {DATA}/member ", start_kubelet_and_assert_no_etcd
        )
    assert (result.returncode, result.fault_injected) == (0, True), result.output
    assert writer.report.lost == [], writer.report
    assert_healthy(running)
    assert_clean(running.hosts.values(), ignored=())  # The installed release has no check of the lock.


def test_serving_leader_rejoins_from_the_installed_copy_and_later_changes_work(running: RunningCluster) -> None:
    renewal = running.cluster.renew()
    for name in running.hosts:
        running.run(renewal, name)
    name = running.leader()
    with running.background_writer() as writer:
        output = running.run_installed_script(name, "rejoin").stdout
        change = running.build_with_etcd_flags(**{"snapshot-count": "20000"})
        running.run(change, name)
        running.run(change, name, "rollback")
    print(output, writer.report)
    assert writer.report.lost == [], writer.report
    assert re.findall(r"Rejoined as member (\w+)", output) == [f"{list_member_ids(running)[name]:x}"]
    assert_healthy(running)
    assert_clean(running.hosts.values())


def test_serving_member_is_kept_while_new_incoming_peer_connections_are_dropped(running: RunningCluster) -> None:
    host, pids = running.hosts["infra2"], running.pids()
    chain = "add table inet drop_new; add chain inet drop_new in { type filter hook input priority 0; }"
    host.exec(["nft", f"{chain}; add rule inet drop_new in iifname != lo tcp dport 2380 tcp flags syn / syn,ack drop"])
    try:
        installer = f"/var/lib/bundlegen/{running.cluster.name}/bundle/install.sh"
        result = host.exec(["bash", installer, "rejoin"], check=False, timeout=300)
    finally:
        host.exec(["nft", "delete table inet drop_new"])
    assert (result.returncode, "no new connection" in result.stderr) == (11, True), result.stderr
    assert running.pids() == pids
