"""etcd 3.4 becomes 3.5, and 3.5.16 the newest in Debian, host by host, while a client writes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.e2e.rig import images
from tests.e2e.rig.binaries import Binaries, of_version
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import difference
from tests.support.e2e.clusters import BuiltCluster, etcdctl, run_bundle
from tests.support.e2e.running_cluster import HEALTH, RunningCluster, start_cluster

pytestmark = pytest.mark.long("tests/shell/test_upgrade.py")

# kubeadm 1.31 and later probe what etcd 3.4 has not.
OLDER, PROBES = "v1.22.4", 31
PREFLIGHT_FAILED = 11


@dataclass(frozen=True)
class Step:
    """From one etcd to another: their versions, the tags of their images, and the suites that they come from."""

    old: str
    new: str
    tags: tuple[str, str]
    suites: tuple[str, str]


# A specification may not ask for etcd 3.4, nor with the newest kubeadm for one before 3.5.24. So the old ones' images
# are called otherwise.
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
    """The kubelet and kubeadm of these hosts."""
    fits = step is PATCH or int(binaries.version.split(".")[1]) < PROBES
    return binaries if fits else of_version(OLDER)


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
    """What each member says that it runs, in the order of the hosts."""
    told = etcdctl(
        running.session,
        running.cluster,
        *("--endpoints", running.cluster.endpoints, "endpoint", "status", "--write-out=json"),
        keys_of=running.hosts["infra0"],
    )
    return [each["Status"]["version"] for each in json.loads(told)]


def _give(host: Host, programs: Binaries, step: Step) -> None:
    inside = host.put(images.etcd_archive(_image(programs, step.tags[1]), step.suites[1]), "/root/etcd.tar")
    host.exec(["ctr", "--namespace", "k8s.io", "images", "import", inside])


def test_host_by_host(running: RunningCluster, programs: Binaries, step: Step) -> None:
    """The leader last. A host without the image is found before anything stops; one goes back half-way."""
    change = running.cluster.edit_and_build(etcd={"imageTag": step.tags[1]})
    assert change.change_name == "2-upgrade"
    leader = running.leader()
    first, second = sorted(set(running.hosts) - {leader})
    _give(running.hosts[first], programs, step)
    before, pids = running.snapshot(second, times=True), running.pids()[second]
    with running.background_writer() as writer:
        done = running.run(change, first)
        assert f"this member now runs etcd {step.new}" in done.stdout
        refused = running.run(change, second, expect=PREFLIGHT_FAILED)
        assert f"runtime does not have {_image(programs, step.tags[1])}, which the etcd Pod needs" in refused.stderr
        assert difference(before, running.snapshot(second, times=True)) == []
        assert running.pids()[second] == pids
        running.run(change, first, "rollback")
        assert _versions(running) == [step.old] * 3
        running.run(change, first)
        for name in (second, leader):
            _give(running.hosts[name], programs, step)
        told = running.run(change, leader, "preflight")
        assert f"is the leader, and these members have not been upgraded yet: {second}" in told.stdout + told.stderr
        running.run(change, second)
        done = running.run(change, leader)
        assert f"this member now runs etcd {step.new}" in done.stdout
    print(f"upgrade of three: {writer.report}")
    assert writer.report.harm() == "", writer.report
    assert _versions(running) == [step.new] * 3
    for host in running.hosts.values():
        host.exec([HEALTH, "--cluster", "--wait", "60"])


def test_the_way_back(running: RunningCluster, step: Step) -> None:
    """After the test above: none from a minor, for the cluster has gone up, and says so; a patch can be taken back."""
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
    told = f"the cluster version is already 3.5.0, so the previous etcd {step.old} would not start"
    assert told in refused.stderr
    assert difference(before, running.snapshot("infra1", times=True)) == []
    assert running.pids() == pids
    again = run_bundle(running.hosts["infra1"], change.bundle("infra1"))
    assert "Already installed; nothing changed." in again.stdout
