"""Fixtures for the tests on a real kernel: the network namespace, the system disk and the images."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.rig import binaries as rig_binaries
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.keeper import Keeper
from tests.vm.rig import qemu
from tests.vm.rig.bare_system import build_bare_system_disk
from tests.vm.rig.system_disk import SystemDisk, build_system_disk


def pytest_report_header() -> str:
    return f"QEMU accelerator: {qemu.choose_accelerator()}"


@pytest.fixture(scope="session", autouse=True)
def _require_qemu() -> None:
    """Fail rather than skip, because these tests run only when they are explicitly requested."""
    if obstacle := qemu.find_obstacle():
        pytest.fail(obstacle, pytrace=False)


@pytest.fixture(scope="session")
def keeper() -> Iterator[Keeper]:
    """Open the namespaces for QEMU, Packer and all clients. Their only network interface is the loopback."""
    namespaces = Keeper()
    run([*namespaces.enter(), "ip", "link", "set", "lo", "up"])
    yield namespaces
    namespaces.stop()


@pytest.fixture(scope="session")
def binaries() -> Binaries:
    return rig_binaries.from_environment()


@pytest.fixture(scope="session")
def system(binaries: Binaries) -> SystemDisk:
    return build_system_disk(binaries)


@pytest.fixture(scope="session")
def bare_system() -> SystemDisk:
    return build_bare_system_disk()
