"""The measurement of a new member's data disk."""

import json
import re

import pytest

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell.change_payloads import add_payload, replace_payload, restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import Payload
from tests.support.shell.restore import put_snapshot

SLOW_DD = """#!/bin/bash
[[ $* == *oflag=dsync* ]] || exec /usr/bin/dd "$@"
readlink /dev/fd/3 >> /var/stub/measured
printf '%9200s' '' > /dev/fd/3
exec /usr/bin/sleep 60
"""


@pytest.fixture
def slow(host):
    """Return a host whose disk completes four writes before the time is up."""
    host.write("/usr/local/sbin/dd", SLOW_DD).chmod(0o755)
    return host


def test_slow_disk_causes_a_warning_only_before_the_first_start(slow):
    output = slow.expect_exit(0, Payload())
    assert int(re.search(r"warning: disk-sync: .* takes (\d+)\.\d ms \(the average of 4,", output)[1]) >= 247
    slow.expect_exit(0, Payload(), "preflight")
    assert slow.read_stub("measured").count("(deleted)") == 1


@pytest.mark.parametrize("make_payload", [add_payload, replace_payload])
def test_directory_of_the_wal_is_measured_and_stays_as_it_was(host, make_payload):
    host.path("/var/lib/etcd/wal").mkdir(parents=True)
    before = host.tree(times=True)
    result = host.install(make_payload(conf={"WAL_DIR": "/var/lib/etcd/wal"}), "preflight", "--json")
    (check,) = (check for check in json.loads(result.stdout)["checks"] if check["name"] == "disk-sync")
    assert re.search(r"in /var/lib/etcd/wal/ takes [\d.]+ ms", check["text"])
    assert host.tree(times=True) == before


def test_restore_measures_only_while_a_move_in_is_prepared(slow):
    move_in = restore_payload(VALID_SNAPSHOT, "1-restore", before={})
    snapshot = ("--snapshot", put_snapshot(slow))
    assert "disk-sync" in slow.install(restore_payload(VALID_SNAPSHOT), "preflight", *snapshot).stdout
    assert slow.read_stub("measured") == ""
    assert "disk-sync" in slow.expect_exit(0, move_in, "prepare", *snapshot)
    slow.expect_exit(0, move_in, *snapshot)
    assert slow.read_stub("measured").count("\n") == 1


@pytest.mark.parametrize(
    ("trial", "verdict", "text"),
    [
        ("echo 230000 0.08 0.57", "ok", "4.9 ms"),
        ("echo 230000 7.00 7.50", "warning", "5.0 ms"),
        ("echo 0 7.00 8.00", "warning", "no synchronous write"),
        ("sleep 10", "warning", "had not ended"),
        ("false", "unknown", "cannot write"),
    ],
)
def test_verdict_follows_from_the_trial(trial, verdict, text):
    script = (
        f'time_synchronous_writes() {{ {trial}; }}; measure_disk_sync /; printf "%s\\n" "${{DISK_SYNC_VERDICT[@]}}"'
    )
    actual_verdict, message = run_with_functions(build_install_script(), script)
    assert (actual_verdict, text in message) == (verdict, True), message
