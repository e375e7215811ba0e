"""Repeating a restore after its rollback, when some hosts no longer have the restored data."""

from __future__ import annotations

import json
import re
import shlex
from functools import partial

import pytest

from tests.e2e.rig.session import at_once
from tests.support.builds import run_cli_in_process
from tests.support.cli import run_bundlegen
from tests.support.e2e.cancellation import collect_receipts
from tests.support.e2e.clusters import copy_bundle_to_host
from tests.support.e2e.restore import (
    PREFLIGHT_FAILED,
    copy_snapshot_to_hosts,
    read_all_keys,
    run_etcdctl,
    take_snapshot,
)
from tests.support.e2e.running_cluster import HEALTH, assert_clean, install_all, wait_until
from tests.support.operator import Operator

pytestmark = pytest.mark.long("shell/test_restore_interleavings.py and shell/test_divergence.py cover the decisions")

FAILED, UNHEALTHY = 13, 14
DELETE_RESTORED_DATA = "rm -r /var/lib/etcd/member.bundlegen-*"


def run_everywhere(running, change, *arguments, names=None):
    return at_once([partial(running.run, change, name, *arguments) for name in names or running.hosts])


def restore_write_and_roll_back(running, snapshot, write_count=1):
    """Return the restore, whose data with the writes is left only on infra2."""
    change = running.cluster.restore(snapshot)
    copy_snapshot_to_hosts(running.hosts, snapshot)
    run_everywhere(running, change, "stop")
    install_all(change, running.hosts)
    for _ in range(write_count):
        run_etcdctl(running, "put", "first-life", "x")
    run_everywhere(running, change, "rollback", "--yes", "--write-back")
    for name in ("infra0", "infra1"):
        running.hosts[name].exec(["bash", "-c", DELETE_RESTORED_DATA])
    return change


def test_restore_whose_data_was_deleted_is_refused_before_the_downtime_and_a_new_build_works(run_three, tmp_path):
    running = run_three("repeated")
    snapshot = take_snapshot(running, tmp_path)
    change = restore_write_and_roll_back(running, snapshot)
    pids = running.pids()
    for verb in ("prepare", "stop", "install"):
        refused = running.run(change, "infra0", verb, expect=PREFLIGHT_FAILED)
    assert running.pids() == pids
    run_cli_in_process(change.directory, "reconcile", "cluster.yaml", collect_receipts(change, running.hosts))
    withdrawal = run_bundlegen(change.directory, *shlex.split(re.search(r"bundlegen (withdraw .*)", refused.stderr)[1]))
    assert "bundlegen restore cluster.yaml --snapshot FILE" in withdrawal.stdout
    change = change.restore(snapshot)
    run_everywhere(running, change, "stop")
    install_all(change, running.hosts)
    assert [read_all_keys(running, index) for index in range(3)] == [{}] * 3
    assert_clean(running.hosts.values())


@pytest.mark.parametrize("write_count", [1, 3, 40], ids=["etcd notices", "etcd does not notice", "etcd never serves"])
def test_member_with_another_history_is_stopped_and_diagnose_leads_back(run_three, tmp_path, write_count):
    running = run_three("split")
    change = restore_write_and_roll_back(running, take_snapshot(running, tmp_path), write_count)
    late = running.hosts["infra2"]
    # Reinstalled hosts remember nothing, and a slow run passes its preflight before they start.
    for name in ("infra0", "infra1"):
        running.hosts[name].exec(["bash", "-c", "rm /var/lib/bundlegen/split/started-*"])
    run_everywhere(running, change, "stop")
    script = f"""setsid sh {copy_bundle_to_host(late, change.bundle("infra2"))} -- --wait 90 > run.log 2>&1 & run=$!
        until grep -qs ^Installing run.log; do sleep 0.02; done
        kill -STOP -$run; touch paused; until [ -e resume ]; do sleep 0.2; done; kill -CONT -$run; wait $run"""
    with late.start(["bash", "-c", f"cd /root; {script}"]) as late_run:
        wait_until(late.path("/root/paused").exists)
        run_everywhere(running, change, names=["infra0", "infra1"])
        run_etcdctl(running, "put", "second-life", "x")
        late.write("/root/resume", "")
    print(late.read("/root/run.log"))
    # A member whose Raft log is ahead of the leader's may never serve, so that the bundle cannot compare its data.
    is_uncompared = "may differ from the others', so it is stopped" in late.read("/root/run.log")
    assert late_run.returncode == (FAILED if is_uncompared else UNHEALTHY)
    assert late.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1
    assert late.exec(["grep", "-rqa", "first-life", "/var/lib/etcd/member"]).returncode == 0
    late.power_off()
    late.boot()
    assert late.exec([HEALTH, "--wait", "20"], check=False).returncode == UNHEALTHY
    assert late.exec(["pgrep", "-x", "etcd"], check=False).returncode == 1

    operator = Operator(change.directory, running.hosts.values(), change.name)
    undecided = operator.diagnose()
    assert undecided["outcome"] == "needs-input", undecided
    # The question depends on which side has the longer log.
    option = re.search(r"run diagnose again with (--accept-loss|--lost infra2)", json.dumps(undecided))[1]
    for step in operator.diagnose(*option.split())["steps"]:
        print(step["address"], step["command"])
        if step["address"] == "10.0.0.8":
            for file in step["copy"]:
                late.put(change.directory / file)
            late.exec(["bash", "-c", step["command"]], timeout=400, cwd="/root")
        elif step["command"].startswith(("bundlegen report", "bundlegen replace")):
            operator.type(step["command"])
    late.exec([HEALTH, "--cluster", "--wait", "60"])
    keys = [read_all_keys(running, index) for index in range(3)]
    assert keys == [keys[0]] * 3
    # A leader replicates the end of its own Raft log.
    if "transferred leadership" in late.read("/root/run.log"):
        keys[0].pop("first-life", None)
    assert keys[0] == {"second-life": "x"}
    assert_clean(running.hosts.values())
