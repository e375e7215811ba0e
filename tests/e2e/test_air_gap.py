"""Hosts with an empty image store and bundles on a stick: all they have is that, and a code where keys are sealed."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen.pki import sealing
from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import GUIDE_ADDRESSES, BuiltCluster, copy_bundle_to_host, run_bundle, run_bundlegen

USAGE = 2
PREFLIGHT_FAILED = 11
CODE_FILE = "/root/code"


@pytest.fixture(scope="module")
def carried(archives: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> str:
    """The images as a specification names them."""
    folder = tmp_path_factory.mktemp("images")
    for archive in archives:
        (folder / f"{archive.parent.name}.tar").symlink_to(archive)
    return f"{folder}/*.tar"


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., BuiltCluster], carried: str) -> BuiltCluster:
    return make_cluster("airgap", addresses=GUIDE_ADDRESSES[:1], images=[carried], build_options=["--seal"])


@pytest.fixture(scope="module")
def hosts(cluster: BuiltCluster, boot: Callable[..., list[Host]]) -> list[Host]:
    return boot(cluster, with_images=False)


@pytest.fixture(scope="module")
def codes(cluster: BuiltCluster, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    listed = tmp_path_factory.mktemp("codes") / "codes.txt"
    run_bundlegen(["unlock-codes", cluster.name, "--file", str(listed)], cluster.folder)
    return dict(line.split() for line in listed.read_text().splitlines()[1:])


def test_a_wrong_code_changes_nothing(cluster: BuiltCluster, hosts: list[Host]) -> None:
    done = run_bundle(
        hosts[0], cluster.bundle(0), "--unlock-file", _code(hosts[0], sealing.format_unlock_code(1)), expect=USAGE
    )
    assert "wrong unlock code for infra0" in done.stderr
    assert not hosts[0].path("/etc/kubernetes/pki").exists()


def test_images_and_keys_come_from_the_sealed_bundles_alone(
    cluster: BuiltCluster, hosts: list[Host], codes: dict[str, str]
) -> None:
    for host in hosts:
        assert _images(host) == []
    for host in hosts:
        run_bundle(host, cluster.bundle(host.name), "--unlock-file", _code(host, codes[host.name]))
    for host in hosts:
        assert any("/etcd:" in image for image in _images(host))
        assert any("/pause:" in image for image in _images(host))
        host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--wait", "60"])
        left = host.exec(
            ["sh", "-c", "ls -d /run/bundlegen-unpack.* /dev/shm/bundlegen-unpack.* /tmp/bundlegen-*"], check=False
        )
        assert left.stdout == ""


def test_running_it_again_needs_no_code(cluster: BuiltCluster, hosts: list[Host]) -> None:
    assert "Already installed; nothing changed" in run_bundle(hosts[0], cluster.bundle(0)).stdout


def test_a_host_that_has_lost_its_images_is_back_after_a_boot(cluster: BuiltCluster, hosts: list[Host]) -> None:
    """Health says so while etcd still runs; the bundle brings them back when it does not any more."""
    host = hosts[0]
    host.exec(["sh", "-c", "ctr -n k8s.io images rm --sync $(ctr -n k8s.io images ls -q)"])
    told = host.exec(["/usr/local/sbin/bundlegen-health"]).stdout
    assert told.count("no longer has the image") == 2
    host.power_off()
    host.boot()
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).stdout == ""
    run_bundle(host, cluster.bundle(0))
    host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--wait", "60"])


@pytest.mark.long("tests/shell/test_shared_images.py")
def test_images_come_from_one_file_beside_the_bundles(
    make_cluster: Callable[..., BuiltCluster], carried: str, boot: Callable[..., list[Host]]
) -> None:
    options = ["--shared-images"]
    shared = make_cluster("shared", addresses=GUIDE_ADDRESSES[:1], images=[carried], build_options=options)
    file = shared.change_dir / "images.tar.gz"
    # The installer alone takes about 200 kB, and each image takes megabytes.
    assert all(shared.bundle(member.name).stat().st_size < 300_000 for member in shared.hosts)
    hosts = boot(shared, with_images=False)
    done = run_bundle(hosts[0], shared.bundle(0), expect=PREFLIGHT_FAILED)
    assert "cannot find images.tar.gz, which contains this bundle's images" in done.stderr
    assert not hosts[0].path("/etc/kubernetes/pki").exists()
    for host in hosts:
        copy_bundle_to_host(host, file)
        run_bundle(host, shared.bundle(host.name))
    for host in hosts:
        assert any("/etcd:" in image for image in _images(host))
        host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--wait", "60"])


def _code(host: Host, code: str) -> str:
    host.path(CODE_FILE).write_text(f"{code}\n")
    return CODE_FILE


def _images(host: Host) -> list[str]:
    listed = host.exec(["ctr", "-n", "k8s.io", "images", "list", "-q"]).stdout.split()
    return [name for name in listed if not name.startswith("sha256:")]
