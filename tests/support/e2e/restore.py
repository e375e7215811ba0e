"""Snapshot transfer and etcd queries for restore tests."""

from __future__ import annotations

import json
from pathlib import Path

from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import USB_DIR, etcdctl
from tests.support.e2e.running_cluster import RunningCluster

PREFLIGHT_FAILED = 11
SNAPSHOT = f"{USB_DIR}/snap.db"


def run_etcdctl(running: RunningCluster, *args: str, index: int = 0) -> str:
    host = list(running.hosts.values())[index]
    return etcdctl(
        running.session, running.cluster, *("--endpoints", running.cluster.endpoint(index), *args), keys_of=host
    )


def read_all_keys(running: RunningCluster, index: int = 0) -> dict[str, str]:
    lines = run_etcdctl(running, "get", "", "--prefix", index=index).splitlines()
    return dict(zip(lines[::2], lines[1::2], strict=True))


def read_member_ids(running: RunningCluster) -> dict[str, int]:
    response = json.loads(run_etcdctl(running, "member", "list", "--write-out=json"))
    return {member["name"]: member["ID"] for member in response["members"]}


def read_revision(running: RunningCluster) -> int:
    revision: int = json.loads(run_etcdctl(running, "get", "x", "--write-out=json"))["header"]["revision"]
    return revision


def take_snapshot(running: RunningCluster, directory: Path, name: str = "infra1") -> Path:
    """Take a snapshot on a host and move it to ``directory`` on this machine."""
    running.run_installed_script(name, "snapshot", "--output", "/root/s.db")
    remote_file, file = running.hosts[name].path("/root/s.db"), directory / "snap.db"
    file.write_bytes(remote_file.read_bytes())
    remote_file.unlink()
    return file


def copy_snapshot_to_hosts(hosts: dict[str, Host], file: Path) -> None:
    for host in hosts.values():
        host.exec(["mkdir", "-p", USB_DIR])
        host.put(file, SNAPSHOT)
