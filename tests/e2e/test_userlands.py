"""Install, health check and rollback on hosts whose tools differ from those of Debian 13."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.rig import etcd_image, images, systems
from tests.e2e.rig.binaries import Binaries, of_version
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import difference
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("rarely fails, because the installer uses few options of its tools")


def uutils(_: Path) -> list[Path]:
    """Return the layers of Debian 13 with its early uutils. test_host_systems.py covers a current version."""
    return list(systems.layers("trixie+uutils"))


def busybox(target: Path) -> list[Path]:
    """Return the layers of Debian 13 with all BusyBox applets in /usr/local/bin, which comes first in PATH."""
    names = run([rootfs() / "usr/bin/busybox", "--list"]).stdout.split()
    _create_links(target / "usr/local/bin", "/usr/bin/busybox", names)
    return [target, rootfs()]


def bullseye(_: Path) -> list[Path]:
    """Return the layers of Debian 11, with older bash, systemd and coreutils. Its containerd needs kubelet < 1.26."""
    return [rootfs("bullseye")]


def _create_links(directory: Path, program: str, names: list[str]) -> None:
    directory.mkdir(parents=True)
    for name in names:
        (directory / name).symlink_to(program)


DATA = "/var/lib/etcd"
OLD_KUBERNETES = "v1.22.4"


@dataclass(frozen=True)
class Userland:
    host: Host
    cluster: BuiltCluster


@pytest.fixture(scope="module", params=[uutils, busybox, bullseye])
def userland(
    request: pytest.FixtureRequest,
    session: Session,
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Userland]:
    make: Callable[[Path], list[Path]] = request.param
    binaries = of_version(OLD_KUBERNETES) if make is bullseye else binaries
    archives = (etcd_image.archive(binaries.etcd_image), images.pause_archive(binaries.pause_image))
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    cluster = BuiltCluster.make(tmp_path_factory.mktemp("single"), "single", binaries.version, ["10.0.0.6"], pki=pki)
    # The session's directory is normally in memory, like the host's other files.
    layers = make(session.folder / f"userland-{make.__name__}")
    hosts = session.boot([HostSpec("infra0", ("10.0.0.6/24",))], [binaries.layer(), *layers], archives)
    yield Userland(hosts[0], cluster)
    session.discard(hosts)


def test_install_health_renewal_and_rollback_succeed(userland: Userland) -> None:
    host, bundle = userland.host, userland.cluster.bundle(0)
    without = [USB_DIR, "/var/lib/bundlegen", DATA]
    before = host.snapshot(without=without, times=False)
    assert "a synchronous write in /var/lib/ takes" in run_bundle(host, bundle, "preflight").stdout
    result = run_bundle(host, bundle)
    print(result.stdout, result.stderr)
    assert "Already installed; nothing changed." in run_bundle(host, bundle).stdout
    health = host.exec([HEALTH, "--cluster", "--wait", "60"])
    print(health.stdout, health.stderr)
    assert health.stderr == ""
    host.exec(["sh", "-c", "bash /var/lib/bundlegen/single/bundle/install.sh snapshot --output /root/s.db"])
    host.exec(["rm", "/root/s.db"])
    renewal = userland.cluster.renew().bundle(0)
    run_bundle(host, renewal)
    run_bundle(host, renewal, "rollback")
    run_bundle(host, bundle, "rollback", "--yes")
    changes = difference(before, host.snapshot(without=without, times=False))
    # A rollback moves etcd's data aside instead of deleting it.
    assert [line for line in changes if " -> folder " not in line and not line.startswith(f"{DATA}.bundlegen-")] == []


def test_busybox_only_tools_are_reported_instead_of_a_damaged_bundle(userland: Userland) -> None:
    """Depends on the previous test."""
    host = userland.host
    script = "PATH=/usr/bin:/bin; ln -sf $(readlink -f $(command -v busybox))"
    for name in ("sha256sum", "stat"):
        host.exec(["/bin/bash", "-c", f"{script} $(command -v {name})"])
    refused = run_bundle(host, userland.cluster.bundle(0), expect=11)
    assert "required features: sha256sum (busybox) stat (busybox); nothing was changed\n" in refused.stderr
