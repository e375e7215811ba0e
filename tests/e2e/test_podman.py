"""The installer's podman commands, with Debian's podman and a stub of CRI-O.

kubelet reaches the host's containerd through CRI-O's socket path. Everything else uses podman's real image store.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.cri_o import podman_layer
from tests.e2e.rig.etcd_image import name_default_image
from tests.e2e.rig.host import Host
from tests.older import PREVIOUS_ETCD_TAG
from tests.support import cri_o
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.record_commands import type_on_host
from tests.support.e2e.running_cluster import HEALTH
from tests.support.shell.sandbox import SHELL_TESTS_DIR

pytestmark = pytest.mark.long("it downloads podman; tests/shell/test_cri_o.py has the same paths with a stub")

ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
# overlayfs cannot be stacked on a host's root, but this directory is a bind mount.
STORE = "/var/lib/containerd/crio"
PODMAN = ["podman", f"--root={STORE}", "--runroot=/run/crio/storage", "--storage-driver=overlay"]
RUNTIME_MARK = "/run/crio/runtime-was-used"


def install_cri_o(host: Host) -> None:
    cri_o.install_programs(host)
    host.put(SHELL_TESTS_DIR / "stubs/crio", "/usr/bin/")
    runc = host.exec(["sh", "-c", "command -v runc"]).stdout.strip()
    host.write("/opt/crio/runc", f'#!/bin/sh\n: > {RUNTIME_MARK}\nexec {runc} "$@"\n')
    host.path("/opt/crio/runc").chmod(0o755)
    storage = f'[crio]\nroot = "{STORE}"\nrunroot = "/run/crio/storage"\n'
    host.write(cri_o.SITE_CONFIG, f'{storage}[crio.runtime]\ndefault_runtime = "runc"\n')
    host.write("/etc/systemd/system/crio.service", "[Service]\nExecStart=/usr/bin/crio\n")
    host.exec(["mkdir", "-p", STORE, "/run/crio"])
    host.exec(["ln", "-s", "/run/containerd/containerd.sock", "/run/crio/crio.sock"])
    host.exec(["systemctl", "daemon-reload"])


def read_containers_check(host: Host) -> tuple[int, str, str]:
    result = host.exec([HEALTH, "--before-reboot", "--accept-downtime", "--json"], check=False)
    checks = json.loads(result.stdout)["checks"]
    assert [check for check in checks if check["state"] == "not-checked"] == []
    (check,) = (check for check in checks if check["name"] == "containers")
    return result.returncode, check["verdict"], check["state"]


def test_life_of_a_member_uses_podman_on_the_image_store_of_cri_o(
    make_cluster: Callable[..., BuiltCluster],
    boot: Callable[..., list[Host]],
    archives: tuple[Path, ...],
    binaries: Binaries,
    tmp_path: Path,
) -> None:
    cluster = make_cluster(
        "podman",
        addresses=["10.0.0.6"],
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        kubelet={"containerRuntimeEndpoint": cri_o.ENDPOINT},
        images=[str(shutil.copy(archive, tmp_path / f"{index}.tar")) for index, archive in enumerate(archives)],
    )
    (host,) = boot(cluster, over=[podman_layer()])
    install_cri_o(host)

    # The stub's default is another pause image than the bundle's.
    refusal = run_bundle(host, cluster.bundle(0), expect=11).stderr
    remedy = next(line for line in refusal.splitlines() if "pause_image" in line).partition("run: ")[2]
    # The stub is no daemon that systemd could restart.
    type_on_host(host, remedy.replace(" && systemctl restart crio", ""))
    run_bundle(host, cluster.bundle(0))
    assert host.path(RUNTIME_MARK).exists()
    list_images = [*PODMAN, "images", "--format", "{{.Repository}}:{{.Tag}}"]
    bundled_names = {binaries.etcd_image, name_default_image(binaries.etcd_image), binaries.pause_image}
    bundled_names.add(f"registry.k8s.io/etcd:{PREVIOUS_ETCD_TAG}")
    assert set(host.exec(list_images).stdout.split()) == bundled_names
    assert list(host.path("/var/lib/containers/storage").glob("*-images/*/manifest")) == []
    assert read_containers_check(host) == (0, "ok", "checked")

    host.exec([ETCDCTL, "put", "key"], stdin="kept")
    run_bundle(host, cluster.bundle(0), "snapshot", "--output", "/root/snapshot.db")
    host.exec([ETCDCTL, "put", "key", "lost"])
    snapshot = tmp_path / "snapshot.db"
    snapshot.write_bytes(host.path("/root/snapshot.db").read_bytes())
    restore = cluster.restore(snapshot)
    run_bundle(host, restore.bundle(0), "stop")
    run_bundle(host, restore.bundle(0), "--snapshot", "/root/snapshot.db")
    assert host.exec([ETCDCTL, "get", "key", "--print-value-only"]).stdout == "kept\n"

    host.exec(["sh", "-c", f"rm {STORE}/overlay/*/diff/usr/*bin/etcd"])
    assert read_containers_check(host) == (14, "failed", "checked")

    # This container stands for the stopped sandbox that CRI-O keeps.
    host.exec([*PODMAN, "create", "--network=none", binaries.pause_image])
    result = run_bundle(host, restore.bundle(0), "uninstall")
    assert "cannot remove" not in result.stderr
    assert host.exec(list_images).stdout.split() == [binaries.pause_image]
