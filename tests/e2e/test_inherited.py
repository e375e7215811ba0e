"""Changing a cluster whose hosts and PKI store were set up by the previous release."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import Tree, difference
from tests.e2e.rig.writer import Writer, keys_of
from tests.older import PREVIOUS_RELEASE, OldRelease
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.record_commands import read_record_commands, run_as_printed
from tests.support.e2e.running_cluster import install_all

HEALTH = "/usr/local/sbin/bundlegen-health"
FLAG = "--snapshot-count=20000"
KEY_COUNT = 20

pytestmark = pytest.mark.long(
    "tests/integration/test_legacy_store.py covers old stores, and tests/shell/test_run_failures.py old journals"
)


@dataclass(frozen=True)
class Inherited:
    """A cluster that an earlier release installed (``first``), and this version's first change to it."""

    first: BuiltCluster
    change: BuiltCluster
    hosts: dict[str, Host]
    session: Session
    credentials: Path

    def flags(self, name: str) -> list[str]:
        host = self.hosts[name]
        (etcd,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
        return host.exec(["cat", f"/proc/{etcd}/cmdline"]).stdout.split("\0")

    def keys(self) -> str:
        argv = (f"--endpoints={self.first.endpoints}", "get", "--prefix", "kept/")
        return etcdctl(self.session, self.first, *argv, keys_of=self.hosts["infra1"])

    def background_writer(self) -> Writer:
        return Writer(self.session, self.first.endpoints.split(","), self.credentials)

    def snapshot(self, name: str, *, times: bool) -> Tree:
        """Return a host's file tree without etcd's data, the member record, receipts, codes and the USB drive."""
        state = f"/var/lib/bundlegen/{self.first.name}"
        without = [USB_DIR, "/var/lib/etcd", f"{state}/receipts", f"{state}/member", f"{state}/unlock-codes"]
        return self.hosts[name].snapshot(without=without, times=times)


@pytest.fixture(scope="module")
def inherited(
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> Inherited:
    older = OldRelease(tmp_path_factory.mktemp("older"))
    # An exact rollback is possible only if the host keeps the CA key. test_new_defaults.py covers its removal.
    pki = {"encryptionAlgorithm": "ECDSA-P256", "caKeyHost": "infra0"}
    first = make_cluster("inherited", pki=pki, built_by=older.run)
    assert json.loads((first.change_dir / "change.json").read_text())["versions"]["bundlegen"] == PREVIOUS_RELEASE
    hosts = {host.name: host for host in boot(first)}
    install_all(first, hosts)
    for number in range(KEY_COUNT):
        argv = (f"--endpoints={first.endpoints}", "put", f"kept/{number:02}", f"value {number}")
        etcdctl(session, first, *argv, keys_of=hosts["infra0"])
    change = first.edit_and_build(etcd={"extraArgs": {"snapshot-count": "20000"}})
    assert change.change_name == "2-configure"
    return Inherited(first, change, hosts, session, keys_of(hosts["infra0"], tmp_path_factory.mktemp("client")))


def test_printed_rollback_restores_the_earlier_release(inherited: Inherited) -> None:
    """On the hosts that never ran the change, the rollback modifies nothing."""
    change = inherited.change
    before = {name: inherited.snapshot(name, times=name != "infra0") for name in inherited.hosts}
    run_bundle(inherited.hosts["infra0"], change.bundle("infra0"))
    assert FLAG in inherited.flags("infra0")
    for name in ("infra1", "infra2"):
        inherited.hosts[name].put(change.bundle(name), f"{USB_DIR}/")
    for command in read_record_commands(change):
        if command.text.endswith("-- rollback"):
            if command.host != "infra0":
                expected = "…\nNothing to roll back: this bundle has made no changes on this host.\n…"
                command = replace(command, expected_output=expected)
            run_as_printed(command, change.change_dir, inherited.hosts)
    for name, tree in before.items():
        assert difference(tree, inherited.snapshot(name, times=name != "infra0")) == []
        assert FLAG not in inherited.flags(name)
    for name, host in inherited.hosts.items():
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        # The earlier release's bundle still recognizes its own installation.
        rerun = run_bundle(host, inherited.first.bundle(name))
        assert "Already installed; nothing changed." in rerun.stdout
    assert inherited.keys().count("value ") == KEY_COUNT


def test_configure_succeeds_without_lost_writes(inherited: Inherited) -> None:
    keys = inherited.keys()
    with inherited.background_writer() as writer:
        for name in ("infra2", "infra0", "infra1"):
            run_bundle(inherited.hosts[name], inherited.change.bundle(name))
    assert writer.report.harm() == "", writer.report
    assert keys.count("value ") == KEY_COUNT
    assert inherited.keys() == keys
    for name, host in inherited.hosts.items():
        assert FLAG in inherited.flags(name)
        host.exec([HEALTH, "--cluster"])
        before = inherited.snapshot(name, times=True)
        rerun = run_bundle(host, inherited.change.bundle(name))
        assert "Already installed; nothing changed." in rerun.stdout
        assert difference(before, inherited.snapshot(name, times=True)) == []


def test_reconcile_imports_receipts_of_both_versions(inherited: Inherited, tmp_path: Path) -> None:
    for name, host in inherited.hosts.items():
        for path in host.path(f"/var/lib/bundlegen/{inherited.first.name}/receipts").glob("*.json"):
            change = tmp_path / json.loads(path.read_text())["change"]
            change.mkdir(exist_ok=True)
            (change / f"{name}-{path.name}").write_bytes(path.read_bytes())
    for cluster in (inherited.first, inherited.change):
        receipts = tmp_path / cluster.change_name
        result = run_bundlegen(cluster.directory, "reconcile", str(cluster.change_dir), str(receipts), "--pki", "pki")
        assert f"3 of 3 hosts have run change {cluster.change_name} of inherited." in result.stdout
