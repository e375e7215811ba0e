"""`bundlegen-etcdctl` and `bundlegen-maintain` on three real members."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from datetime import datetime
from functools import partial
from itertools import pairwise
from subprocess import CompletedProcess
from typing import Any

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import at_once
from tests.e2e.rig.writer import CREDENTIALS
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean

pytestmark = pytest.mark.long("tests/shell/test_maintenance.py and test_host_tools.py cover the tools with stubs")

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
MAINTAIN = "/usr/local/sbin/bundlegen-maintain"
QUOTA_MIB = 32
RHEL_SUDO_PATH = "/sbin:/bin:/usr/sbin:/usr/bin"


@pytest.fixture(scope="module")
def running(run_three: Callable[..., RunningCluster]) -> RunningCluster:
    return run_three("full", etcd={"extraArgs": {"quota-backend-bytes": str(QUOTA_MIB << 20)}})


def sudo(host: Host, command: str, status: int = 0) -> CompletedProcess[str]:
    """Run a command line with the PATH of RHEL's sudo, and assert its exit status."""
    result = host.exec(["env", f"PATH={RHEL_SUDO_PATH}", "bash", "-c", command], check=False, timeout=300)
    assert result.returncode == status, f"{host.name}: {command}\n{result.stdout}{result.stderr}"
    return result


def fill_database(running: RunningCluster, key: str) -> None:
    """Write large values until etcd reports that the database is full. ``key`` may use the counter ``$i``."""
    ca, cert, private_key = (running.credentials / name for name in CREDENTIALS)
    client = f"{images.etcd_programs()}/usr/bin/etcdctl --cacert {ca} --cert {cert} --key {private_key}"
    put = f"head -c 1000000 /dev/zero | tr '\\0' a | {client} --endpoints {running.cluster.endpoint(0)} put {key}"
    script = f"for i in $(seq {3 * QUOTA_MIB}); do {put} 2>&1 | grep 'space exceeded' && exit; done; exit 1"
    running.session.run(["bash", "-c", script], timeout=300)


def read_status(host: Host) -> Any:
    return json.loads(sudo(host, f"{ETCDCTL} endpoint status -w json").stdout)[0]["Status"]


def read_defragmentations(host: Host) -> list[tuple[datetime, datetime]]:
    """Return the start and end of each defragmentation in a member's log. All test hosts share one clock."""
    log = sudo(host, "cat /var/log/pods/*etcd*/etcd/*.log").stdout
    pattern = r'"ts":"([^"]+)"[^\n]*"msg":"(?:defragmenting|finished defragmenting directory)"'
    times = [datetime.fromisoformat(text) for text in re.findall(pattern, log)]
    return list(zip(times[::2], times[1::2], strict=True))


def test_etcdctl_handles_input_output_files_and_signals(running: RunningCluster) -> None:
    host = running.hosts["infra0"]
    sudo(host, f"printf piped | timeout 60 {ETCDCTL} put 'a key'")
    assert sudo(host, f"{ETCDCTL} get 'a key' --print-value-only").stdout == "piped\n"
    assert sudo(host, f"seq 2 | while read -r i; do {ETCDCTL} put loop $i; done").stdout == "OK\nOK\n"
    assert "unknown command" in sudo(host, f"{ETCDCTL} nonsense", 1).stderr
    sudo(host, f"mkdir /root/saved && cd /root/saved && {ETCDCTL} snapshot save x.db && test -s x.db")
    sudo(host, f"timeout --foreground 5 {ETCDCTL} watch x", 124)
    sudo(host, f"timeout --signal KILL 5 {ETCDCTL} watch x > /dev/null 2>&1; true")
    assert len(json.loads(sudo(host, f"{ETCDCTL} endpoint status --cluster -w json").stdout)) == 3
    assert "bundlegen" not in sudo(host, "ctr -n k8s.io containers list; ctr -n k8s.io snapshots list").stdout


def test_timer_leaves_a_small_database_alone(running: RunningCluster) -> None:
    host = running.hosts["infra0"]
    assert sudo(host, "systemctl is-enabled bundlegen-maintain.timer", 1).stdout == "disabled\n"
    sudo(host, "systemctl enable --now bundlegen-maintain.timer && systemctl start bundlegen-maintain.service")
    sudo(host, "systemctl disable --now bundlegen-maintain.timer")
    assert read_defragmentations(host) == []


