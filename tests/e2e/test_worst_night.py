"""Disaster recovery after two of three machines are lost with their disks."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import at_once
from tests.support.builds import run_cli_in_process
from tests.support.e2e.restore import read_all_keys, run_etcdctl
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, wait_until

COUNT = 30


def replace_machine(host: Host) -> None:
    """Replace a host with an empty machine that has the same name and address."""
    host.spec = replace(host.spec, machine="new")
    host.reset()


@pytest.mark.long("test_diagnose.py loses a majority on a site with all features")
def test_report_of_the_survivor_leads_to_every_key(run_three: Callable[[str], RunningCluster]) -> None:
    running = run_three("night")
    for number in range(COUNT):
        run_etcdctl(running, "put", f"key{number:02}", f"value {number}")
    before = read_all_keys(running)
    assert len(before) == COUNT
    survivor, *lost = running.hosts.values()
    at_once([partial(replace_machine, host) for host in lost])
    # For the first few seconds, etcd waits for the other members and does not respond.
    wait_until(lambda: "bundlegen diagnose" in survivor.exec([HEALTH], check=False).stdout)
    survivor.exec([HEALTH, "--report", "/root/night.txt"], check=False)
    directory = running.cluster.directory
    shutil.copy(survivor.path("/root/night.txt"), directory)
    arguments = [word for host in lost for word in ("--lost", host.name)]
    diagnosis = json.loads(
        run_cli_in_process(directory, "diagnose", "cluster.yaml", "night.txt", *arguments, "--json").stdout
    )
    for step in diagnosis["steps"]:
        if step["place"] == "workstation" and step["command"].startswith("bundlegen "):
            result = run_cli_in_process(directory, *shlex.split(step["command"])[1:])
            assert result.returncode in step["exitCodes"], result.stderr
        elif step["place"] == "workstation":
            subprocess.run(["env", f"HOME={directory}", "sh", "-c", step["command"]], cwd=directory, check=True)
        elif step["place"] == "host" and step["command"] is not None:
            host = running.hosts[step["host"]]
            for file in step["copy"]:
                host.put(directory / file)
            host.exec(["sh", "-c", step["command"]], cwd="/root", timeout=400)
            for file in step["fetch"]:
                shutil.copy(host.path(file["source"]), directory / file["destination"])
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert [read_all_keys(running, index) for index in range(3)] == [before] * 3
