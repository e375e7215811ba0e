"""A restore and a restore test on real hosts, whose drive has only the sealed snapshot."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.bundle.metadata import TestedKeys as ExpectedKeys
from tests.e2e.rig.host import Host
from tests.support import fault_injection
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, ClusterHost, copy_bundle_to_host, run_bundle
from tests.support.e2e.running_cluster import assert_clean
from tests.support.operator import INCOMPLETE, Operator

pytestmark = pytest.mark.long("shell/test_sealed_snapshot.py and shell/test_restore_tables.py cover each side")

SPARE = ClusterHost("spare", "10.0.0.50")
LEASE_SECONDS = 15


def etcdctl(host: Host, *arguments: str) -> str:
    return host.exec([layout.ETCDCTL_COMMAND, *arguments]).stdout


def deliver(operator: Operator, host: Host, *options: str) -> Path:
    """Build a restore, put its sealed snapshot on the host's drive, and return the host's bundle."""
    output = json.loads(operator.run("restore", "--snapshot", "night.db", *options, "--json").stdout)
    directory = operator.directory / output["folder"]
    host.put(directory / layout.SEALED_SNAPSHOT_FILE, f"{USB_DIR}/")
    return directory / layout.bundle_name(host.name)


def reconcile_restore_test(operator: Operator, spare: Host, expect: int = 0) -> Any:
    """Import the spare machine's receipts, and return what ``status`` then shows."""
    shutil.copytree(spare.path(f"{USB_DIR}/receipts"), operator.directory / "drive", dirs_exist_ok=True)
    operator.run("reconcile", "drive", expect=expect)
    return json.loads(operator.run("status", "--json").stdout)["clusters"][0]["lastProvenRestore"]


@pytest.fixture(scope="module")
def operator(make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]]) -> Operator:
    """The operator of one member and a spare machine, with a snapshot of two keys, of which one has a lease."""
    cluster = make_cluster("shop", addresses=["10.0.0.6"], pki={"encryptionAlgorithm": "ECDSA-P256"})
    member, spare = boot(replace(cluster, hosts=(*cluster.hosts, SPARE)))
    run_bundle(member, cluster.bundle(0))
    etcdctl(member, "put", "lasting", "yes")
    lease = etcdctl(member, "lease", "grant", str(LEASE_SECONDS)).split()[1]
    etcdctl(member, "put", "leased", "yes", "--lease", lease)
    member.exec([layout.SNAPSHOT_COMMAND, "--output", "/root/night.db"])
    shutil.move(member.path("/root/night.db"), cluster.directory)
    return Operator(cluster.directory, [member, spare], cluster.name)


def test_member_unseals_the_snapshot_before_the_downtime_with_the_code_that_it_remembers(operator: Operator) -> None:
    member = operator.machines["infra0"]
    etcdctl(member, "del", "lasting")
    bundle = deliver(operator, member)
    assert "Unsealing" in run_bundle(member, bundle, "prepare", stdin="").stdout
    run_bundle(member, bundle, "stop", stdin="")
    assert "Unsealing" not in run_bundle(member, bundle, stdin="").stdout
    assert etcdctl(member, "get", "lasting").split() == ["lasting", "yes"]
    assert not list(member.path(layout.state_dir("shop")).glob("unsealed*"))
    assert_clean([member])


def test_restore_test_fails_if_etcd_lacks_a_key(operator: Operator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "bundlegen.change.restore_test.TestedKeys", lambda keys, revision: ExpectedKeys(keys + 1, revision)
    )
    spare = operator.machines[SPARE.name]
    bundle = deliver(operator, spare, "--test-on", SPARE.address)
    assert "has 2 keys, but the snapshot has 3" in run_bundle(spare, bundle, "--write-back", expect=13).stderr
    assert reconcile_restore_test(operator, spare, INCOMPLETE) is None


def test_restore_test_passes_although_a_lease_has_expired(operator: Operator) -> None:
    def wait_for_expiry(host: Host) -> None:
        while etcdctl(host, "get", "leased"):
            time.sleep(1)

    spare = operator.machines[SPARE.name]
    spare.reset()
    bundle = deliver(operator, spare, "--test-on", SPARE.address)
    code = operator.directory / "pki/shop-restore-test/unlock/spare"
    argv = ["sh", copy_bundle_to_host(spare, bundle), "--", "--write-back", "--unlock-file", spare.put(code)]
    result = fault_injection.run_with_fault(spare, argv, "--keys-only", wait_for_expiry)
    assert (result.fault_injected, result.returncode, "all 2 keys" in result.output) == (True, 0, True), result.output
    assert "bundlegen-" not in spare.exec(["systemctl", "list-timers"]).stdout
    run_bundle(spare, bundle, "uninstall", "--yes", "--write-back")
    assert reconcile_restore_test(operator, spare)["keyCount"] == 2
