"""Two of three machines are lost with their disks. Whoever types what the survivor says has every key back."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import at_once
from tests.support.e2e.clusters import USB_DIR, copy_bundle_to_host, run_bundlegen
from tests.support.e2e.restore import read_all_keys, run_etcdctl
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, wait_until

STEP = re.compile(r"^ *\d\. ([^:]+): (.+)$", re.MULTILINE)
COUNT = 30


def lose(host: Host) -> None:
    """Another machine comes in its place, with the same name and address, and empty disks."""
    host.spec = replace(host.spec, machine="new")
    host.reset()


@pytest.mark.long("test_restore.py restores; tests/shell/test_recovery_hints.py takes the first step")
def test_the_way_out_as_it_is_printed(run_three: Callable[[str], RunningCluster]) -> None:
    running = run_three("night")
    for number in range(COUNT):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before = read_all_keys(running)
    assert len(before) == COUNT
    survivor, *lost = running.hosts.values()
    at_once([partial(lose, host) for host in lost])
    # in the first seconds etcd still waits for the others, and answers nobody
    wait_until(lambda: bool(STEP.search(survivor.exec([HEALTH], check=False).stdout)))
    told = survivor.exec([HEALTH], check=False)
    assert told.returncode == 14, told.stdout
    folder = running.cluster.folder
    for where, command in STEP.findall(told.stdout):
        if where == "On this host":
            survivor.exec(["sh", "-c", command])
            snapshot = Path(shutil.copy2(survivor.path(shlex.split(command)[-1]), folder))
        elif "workstation" in where:
            run_bundlegen(shlex.split(command)[1:], folder)
            for name, host in running.hosts.items():
                copy_bundle_to_host(host, running.cluster.with_change("2-restore").bundle(name))
                copy_bundle_to_host(host, snapshot)
        else:
            host = running.hosts[where.removeprefix("On ").partition(",")[0]]
            host.exec(["sh", "-c", f"cd {USB_DIR} && {command}"], timeout=400)
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert [read_all_keys(running, index) for index in range(3)] == [before] * 3
