"""Installing on hosts with an empty image store, using only a bundle and its unlock code."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import assert_clean

pytestmark = pytest.mark.long("test_bare_host.py imports images, and test_control_plane.py unseals keys")

PREFLIGHT_FAILED = 11
CODE_FILE = "/root/code"


@pytest.fixture(scope="module")
def image_glob(archives: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> str:
    """Return a value for ``images`` in the specification that matches the image archives."""
    directory = tmp_path_factory.mktemp("images")
    for archive in archives:
        (directory / f"{archive.parent.name}.tar").symlink_to(archive)
    return f"{directory}/*.tar"


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., BuiltCluster], image_glob: str) -> BuiltCluster:
    return make_cluster("airgap", addresses=GUIDE_ADDRESSES[:1], images=[image_glob])


@pytest.fixture(scope="module")
def hosts(cluster: BuiltCluster, boot: Callable[..., list[Host]]) -> list[Host]:
    return boot(cluster, with_images=False)


@pytest.fixture(scope="module")
def codes(cluster: BuiltCluster, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    listing = tmp_path_factory.mktemp("codes") / "codes.txt"
    run_bundlegen(cluster.directory, "unlock-codes", cluster.name, "--file", str(listing))
    return dict(line.split() for line in listing.read_text().splitlines()[1:])


def test_sealed_bundle_provides_images_and_keys(
    cluster: BuiltCluster, hosts: list[Host], codes: dict[str, str]
) -> None:
    for host in hosts:
        assert _list_images(host) == []
    for host in hosts:
        run_bundle(host, cluster.bundle(host.name), "--unlock-file", _write_code_file(host, codes[host.name]))
    for host in hosts:
        assert any("/etcd:" in image for image in _list_images(host))
        assert any("/pause:" in image for image in _list_images(host))
        host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--wait", "60"])
        leftovers = host.exec(
            ["sh", "-c", "ls -d /run/bundlegen-unpack.* /dev/shm/bundlegen-unpack.* /tmp/bundlegen-*"], check=False
        )
        assert leftovers.stdout == ""


def test_second_run_needs_no_unlock_code(cluster: BuiltCluster, hosts: list[Host]) -> None:
    assert "Already installed; nothing changed" in run_bundle(hosts[0], cluster.bundle(0), stdin="").stdout


def test_rerun_recovers_a_host_that_rebooted_without_its_images(cluster: BuiltCluster, hosts: list[Host]) -> None:
    """The health check warns about the missing images while etcd is still running."""
    host = hosts[0]
    host.exec(["sh", "-c", "ctr -n k8s.io images rm --sync $(ctr -n k8s.io images ls -q)"])
    output = host.exec(["/usr/local/sbin/bundlegen-health"]).stdout
    assert output.count("no longer has the image") == 2
    host.power_off()
    host.boot()
    # kubelet exits if it starts before containerd. A run during its restart delay is a repair, which needs the code.
    host.exec(["systemctl", "restart", "kubelet"])
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).stdout == ""
    run_bundle(host, cluster.bundle(0))
    host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--wait", "60"])
    assert_clean([host])


def _write_code_file(host: Host, code: str) -> str:
    host.path(CODE_FILE).write_text(f"{code}\n")
    return CODE_FILE


def _list_images(host: Host) -> list[str]:
    listing = host.exec(["ctr", "-n", "k8s.io", "images", "list", "-q"]).stdout.split()
    return [name for name in listing if not name.startswith("sha256:")]
