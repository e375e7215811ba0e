"""Seeded sequences of restores: members with the same cluster ID always start with the same data and revision.

The real workstation builds, amends, replaces and withdraws the changes, and the real installer runs and rolls back
their bundles. The hosts cannot see each other, so no check of a running peer can hide a fault.
"""

import contextlib
import random

import pytest

from tests.support.builds import read_host_bundle
from tests.support.cli import run_bundlegen
from tests.support.etcd_database import SNAPSHOT_REVISION, make_snapshot
from tests.support.shell.payload import Payload
from tests.support.shell.restore import MEMBER_DIR, put_snapshot
from tests.support.shell.sandbox import Sandbox

MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}
SNAPSHOTS = {"final.db": make_snapshot("3.5.0"), "rehearsal.db": make_snapshot("3.4.0")}
SPEC = """
name: test
kubernetesVersion: v1.31.4
pki: {encryptionAlgorithm: ECDSA-P256}
hosts: [{name: infra0, address: 10.0.0.6}, {name: infra1, address: 10.0.0.7}]
"""
# The settings of a built bundle that a sandbox can take over: all that place it in the history, or name its data.
KEYS = (
    *("OPERATION", "CHANGE", "CHANGE_NUMBER", "CHANGE_ID", "KNOWN_CHANGE_IDS", "WITHDRAWN_CHANGE_IDS", "AFTER_CHANGE"),
    *("MEMBERS_BEFORE", "MOVES_IN", "SNAPSHOT_SHA256", "RESTORE_REVISION"),
)


class Workstation:
    """A store, and every bundle that was ever built from it."""

    def __init__(self, directory, rng):
        self.directory, self.rng = directory, rng
        self.active, self.bundles = [], []
        (directory / "cluster.yaml").write_text(SPEC)
        for name, content in SNAPSHOTS.items():
            (directory / name).write_bytes(content)

    def act(self):
        action = self.rng.choice(["amend", "amend", "replace", "withdraw", "build"]) if self.active else "build"
        if action == "withdraw":
            self._run("withdraw", "--change", self.active.pop())
            return
        if action == "replace":
            self._run("restore", "--replace", *(["--snapshot", "final.db"] if self.active[1:] else []))
        elif action == "amend":
            self._run("restore", "--amend", self.active.pop())
        else:
            self._run("restore", *(["--new", "--snapshot", "final.db"] if self.active else []))
        change = max((self.directory / "out/test").glob("*-restore"), key=lambda path: int(path.name.split("-")[0]))
        if change.name not in self.active:
            self.active.append(change.name)
        self.bundles.append({host: read_host_bundle(change, host).conf for host in MEMBERS})

    def _run(self, command, *options):
        run_bundlegen(self.directory, command, "cluster.yaml", *options)


def make_payload(host, conf):
    # A member that comes first in its list does not wait for the other to start.
    members = {host: MEMBERS[host]} | MEMBERS
    return Payload(host, members, token=conf["INITIAL_CLUSTER_TOKEN"], conf={key: conf[key] for key in KEYS})


def read_start(host):
    """Return the cluster ID of a host's data, and the database and revision with which it was restored."""
    member = host.path(MEMBER_DIR)
    revision = SNAPSHOT_REVISION + int((member / "bump").read_text())
    return (member / "cluster").read_text(), (member / "snap/db").read_bytes(), revision


def run_restore_bundle(host, conf, snapshot):
    """Run a bundle as its change record says, and return whether it has succeeded instead of refusing."""
    payload = make_payload(host.name, conf)
    if conf["MOVES_IN"] == "no":
        host.install(payload, "stop")
    result = host.install(payload, "--snapshot", put_snapshot(host, snapshot))
    assert result.returncode in (0, 11), result.stdout + result.stderr
    return result.returncode == 0


LONG_RUNS = [pytest.param(seed, 8, marks=pytest.mark.long("the first seed runs every day")) for seed in range(4)]


@pytest.mark.parametrize(("seed", "rounds"), [(28, 3), *LONG_RUNS])
def test_members_with_the_same_cluster_id_start_with_the_same_data(tmp_path, seed, rounds):
    rng = random.Random(seed)
    workstation, starts = Workstation(tmp_path, rng), {}
    with contextlib.ExitStack() as stack:
        hosts = [stack.enter_context(Sandbox(tmp_path / name, name, address)) for name, address in MEMBERS.items()]
        for _ in range(rounds):
            workstation.act()
            for host in (host for host in hosts if rng.random() < 0.7):
                conf = rng.choice([*workstation.bundles[-1:] * 4, *workstation.bundles])[host.name]
                snapshot = SNAPSHOTS["final.db" if rng.random() < 0.8 else "rehearsal.db"]
                wants_rollback = rng.random() < 0.4
                if run_restore_bundle(host, conf, snapshot):
                    cluster_id, *start = read_start(host)
                    assert starts.setdefault(cluster_id, start) == start
                    expected_snapshot = SNAPSHOTS["final.db"] if conf["SNAPSHOT_SHA256"] else snapshot
                    assert start == [expected_snapshot[:-32], int(conf["RESTORE_REVISION"])]
                if wants_rollback and host.path("/var/lib/bundlegen/test/bundle").exists():
                    assert host.run("/var/lib/bundlegen/test/bundle", "rollback", "--yes").returncode == 0
    assert starts
