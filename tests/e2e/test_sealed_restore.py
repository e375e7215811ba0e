"""A restore and a restore test on real hosts, whose drive has only the sealed snapshot."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from bundlegen import layout
from bundlegen.bundle.metadata import TestedKeys as ExpectedKeys
from tests.e2e.rig.host import Host
from tests.support import fault_injection
from tests.support.builds import run_cli_in_process
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, ClusterHost, copy_bundle_to_host, run_bundle
from tests.support.e2e.running_cluster import assert_clean

pytestmark = pytest.mark.long("shell/test_sealed_snapshot.py and shell/test_restore_tables.py cover each side")

SPARE = ClusterHost("spare", "10.0.0.50")
LEASE_SECONDS = 15


class Site(NamedTuple):
    """A cluster with one member, a snapshot with two keys of which one has a lease, and a spare machine."""

    cluster: BuiltCluster
    member: Host
    spare: Host


def etcdctl(host: Host, *arguments: str) -> str:
    return host.exec([layout.ETCDCTL_COMMAND, *arguments]).stdout


def generate(site: Site, *arguments: str) -> Any:
    result = run_cli_in_process(site.cluster.directory, arguments[0], "cluster.yaml", *arguments[1:], "--json")
    return json.loads(result.stdout)


def deliver(site: Site, host: Host, *options: str) -> Path:
    """Build a restore, put its sealed snapshot on the host's drive, and return the host's bundle."""
    directory: Path = site.cluster.directory / generate(site, "restore", "--snapshot", "night.db", *options)["folder"]
    host.exec(["mkdir", "-p", USB_DIR])
    host.put(directory / layout.SEALED_SNAPSHOT_FILE, f"{USB_DIR}/{layout.SEALED_SNAPSHOT_FILE}")
    return directory / layout.bundle_name(host.name)


def import_receipts(site: Site) -> Any:
    """Import the spare machine's receipts, and return what ``status`` then shows."""
    shutil.copytree(site.spare.path(f"{USB_DIR}/receipts"), site.cluster.directory / "drive", dirs_exist_ok=True)
    generate(site, "reconcile", "drive")
    return generate(site, "status")["clusters"][0]["lastProvenRestore"]


@pytest.fixture(scope="module")
def site(make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]]) -> Site:
    cluster = make_cluster("shop", addresses=["10.0.0.6"], pki={"encryptionAlgorithm": "ECDSA-P256"})
    member, spare = boot(replace(cluster, hosts=(*cluster.hosts, SPARE)))
    run_bundle(member, cluster.bundle(0))
    etcdctl(member, "put", "lasting", "yes")
    lease = etcdctl(member, "lease", "grant", str(LEASE_SECONDS)).split()[1]
    etcdctl(member, "put", "leased", "yes", "--lease", lease)
    member.exec([layout.SNAPSHOT_COMMAND, "--output", "/root/night.db"])
    shutil.move(member.path("/root/night.db"), cluster.directory)
    return Site(cluster, member, spare)


def test_member_unseals_the_snapshot_before_the_downtime_with_the_code_that_it_remembers(site: Site) -> None:
    etcdctl(site.member, "del", "lasting")
    bundle = deliver(site, site.member)
    assert "Unsealing" in run_bundle(site.member, bundle, "prepare", stdin="").stdout
    run_bundle(site.member, bundle, "stop", stdin="")
    assert "Unsealing" not in run_bundle(site.member, bundle, stdin="").stdout
    assert etcdctl(site.member, "get", "lasting").split() == ["lasting", "yes"]
    assert not list(site.member.path(layout.state_dir("shop")).glob("unsealed*"))
    assert_clean([site.member])


def test_restore_test_fails_if_etcd_lacks_a_key(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "bundlegen.change.restore_test.TestedKeys", lambda keys, revision: ExpectedKeys(keys + 1, revision)
    )
    bundle = deliver(site, site.spare, "--test-on", SPARE.address)
    assert "has 2 keys, but the snapshot has 3" in run_bundle(site.spare, bundle, "--write-back", expect=13).stderr
    assert import_receipts(site) is None


def test_restore_test_passes_although_a_lease_has_expired(site: Site) -> None:
    def wait_for_expiry(host: Host) -> None:
        while etcdctl(host, "get", "leased"):
            time.sleep(1)

    site.spare.reset()
    bundle = deliver(site, site.spare, "--test-on", SPARE.address)
    code = site.cluster.directory / "pki/shop-restore-test/unlock/spare"
    argv = ["sh", copy_bundle_to_host(site.spare, bundle), "--", "--write-back", "--unlock-file", site.spare.put(code)]
    result = fault_injection.run_with_fault(site.spare, argv, "--keys-only", wait_for_expiry)
    assert (result.fault_injected, result.returncode, "all 2 keys" in result.output) == (True, 0, True), result.output
    assert "bundlegen-" not in site.spare.exec(["systemctl", "list-timers"]).stdout
    run_bundle(site.spare, bundle, "uninstall", "--yes", "--write-back")
    assert import_receipts(site)["keyCount"] == 2
