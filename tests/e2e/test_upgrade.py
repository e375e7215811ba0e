"""Minor and patch upgrades of etcd, one host at a time, under a write load."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.binaries import Binaries, of_version
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import difference
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.restore import copy_snapshot_to_hosts, read_all_keys, run_etcdctl
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, assert_clean, start_cluster

pytestmark = pytest.mark.long("tests/shell/test_upgrade.py covers upgrades with stubs")

# kubeadm 1.31 and later probe endpoints that etcd 3.4 does not have.
OLD_KUBERNETES, FIRST_MINOR_WITH_NEW_PROBES = "v1.22.4", 31
PREFLIGHT_FAILED = 11


@dataclass(frozen=True)
class Step:
    """An upgrade: the old and new etcd versions, their image tags, and the Debian suites that provide them."""

    old: str
    new: str
    tags: tuple[str, str]
    suites: tuple[str, str]


# A specification cannot request etcd 3.4, or a version before 3.5.24 with the newest kubeadm, so the old images are
# tagged with newer versions than they contain.
MINOR = Step("3.4.23", "3.5.16", ("3.5.6-0", "3.5.16-0"), (images.OLD_ETCD_SUITE, "trixie"))
PATCH = Step("3.5.16", "3.5.30", ("3.5.24-0", "3.5.30-0"), ("trixie", "sid"))


def _image(programs: Binaries, tag: str) -> str:
    return f"{programs.etcd_image.rpartition(':')[0]}:{tag}"


@pytest.fixture(scope="module", params=[MINOR, PATCH], ids=lambda step: f"{step.old}-{step.new}")
def step(request: pytest.FixtureRequest) -> Step:
    chosen: Step = request.param
    return chosen


@pytest.fixture(scope="module")
def programs(binaries: Binaries, step: Step) -> Binaries:
    """Return a kubelet and kubeadm that work with the old etcd version."""
    is_compatible = step is PATCH or int(binaries.version.split(".")[1]) < FIRST_MINOR_WITH_NEW_PROBES
    return binaries if is_compatible else of_version(OLD_KUBERNETES)


@pytest.fixture(scope="module")
def running(
    step: Step, programs: Binaries, session: Session, layers: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[RunningCluster]:
    archives = (
        images.etcd_archive(_image(programs, step.tags[0]), step.suites[0]),
        images.pause_archive(programs.pause_image),
    )
    booted: list[Host] = []

    def boot_hosts(cluster: BuiltCluster) -> list[Host]:
        specs = [HostSpec(host.name, (f"{host.address}/24",)) for host in cluster.hosts]
        booted.extend(session.boot(specs, (programs.layer(), layers[-1]), archives))
        return booted

    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    cluster = BuiltCluster.make(
        tmp_path_factory.mktemp("upgraded"), "upgraded", programs.version, pki=pki, etcd={"imageTag": step.tags[0]}
    )
    yield start_cluster(cluster, boot_hosts, session, tmp_path_factory.mktemp("client"))
    session.discard(booted)


def _versions(running: RunningCluster) -> list[str]:
    """Return the version that each member reports, in host order."""
    message = etcdctl(
        running.session,
        running.cluster,
        *("--endpoints", running.cluster.endpoints, "endpoint", "status", "--write-out=json"),
        keys_of=running.hosts["infra0"],
    )
    return [endpoint["Status"]["version"] for endpoint in json.loads(message)]


def _import_new_image(host: Host, programs: Binaries, step: Step) -> None:
    remote_path = host.put(images.etcd_archive(_image(programs, step.tags[1]), step.suites[1]), "/root/etcd.tar")
    host.exec(["ctr", "--namespace", "k8s.io", "images", "import", remote_path])


def test_etcd_that_can_corrupt_its_database_is_saved_before_a_defragmentation(running: RunningCluster) -> None:
    """This test is the first, because it needs the old version."""
    output = running.run_installed_script("infra0", "maintain").stdout
    assert output.index("-before-defragmentation.db") < output.index("defragmented the database")
    running.hosts["infra0"].exec(["sh", "-c", "rm /var/lib/bundlegen/*/snapshots/*-before-defragmentation.db"])


def test_rolling_upgrade_loses_no_writes(running: RunningCluster, programs: Binaries, step: Step) -> None:
    """A host without the new image refuses before it stops etcd, and one host is rolled back midway."""
    change = running.cluster.edit_and_build(etcd={"imageTag": step.tags[1]})
    assert change.change_name == "2-upgrade"
    leader = running.leader()
    first, second = sorted(set(running.hosts) - {leader})
    _import_new_image(running.hosts[first], programs, step)
    before, pids = running.snapshot(second, times=True), running.pids()[second]
    with running.background_writer() as writer:
        result = running.run(change, first)
        assert f"this member now runs etcd {step.new}" in result.stdout
        refused = running.run(change, second, expect=PREFLIGHT_FAILED)
        assert f"runtime does not have {_image(programs, step.tags[1])}, which the etcd Pod needs" in refused.stderr
        assert difference(before, running.snapshot(second, times=True)) == []
        assert running.pids()[second] == pids
        running.run(change, first, "rollback")
        assert _versions(running) == [step.old] * 3
        running.run(change, first)
        for name in (second, leader):
            _import_new_image(running.hosts[name], programs, step)
        preflight = running.run(change, leader, "preflight")
        assert (
            f"is the leader, and these members have not been upgraded yet: {second}"
            in preflight.stdout + preflight.stderr
        )
        running.run(change, second)
        result = running.run(change, leader)
        assert f"this member now runs etcd {step.new}" in result.stdout
    print(f"upgrade of three: {writer.report}")
    assert writer.report.harm() == "", writer.report
    assert _versions(running) == [step.new] * 3
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "60"])


def test_completed_upgrade_needs_a_restore_to_undo_unless_it_is_a_patch(running: RunningCluster, step: Step) -> None:
    """Depends on the previous test."""
    change = replace(running.cluster, change_name="2-upgrade")
    if step is PATCH:
        with running.background_writer() as writer:
            running.run(change, "infra1", "rollback")
            assert sorted(_versions(running)) == [step.old, step.new, step.new]
            running.run(change, "infra1")
        assert writer.report.lost == [], writer.report
        return
    before, pids = running.snapshot("infra1", times=True), running.pids()
    refused = run_bundle(running.hosts["infra1"], change.bundle("infra1"), "rollback", expect=PREFLIGHT_FAILED)
    message = f"the cluster version is already 3.5.0, so the previous etcd {step.old} would not start"
    assert message in refused.stderr
    assert difference(before, running.snapshot("infra1", times=True)) == []
    assert running.pids() == pids
    rerun = run_bundle(running.hosts["infra1"], change.bundle("infra1"))
    assert "Already installed; nothing changed." in rerun.stdout
    assert_hint_restores_the_previous_etcd(running, step, refused.stderr)


def assert_hint_restores_the_previous_etcd(running: RunningCluster, step: Step, hint: str) -> None:
    """Follow the steps that the refused rollback on infra1 has printed."""
    host = running.hosts["infra1"]
    [directory] = re.findall(r"/\S+/snapshots", hint)
    [command] = re.findall(r"run: bundlegen (restore .*)", hint)
    snapshot = running.cluster.directory / command.split()[-1]
    snapshot.write_bytes(max(host.path(directory).glob("*.db")).read_bytes())
    run_etcdctl(running, "put", "after-the-upgrade", "lost")

    running.cluster.edit(etcd={"imageTag": step.tags[0]})
    run_bundlegen(running.cluster.directory, *command.split())
    restore = replace(running.cluster, change_name="3-restore")
    copy_snapshot_to_hosts(running.hosts, snapshot)
    for arguments in (["stop"], []):
        for name in running.hosts:
            running.run(restore, name, *arguments)

    host.exec([HEALTH, "--cluster", "--wait", "60"])
    assert _versions(running) == [step.old] * 3
    keys = read_all_keys(running)
    assert keys
    assert "after-the-upgrade" not in keys
    run_etcdctl(running, "put", "after-the-restore", "kept")
    assert_clean(running.hosts.values())
