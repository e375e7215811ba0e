"""The playbook in examples/, run by the real Ansible over SSH against three members under a writer."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable

import pytest

from tests.e2e.rig.python import python_layer
from tests.support.ansible import make_playbook_argv
from tests.support.cli import run_bundlegen
from tests.support.e2e.playbook import connect_ansible
from tests.support.e2e.running_cluster import HEALTH, RunningCluster
from tests.support.e2e.shutdown import stop_network_at_shutdown

pytestmark = pytest.mark.long("takes minutes; tests/integration/test_playbook.py covers the order and the refusals")


@pytest.fixture(scope="module")
def running(run_three: Callable[..., RunningCluster]) -> RunningCluster:
    started = run_three("site", over=[python_layer()])
    cluster = started.cluster
    connect_ansible(cluster.directory, started.hosts, {host.name: host.address for host in cluster.hosts})
    for host in started.hosts.values():
        stop_network_at_shutdown(host)
    return started


def run_playbook(running: RunningCluster, *arguments: str, succeeds: bool) -> tuple[str, list[str]]:
    """Run the playbook, and return its output and the hosts that rebooted, in order."""
    log, rebooted = running.cluster.directory / "ansible.log", []
    argv = running.session.entering(make_playbook_argv(running.cluster.directory, *arguments))
    with log.open("w") as output:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    while process.poll() is None:
        for host in running.hosts.values():
            if host.has_shut_down():
                host.power_off()
                host.boot()
                rebooted.append(host.name)
        time.sleep(0.2)
    assert (process.returncode == 0) == succeeds, log.read_text()
    return log.read_text(), rebooted


def list_hosts_with_flag(running: RunningCluster, flag: str) -> list[str]:
    return [name for name in running.hosts if flag in running.etcd_flags(name)]


def test_rollout_stops_at_a_broken_host_and_continues_after_the_repair(running: RunningCluster) -> None:
    directory, broken = running.cluster.directory, running.hosts["infra1"]
    change = running.build_with_etcd_flags(**{"max-txn-ops": "200"})
    arguments = ("-e", f"change={change.change_dir.relative_to(directory)}")
    # This host has to get its unlock code from the playbook.
    running.hosts["infra2"].exec(["rm", "/var/lib/bundlegen/site/unlock-codes"])
    with running.background_writer() as writer:
        broken.exec(["chmod", "a-x", "/usr/bin/kubelet"])
        run_playbook(running, *arguments, succeeds=False)
        assert list_hosts_with_flag(running, "--max-txn-ops=200") == ["infra0"]
        broken.exec(["chmod", "a+x", "/usr/bin/kubelet"])
        output, _ = run_playbook(running, *arguments, succeeds=True)
    print(f"rollout: {writer.report}")
    assert writer.report.harm() == ""
    assert list_hosts_with_flag(running, "--max-txn-ops=200") == list(running.hosts)
    assert not any(host.path("/root/bundlegen-change").exists() for host in running.hosts.values())
    run_bundlegen(directory, *output.partition("Import the receipts: bundlegen ")[2].partition('"')[0].split())
    (status,) = json.loads(run_bundlegen(directory, "status", "site", "--json").stdout)["clusters"]
    assert [host["ran"] for host in status["hosts"]] == [change.change_name] * 3


def test_reboot_stops_before_a_host_that_would_not_come_back(running: RunningCluster) -> None:
    broken = running.hosts["infra1"]
    broken.exec(["systemctl", "disable", "kubelet"])
    output, rebooted = run_playbook(running, "--tags", "reboot", succeeds=False)
    assert rebooted == ["infra0"]
    assert "kubelet will not start at boot" in output
    broken.exec(["systemctl", "enable", "kubelet"])
    broken.exec([HEALTH, "--before-reboot", "--ignore", "lock"])


def test_reboot_of_all_hosts_loses_no_write(running: RunningCluster) -> None:
    with running.background_writer() as writer:
        _, rebooted = run_playbook(running, "--tags", "reboot", succeeds=True)
    print(f"reboots: {writer.report}")
    assert rebooted == list(running.hosts)
    assert writer.report.harm() == ""
