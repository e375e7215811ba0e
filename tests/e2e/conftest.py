"""Fixtures of the end-to-end tests: hosts, bundles, and what plays Kubernetes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig import binaries as rig_binaries
from tests.e2e.rig import images, machine
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.kubernetes import UnavailableError
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import SETS_AT_ONCE, Session
from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster
from tests.support.e2e.running_cluster import RunningCluster, start_cluster, start_single_member

BootHosts = Callable[..., list[Host]]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """What ``-n auto`` is here: tests wait for hosts more than for processors, and each worker has a set of them."""
    return SETS_AT_ONCE


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The file that takes longest begins: the others go on beside it."""
    items.sort(key=lambda item: item.path.name != "test_restore.py")


@pytest.fixture(scope="session", autouse=True)
def _machine() -> None:
    """Before anything is made for hosts: skips if this machine can boot none."""
    if reason := machine.reason_against():
        pytest.skip(reason)


@pytest.fixture(scope="session")
def session() -> Iterator[Session]:
    """Where hosts are booted."""
    with Session() as opened:
        yield opened


@pytest.fixture(scope="session")
def binaries() -> Binaries:
    """The real kubelet and kubeadm; skips if they cannot be had."""
    try:
        return rig_binaries.from_environment()
    except UnavailableError as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="session")
def kubernetes_version(binaries: Binaries) -> str:
    """The version every specification here asks for."""
    return binaries.version


@pytest.fixture(scope="session")
def layers(binaries: Binaries) -> tuple[Path, ...]:
    """The file systems a host is made of."""
    return (binaries.layer(), rootfs())


@pytest.fixture(scope="session")
def archives(binaries: Binaries) -> tuple[Path, ...]:
    """The images this Kubernetes version asks for, as docker-archives."""
    return (images.etcd_archive(binaries.etcd_image), images.pause_archive(binaries.pause_image))


@pytest.fixture(scope="module")
def boot(
    session: Session,
    layers: tuple[Path, ...],
    archives: tuple[Path, ...],
) -> Iterator[BootHosts]:
    """Boot a cluster's hosts; they last until the module's end, or until the next call of this."""
    booted: list[Host] = []

    def boot_hosts(cluster: BuiltCluster, *, with_images: bool = True, over: Sequence[Path] = ()) -> list[Host]:
        session.discard(booted)
        booted.clear()
        prefix = 64 if ":" in cluster.hosts[0].address else 24
        specs = [HostSpec(host.name, (f"{host.address}/{prefix}",)) for host in cluster.hosts]
        booted.extend(session.boot(specs, (*over, *layers), archives if with_images else ()))
        return list(booted)

    yield boot_hosts
    session.discard(booted)


@pytest.fixture(scope="session")
def make_cluster(tmp_path_factory: pytest.TempPathFactory, kubernetes_version: str) -> Callable[..., BuiltCluster]:
    """Write a specification and build its bundles; keyword arguments as in clusters.make."""

    def make(name: str, **changes: Any) -> BuiltCluster:
        return BuiltCluster.make(tmp_path_factory.mktemp(name), name, kubernetes_version, **changes)

    return make


@pytest.fixture(scope="session")
def guide(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """The guide's three hosts with all defaults."""
    return make_cluster("guide")


@pytest.fixture(scope="session")
def single(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """One host, with keys that take no time: for tests that depend on neither."""
    return make_cluster("single", addresses=["10.0.0.6"], pki={"encryptionAlgorithm": "ECDSA-P256"})


@pytest.fixture(scope="module")
def module_host(single: BuiltCluster, boot: BootHosts) -> Host:
    return boot(single)[0]


@pytest.fixture(scope="module")
def run_three(
    make_cluster: Callable[..., BuiltCluster],
    boot: BootHosts,
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> Callable[..., RunningCluster]:
    """Makes a cluster of three of this name, with keys that take no time, and has it run since its first day."""
    keys = {"encryptionAlgorithm": "ECDSA-P256"}
    return lambda name, **spec: start_cluster(
        make_cluster(name, pki=keys, **spec), boot, session, tmp_path_factory.mktemp("client")
    )


@pytest.fixture(scope="module")
def run_one(
    make_cluster: Callable[..., BuiltCluster],
    boot: BootHosts,
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> Callable[[str], RunningCluster]:
    """The same with one member, and the bundles that add two; their hosts have booted."""
    keys = {"encryptionAlgorithm": "ECDSA-P256"}
    return lambda name: start_single_member(
        make_cluster(name, addresses=GUIDE_ADDRESSES[:1], pki=keys), boot, session, tmp_path_factory.mktemp("client")
    )


@pytest.fixture
def host(module_host: Host) -> Iterator[Host]:
    """The one host, as new for every test; spoiled by it."""
    yield module_host
    module_host.reset()