def test_full_database_recovers_by_the_printed_command_on_all_hosts_at_once(running: RunningCluster) -> None:
    hosts, pids = list(running.hosts.values()), running.pids()
    with running.background_writer() as writer:
        fill_database(running, "big")
        report = sudo(hosts[0], f"{HEALTH} --cluster", 14).stdout
        (command,) = set(re.findall(r"\S*bundlegen-maintain$", report, re.MULTILINE))
        results = at_once([partial(sudo, host, command) for host in hosts])
        sudo(hosts[0], f"{HEALTH} --cluster --wait 30")
        sudo(hosts[0], f"{ETCDCTL} put after recovery")
    assert any("Waiting up to" in result.stdout for result in results)
    assert writer.report.lost == []
    assert 0 < len(writer.report.idle) < writer.report.ticks
    assert writer.report.ticks - 1 not in writer.report.idle
    assert len(sudo(hosts[0], f"{ETCDCTL} get big --print-value-only").stdout) == 1000001
    assert_members_took_turns(hosts, 1)
    assert running.pids() == pids
    assert_clean(hosts)


def test_maintenance_on_all_hosts_at_once_interrupts_no_writes(running: RunningCluster) -> None:
    """Depends on the previous test."""
    hosts = list(running.hosts.values())
    with running.background_writer() as writer:
        at_once([partial(sudo, host, MAINTAIN) for host in hosts])
    assert writer.report.harm() == ""
    assert_members_took_turns(hosts, 2)


def assert_members_took_turns(hosts: list[Host], count: int) -> None:
    """Assert that each member has defragmented ``count`` times, one member at a time, and has released the lock."""
    by_host = [read_defragmentations(host) for host in hosts]
    assert [len(periods) for periods in by_host] == [count] * len(hosts)
    for (_, end), (start, _) in pairwise(sorted(period for periods in by_host for period in periods)):
        assert end < start
    assert sudo(hosts[0], f"{ETCDCTL} role list").stdout == ""


def test_alarm_stays_until_live_data_is_deleted_and_a_held_lock_is_respected(running: RunningCluster) -> None:
    first, *others = running.hosts.values()
    # etcd raises the alarm while part of the file is still unused, so filling it with live data takes several rounds.
    for round_number in range(12):
        fill_database(running, f"live/{round_number}/$i")
        sudo(first, f"{ETCDCTL} defrag --cluster --command-timeout=1m")
        if read_status(first)["dbSize"] > 0.91 * (QUOTA_MIB << 20):
            break
        sudo(first, f"{ETCDCTL} alarm disarm")
    assert "quota-backend-bytes" in sudo(first, MAINTAIN, 14).stderr
    sudo(first, f"{ETCDCTL} del --prefix live/")

    claim = f"bundlegen-lock-maintenance-1700000000.1.1-{others[0].name}"
    sudo(first, f"{ETCDCTL} role add {claim}")
    before = read_defragmentations(first)
    assert others[0].name in sudo(first, f"{MAINTAIN} --wait 2", 15).stderr
    assert read_defragmentations(first) == before
    sudo(first, f"{ETCDCTL} role delete {claim}")

    for host in (first, *others):
        assert "NOSPACE" in sudo(host, f"{ETCDCTL} alarm list").stdout
        sudo(host, MAINTAIN)
    sudo(first, f"{HEALTH} --cluster --wait 30")


def test_maintenance_refuses_while_another_member_hangs(running: RunningCluster) -> None:
    hung, host, _ = (running.hosts[name] for name in running.hosts_leader_last())
    before = read_defragmentations(host)
    (pid,) = hung.exec(["pgrep", "--exact", "etcd"]).stdout.split()
    hung.exec(["kill", "-STOP", pid])
    try:
        assert "would lose its quorum" in sudo(host, MAINTAIN, 11).stderr
    finally:
        hung.exec(["kill", "-CONT", pid])
    assert read_defragmentations(host) == before
    sudo(host, f"{HEALTH} --cluster --wait 60")


def test_snapshot_works_and_maintenance_names_the_reason_with_authentication(running: RunningCluster) -> None:
    host = running.hosts["infra0"]
    for user in ("root", "kube-etcd-healthcheck-client"):
        sudo(host, f"{ETCDCTL} user add {user} --no-password && {ETCDCTL} user grant-role {user} root")
    sudo(host, f"{ETCDCTL} auth enable")
    assert running.run_installed_script("infra0", "snapshot").stderr == ""
    refusal = sudo(host, MAINTAIN, 11).stderr
    assert "authentication" in refusal
    sudo(host, f"head -c 900000 /dev/zero | tr '\\0' a > value; for i in 1 2 3 4; do {ETCDCTL} put k < value; done")
    for command in re.findall(rf"{ETCDCTL} .*", refusal):
        sudo(host, command)
    assert read_status(host)["dbSize"] < 3_000_000
