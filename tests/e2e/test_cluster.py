"""Creating a three-member cluster by running its bundles one host at a time, and rebooting a member."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import difference
from tests.e2e.rig.writer import Writer, keys_of
from tests.support.e2e.clusters import BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.frozen_client import frozen_watch
from tests.support.e2e.running_cluster import HEALTH
from tests.support.e2e.shutdown import shut_down, stop_network_at_shutdown
from tests.support.parametrization import mark_long_except_sample

KINDS: dict[str, dict[str, Any]] = {
    "kubeadm": {},
    "rendered": {"manifest": "rendered"},
    "ipv6-other-ports": {
        "addresses": ("fd00:10::6", "fd00:10::7", "fd00:10::8"),
        "ports": {"client": 12379, "peer": 12380, "metrics": 12381},
    },
}


@dataclass(frozen=True)
class Installed:
    """A cluster whose bundles have each run once, in order, and the results of those runs."""

    cluster: BuiltCluster
    hosts: list[Host]
    runs: list[CompletedProcess[str]]


# The default tier runs only the last kind, in which kubeadm writes the manifest. test_remove.py uses a rendered one.
@pytest.fixture(scope="module", params=mark_long_except_sample(reversed(KINDS), 1))
def installed(
    request: pytest.FixtureRequest, make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]]
) -> Installed:
    cluster = make_cluster(request.param, **KINDS[request.param])
    hosts = boot(cluster)
    if request.param == "rendered":
        for host in hosts:
            host.path("/usr/bin/kubeadm").unlink()
    runs = [run_bundle(host, cluster.bundle(host.name)) for host in hosts]
    return Installed(cluster, hosts, runs)


def test_first_host_succeeds_while_waiting_for_quorum(installed: Installed) -> None:
    output = installed.runs[0].stdout + installed.runs[0].stderr
    assert "1 of 3 members run so far; etcd starts to serve when 2 do" in output
    assert re.search(r"run the change on infra[12]", output)


def test_last_host_reports_a_healthy_cluster(installed: Installed) -> None:
    output = installed.runs[2].stdout + installed.runs[2].stderr
    assert "is healthy: all members answer" in output


def test_health_passes_on_every_host(installed: Installed) -> None:
    for host in installed.hosts:
        result = host.exec([HEALTH, "--cluster", "--wait", "60"], check=False)
        assert result.returncode == 0, result.stdout + result.stderr


def test_etcdctl_lists_three_healthy_members(installed: Installed, session: Session) -> None:
    cluster, host = installed.cluster, installed.hosts[0]
    listing = etcdctl(session, cluster, f"--endpoints={cluster.endpoint(0)}", "member", "list", keys_of=host)
    names = [line.split(", ")[2] for line in listing.splitlines()]
    assert sorted(names) == ["infra0", "infra1", "infra2"]
    assert listing.count("started") == 3
    etcdctl(session, cluster, f"--endpoints={cluster.endpoints}", "endpoint", "health", keys_of=host)


def test_a_key_written_through_one_member_is_read_through_another(installed: Installed, session: Session) -> None:
    cluster, hosts = installed.cluster, installed.hosts
    etcdctl(session, cluster, f"--endpoints={cluster.endpoint(0)}", "put", "where", "infra0", keys_of=hosts[0])
    read = etcdctl(session, cluster, f"--endpoints={cluster.endpoint(2)}", "get", "where", keys_of=hosts[1])
    assert read.split() == ["where", "infra0"]


def test_snapshot_matches_the_one_from_etcdctl(installed: Installed, session: Session, tmp_path: Path) -> None:
    cluster, host = installed.cluster, installed.hosts[1]
    installer = f"/var/lib/bundlegen/{cluster.name}/bundle/install.sh"
    host.exec(["bash", installer, "snapshot", "--output", "/root/own.db"])
    actual, expected = tmp_path / "own.db", tmp_path / "theirs.db"
    assert host.path("/root/own.db").stat().st_mode & 0o777 == 0o600
    actual.write_bytes(host.path("/root/own.db").read_bytes())
    host.path("/root/own.db").unlink()
    etcdctl(session, cluster, f"--endpoints={cluster.endpoint(1)}", "snapshot", "save", str(expected), keys_of=host)
    statuses = [
        etcdctl(session, cluster, "snapshot", "status", str(path), keys_of=host).split(", ")[1:3]
        for path in (actual, expected)
    ]
    revision, keys = map(int, statuses[0])
    assert revision > 1
    assert keys > 0
    assert statuses[0] == statuses[1]


def test_second_run_changes_nothing(installed: Installed) -> None:
    without = ["/var/lib/etcd", "/root/stick", f"/var/lib/bundlegen/{installed.cluster.name}/receipts"]
    for host in installed.hosts:
        before, processes = host.snapshot(without=without), _processes(host)
        run_bundle(host, installed.cluster.bundle(host.name))
        assert difference(before, host.snapshot(without=without)) == []
        assert _processes(host) == processes


def test_new_member_passes_the_reboot_check_and_comes_back(
    installed: Installed, session: Session, tmp_path: Path
) -> None:
    """The member's watch moves on without waiting for its keepalive, although another client has frozen."""
    host, endpoints = installed.hosts[2], installed.cluster.endpoints.split(",")
    assert _list_reboot_failures(host) == []
    assert _list_reboot_failures(installed.hosts[1], "--ignore", "restart") == ["lock"]
    host.exec(["bundlegen-etcdctl", "put", "before", "the reboot"])
    stop_network_at_shutdown(host)
    credentials = keys_of(installed.hosts[0], tmp_path)
    with frozen_watch(session, endpoints[2], credentials), Writer(session, endpoints, credentials) as writer:
        shut_down(host)
        host.boot()
        host.exec([HEALTH, "--cluster", "--wait", "120"], timeout=180)
    assert not writer.report.has_stalled_watch, writer.report
    assert "the reboot" in host.exec(["bundlegen-etcdctl", "get", "before", "--consistency=s"]).stdout


def test_reboot_check_tells_an_edited_unit_from_another_unit_that_was_enabled(installed: Installed) -> None:
    """One host has reloaded systemd since its boot, and the other has not."""
    for host in installed.hosts[1:]:
        host.exec(["systemctl", "enable", "--no-reload", "ssh.service"])
        assert _list_reboot_failures(host, "--ignore", "lock") == []
    host.exec(["touch", "/usr/lib/systemd/system/containerd.service"])
    host.write("/run/systemd/system/kubelet.service.d/new.conf", "[Service]\nNice=1\n")
    assert _list_reboot_failures(host) == ["units", "units"]


def _list_reboot_failures(host: Host, *options: str) -> list[str]:
    report = json.loads(host.exec([HEALTH, "--before-reboot", "--no-hash", "--json", *options], check=False).stdout)
    return [check["name"] for check in report["checks"] if check["verdict"] == "failed"]


def _processes(host: Host) -> list[str]:
    """Return the PIDs, restart count and start time that reveal a restart of kubelet or etcd."""
    kubelet = host.exec(["systemctl", "show", "--property=MainPID,NRestarts", "kubelet"]).stdout.split()
    etcd = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
    assert len(etcd) == 1
    return [*kubelet, *etcd, host.exec(["ps", "-o", "lstart=", "-p", etcd[0]]).stdout.strip()]
