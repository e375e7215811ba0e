"""The test hosts of the end-to-end tests on cgroup v2, whichever version this machine has."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.keeper import Keeper
from tests.e2e.rig.rootfs import rootfs
from tests.support.builds import ROOT
from tests.vm.rig import drives
from tests.vm.rig.cluster import build_cluster
from tests.vm.rig.machine import Machine
from tests.vm.rig.system_disk import SystemDisk

DISK_SIZE = 4 << 30
INSTALL = "env --chdir=/rig BUNDLEGEN_E2E_CACHE=/rig/cache python3 -m tests.vm.rig.guest infra0.run /rig/top /rig/base"
# As in a privileged container, the process is in a cgroup that looks like the root, and that has other processes.
IN_CONTAINER = (
    "systemd-run --quiet --scope --property=Delegate=yes unshare --cgroup --mount "
    "sh -ec 'umount /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; {}; true'"
)


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, keeper: Keeper, binaries: Binaries, bare_system: SystemDisk
) -> Iterator[Machine]:
    """Boot a machine that has the tests' code, the layers of a test host and a bundle in /rig."""
    directory = tmp_path_factory.mktemp("cgroups")
    contents, disk = directory / "rig", directory / "rig.raw"
    shutil.copytree(ROOT / "tests", contents / "tests", ignore=shutil.ignore_patterns("__pycache__"))
    cluster = build_cluster(directory, binaries)
    shutil.copy(cluster.bundle(0), contents)
    for name, layer in (("top", binaries.layer()), ("base", rootfs())):
        run(["cp", "--archive", layer, contents / name])
    disk.touch()
    os.truncate(disk, DISK_SIZE)
    run(["mke2fs", "-q", "-t", "ext4", "-d", contents, disk])
    shutil.rmtree(contents)

    booted = Machine(keeper, directory / "system.qcow2", bare_system)
    booted.codes.note_delivery(cluster.change_dir, "/rig", "infra0")
    drives.create_overlay(booted.disk, bare_system.disk)
    booted.boot(disk)
    # The test hosts cannot load modules.
    booted.run("mount --mkdir /dev/vdb /rig; modprobe --all overlay veth bridge nf_tables nft_ct")
    yield booted
    booted.cut_power()


def test_rig_says_at_once_that_the_cgroups_are_read_only(machine: Machine) -> None:
    command = IN_CONTAINER.format(f"mount -o remount,bind,ro /sys/fs/cgroup; {INSTALL}")
    assert "a container must be privileged" in machine.run(command, expect=1)


@pytest.mark.parametrize("is_in_container", [False, True], ids=["directly", "in a private cgroup namespace"])
def test_host_boots_and_installs_a_bundle(machine: Machine, is_in_container: bool) -> None:
    machine.start(IN_CONTAINER.format(INSTALL) if is_in_container else INSTALL)
    output = machine.finish()
    assert "cgroup v2: True" in output
    assert ("own cgroup: 0::/\n" in output) == is_in_container
    assert "Installed." in output
