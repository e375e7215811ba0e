"""Fixtures for the end-to-end tests: test hosts, built clusters and Kubernetes binaries."""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig import binaries as rig_binaries
from tests.e2e.rig import etcd_image, images, machine, systems
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.hardening import Hardening
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.kubernetes import UnavailableError
from tests.e2e.rig.session import SETS_AT_ONCE, Session
from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster
from tests.support.e2e.controllers import assert_controllers_act
from tests.support.e2e.data_comparison import assert_same_data
from tests.support.e2e.etcd_events import list_events
from tests.support.e2e.running_cluster import RunningCluster, start_cluster, start_single_member
from tests.support.e2e.site_preparation import prepare_for_delivery

BootHosts = Callable[..., list[Host]]

SLOWEST_MODULES = (
    # With their long tests, these are the slowest of all.
    *("life_ca", "diagnose", "life", "move_in", "birth", "host_systems", "life_kubernetes", "bare_host_life"),
    # The modules of the default run, slowest first.
    *("restore", "rotate_ca", "host_keys", "control_plane", "bare_host", "remove", "configure", "undo"),
)
"""The modules that start first, so that all workers finish at about the same time."""


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Set the worker count for ``-n auto``.

    A worker often waits for its hosts, so there is one more than there are CPUs. Further workers would slow the run
    down, because hosts use CPU time even while they are idle.
    """
    return min(len(os.sched_getaffinity(0)) + 1, SETS_AT_ONCE)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start the modules of SLOWEST_MODULES first, in that order."""
    rank = {f"test_{name}.py": index for index, name in enumerate(SLOWEST_MODULES)}
    items.sort(key=lambda item: rank.get(item.path.name, len(rank)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the events in etcd's logs to the report of a failed test."""
    report = yield
    if report.failed and report.when == "call" and isinstance(session := item.funcargs.get("session"), Session):
        report.sections += [(f"etcd on {host.name}", list_events(host)) for host in session.hosts if host.is_up]
    return report


@pytest.fixture(scope="session", autouse=True)
def _require_test_host_support() -> None:
    """Skip all tests if this machine cannot boot test hosts."""
    if reason := machine.reason_against():
        pytest.skip(reason)


@pytest.fixture(scope="session")
def worker_session() -> Iterator[Session]:
    """Open the namespaces in which this worker's test hosts boot. They are hardened unless a test says otherwise."""
    with Session(hardening=Hardening(), before_put=prepare_for_delivery) as test_session:
        yield test_session


@pytest.fixture(scope="module")
def session(worker_session: Session) -> Iterator[Session]:
    """Provide the worker's session, and discard the hosts that remain at the end of the module.

    They would otherwise use CPU time, and keep the next module from booting hosts with the same names.
    """
    yield worker_session
    worker_session.discard(worker_session.hosts)


@pytest.fixture(autouse=True)
def _judge_as_users(request: pytest.FixtureRequest) -> Iterator[None]:
    """End each test by checking what the site's users would notice.

    The test's clients have lost no acknowledged write, and each of their watches got every one, once and in order. The
    members that are left serving have the same data. Where an API server is left ready, the controllers act.
    """
    session = request.getfixturevalue("session") if "session" in request.fixturenames else None
    yield
    if session is not None:
        faults, session.client_faults = session.client_faults, []
        assert faults == []
        assert_same_data(session)
        assert_controllers_act(session)


@pytest.fixture(scope="session")
def binaries() -> Binaries:
    """Return the real kubelet and kubeadm, or skip if they are unavailable."""
    try:
        return rig_binaries.from_environment()
    except UnavailableError as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="session")
def kubernetes_version(binaries: Binaries) -> str:
    """Return the Kubernetes version that the test specifications use."""
    return binaries.version


@pytest.fixture(scope="session")
def layers(binaries: Binaries) -> tuple[Path, ...]:
    """Return the overlay layers of a host's root file system."""
    return (binaries.layer(), *systems.layers_from_environment())


@pytest.fixture(scope="session")
def archives(binaries: Binaries) -> tuple[Path, ...]:
    """Return the etcd and pause images for this Kubernetes version, as Docker archives."""
    return (etcd_image.archive(binaries.etcd_image), images.pause_archive(binaries.pause_image))


@pytest.fixture(scope="module")
def boot(
    session: Session,
    layers: tuple[Path, ...],
    archives: tuple[Path, ...],
) -> Iterator[BootHosts]:
    """Return a function that boots a cluster's hosts. They run until its next call or the end of the module."""
    booted: list[Host] = []

    def boot_hosts(
        cluster: BuiltCluster, *, with_images: bool = True, over: Sequence[Path] = (), **options: Any
    ) -> list[Host]:
        session.discard(booted)
        booted.clear()
        prefix = 64 if ":" in cluster.hosts[0].address else 24
        specs = [HostSpec(host.name, (f"{host.address}/{prefix}",)) for host in cluster.hosts]
        booted.extend(session.boot(specs, (*over, *layers), archives if with_images else (), **options))
        return list(booted)

    yield boot_hosts
    session.discard(booted)


@pytest.fixture(scope="session")
def make_cluster(tmp_path_factory: pytest.TempPathFactory, kubernetes_version: str) -> Callable[..., BuiltCluster]:
    """Return a function that builds a cluster. It takes the keyword arguments of ``BuiltCluster.make``."""

    def make(name: str, **changes: Any) -> BuiltCluster:
        return BuiltCluster.make(tmp_path_factory.mktemp(name), name, kubernetes_version, **changes)

    return make


@pytest.fixture(scope="session")
def guide(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """Build the three-host cluster from the kubeadm guide, with default settings."""
    return make_cluster("guide")


@pytest.fixture(scope="session")
def single(make_cluster: Callable[..., BuiltCluster]) -> BuiltCluster:
    """Build a one-host cluster with ECDSA keys, which are fast to generate."""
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
    """Return a function that builds and starts a three-member cluster with the given name.

    Its argument ``over`` adds layers to the hosts' root file systems. Other keywords are those of ``make_cluster``.
    """

    def run(name: str, over: Sequence[Path] = (), **spec: Any) -> RunningCluster:
        cluster = make_cluster(name, pki={"encryptionAlgorithm": "ECDSA-P256"}, **spec)
        return start_cluster(cluster, partial(boot, over=over), session, tmp_path_factory.mktemp("client"))

    return run


@pytest.fixture(scope="module")
def run_one(
    make_cluster: Callable[..., BuiltCluster],
    boot: BootHosts,
    session: Session,
    tmp_path_factory: pytest.TempPathFactory,
) -> Callable[[str], RunningCluster]:
    """Return a function that starts a one-member cluster and builds the change that adds two members."""
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    return lambda name: start_single_member(
        make_cluster(name, addresses=GUIDE_ADDRESSES[:1], pki=pki), boot, session, tmp_path_factory.mktemp("client")
    )


@pytest.fixture
def host(module_host: Host) -> Iterator[Host]:
    """Provide the module's single host, and reset it after each test."""
    yield module_host
    module_host.reset()
