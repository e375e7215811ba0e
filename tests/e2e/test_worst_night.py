"""Disaster recovery after two of three machines are lost with their disks."""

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


def replace_machine(host: Host) -> None:
    """Replace a host with an empty machine that has the same name and address."""
    host.spec = replace(host.spec, machine="new")
    host.reset()


@pytest.mark.long("test_restore.py and tests/shell/test_recovery_hints.py cover the individual steps")
def test_steps_printed_by_the_survivor_recover_every_key(run_three: Callable[[str], RunningCluster]) -> None:
    running = run_three("night")
    for number in range(COUNT):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before = read_all_keys(running)
    assert len(before) == COUNT
    survivor, *lost = running.hosts.values()
    at_once([partial(replace_machine, host) for host in lost])
    # For the first few seconds, etcd waits for the other members and does not respond.
    wait_until(lambda: bool(STEP.search(survivor.exec([HEALTH], check=False).stdout)))
    health = survivor.exec([HEALTH], check=False)
    assert health.returncode == 14, health.stdout
    directory = running.cluster.directory
    for where, command in STEP.findall(health.stdout):
        if where == "On this host":
            survivor.exec(["sh", "-c", command])
            snapshot = Path(shutil.copy2(survivor.path(shlex.split(command)[-1]), directory))
        elif "workstation" in where:
            run_bundlegen(shlex.split(command)[1:], directory)
            for name, host in running.hosts.items():
                copy_bundle_to_host(host, running.cluster.with_change("2-restore").bundle(name))
                copy_bundle_to_host(host, snapshot)
        else:
            host = running.hosts[where.removeprefix("On ").partition(",")[0]]
            host.exec(["sh", "-c", f"cd {USB_DIR} && {command}"], timeout=400)
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert [read_all_keys(running, index) for index in range(3)] == [before] * 3
