"""A golden image built by Packer's qemu builder, and the first boot of its clone from a labeled CD.

With `binaries`, the builder has no runtime, and the CD has only a thin bundle.
"""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import SYSTEM_PATH, run
from tests.e2e.rig.keeper import Keeper
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster
from tests.vm.rig import drives, qemu
from tests.vm.rig.cluster import NAME, Client, build_cluster
from tests.vm.rig.machine import TIME_LIMIT, Machine
from tests.vm.rig.system_disk import SUITE, SystemDisk

# Packer's own network settings, except that the builder can reach nothing.
BUILDER_NETWORK = "user,id=user.0,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:{{ .SSHHostPort }}-:22"
# The system disk has both, so this turns it into a cloud image without them.
REMOVE_RUNTIME = """\
#!/bin/sh
set -eu
systemctl disable --now containerd.service
dpkg --purge containerd runc
rm -rf /usr/bin/kubelet /usr/bin/kubeadm /usr/lib/systemd/system/kubelet.service* /run/containerd /var/lib/containerd
systemctl daemon-reload
"""


@pytest.fixture(scope="module", params=[False, True], ids=["packages", "binaries"])
def with_binaries(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, binaries: Binaries, with_binaries: bool) -> BuiltCluster:
    options = ("--base", "--thin") if with_binaries else ("--base",)
    suite = SUITE if with_binaries else ""
    # The CD is the only way into the clone, and the first boot reads no unlock code from it.
    return build_cluster(tmp_path_factory.mktemp("golden"), binaries, *options, runtime_suite=suite, is_sealed=False)


def _get_template_dir(cluster: BuiltCluster) -> Path:
    return cluster.directory / "out" / NAME / "packer/qemu"


def _get_image(cluster: BuiltCluster) -> Path:
    return _get_template_dir(cluster) / f"image/{NAME}-base.qcow2"


def _get_checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def test_packer_builds_the_unchanged_qemu_template(
    cluster: BuiltCluster, keeper: Keeper, system: SystemDisk, with_binaries: bool
) -> None:
    run_bundlegen(cluster.directory, "packer", "cluster.yaml")
    directory = _get_template_dir(cluster)
    run(["bash", "scripts/seed.sh", "seed"], cwd=directory)
    # An overlay stands in for the cloud image, so that Packer does not have to checksum the whole disk.
    cloud_image = cluster.directory / "cloud.qcow2"
    drives.create_overlay(cloud_image, system.disk)
    (directory / "remove-runtime.sh").write_text(REMOVE_RUNTIME)
    variables = {
        "prepare_scripts": ["remove-runtime.sh"] if with_binaries else [],
        "cloud_image_url": str(cloud_image),
        "cloud_image_checksum": f"sha256:{_get_checksum(cloud_image)}",
        "seed_folder": "seed",
        "accelerator": qemu.choose_accelerator(),
        "cpus": 1,
        "ssh_timeout": f"{TIME_LIMIT}s",
        "qemu_args": [
            *qemu.get_clock_options(),
            ["-netdev", BUILDER_NETWORK],
            ["-serial", f"file:{cluster.directory}/builder.console"],
        ],
    }
    (directory / "mine.pkrvars.hcl").write_text(
        "".join(f"{name} = {json.dumps(value)}\n" for name, value in variables.items())
    )
    build = ("packer", "build", "-color=false", "-var-file=mine.pkrvars.hcl", ".")
    environment = {"PATH": SYSTEM_PATH, "HOME": str(cluster.directory), "CHECKPOINT_DISABLE": "1"}
    result = run([*keeper.enter(), "env", f"--chdir={directory}", *build], env=environment, timeout=2 * TIME_LIMIT)

    assert "base.run: OK" in result.stdout
    image = _get_image(cluster)
    assert image.with_suffix(".qcow2.sha256").read_text().split()[0] == _get_checksum(image)


def test_clone_installs_its_bundle_from_a_labeled_cd(cluster: BuiltCluster, keeper: Keeper, system: SystemDisk) -> None:
    """The image has no authorized SSH key, so the test uses only the console and etcd's client port."""
    iso = cluster.directory / "infra0.iso"
    run(["xorriso", "-as", "mkisofs", "-quiet", "-V", "BUNDLEGEN", "-r", "-o", iso, cluster.bundle(0)])
    clone = Machine(keeper, cluster.directory / "clone.qcow2", system)
    drives.create_overlay(clone.disk, _get_image(cluster), "qcow2")
    clone.power_on(["-cdrom", iso])
    try:
        # Every failure ends with the command that retries the first boot.
        outcomes = ("Installed.", "systemctl start bundlegen-firstboot")
        clone.wait_until(lambda: any(text in clone.console for text in outcomes), "the first boot")
        assert "Installed." in clone.console, clone.console
        client = Client(keeper, cluster)
        client.put("key")
        assert client.list_keys("key") == {"key"}
    finally:
        clone.cut_power()
