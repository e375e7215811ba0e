"""Snapshot transfer and etcd queries for restore tests."""

from __future__ import annotations

import json
from pathlib import Path

from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import STICK, etcdctl
from tests.support.e2e.running_cluster import Running

PREFLIGHT_FAILED = 11
SNAPSHOT = f"{STICK}/snap.db"


def ask(running: Running, *words: str, index: int = 0) -> str:
    host = list(running.hosts.values())[index]
    return etcdctl(
        running.session, running.cluster, *("--endpoints", running.cluster.endpoint(index), *words), keys_of=host
    )


def keys(running: Running, index: int = 0) -> dict[str, str]:
    lines = ask(running, "get", "", "--prefix", index=index).splitlines()
    return dict(zip(lines[::2], lines[1::2], strict=True))


def members(running: Running) -> dict[str, int]:
    told = json.loads(ask(running, "member", "list", "--write-out=json"))
    return {each["name"]: each["ID"] for each in told["members"]}


def revision(running: Running) -> int:
    found: int = json.loads(ask(running, "get", "x", "--write-out=json"))["header"]["revision"]
    return found


def snapshot(running: Running, folder: Path, name: str = "infra1") -> Path:
    """Taken on a host, and carried away."""
    running.installed(name, "snapshot", "--output", "/root/s.db")
    taken, file = running.hosts[name].path("/root/s.db"), folder / "snap.db"
    file.write_bytes(taken.read_bytes())
    taken.unlink()
    return file


def carry(hosts: dict[str, Host], file: Path) -> None:
    for host in hosts.values():
        host.exec(["mkdir", "-p", STICK])
        host.put(file, SNAPSHOT)
