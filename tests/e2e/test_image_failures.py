"""Failed image imports into a real containerd: the error messages and the cleanup."""

from __future__ import annotations

import platform
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig import etcd_image
from tests.e2e.rig.host import Host
from tests.e2e.rig.tree import Tree, difference
from tests.support import image_archives
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, run_bundle

pytestmark = pytest.mark.long("failed imports are rare; it shows what they leave in a real containerd")


PREFLIGHT_FAILED, DAMAGED, ROLLED_BACK = 11, 12, 13
SINGLE_HOST = {"addresses": ["10.0.0.6"], "pki": {"encryptionAlgorithm": "ECDSA-P256"}}
CONTENT = "/var/lib/containerd/io.containerd.content.v1.content"


@pytest.fixture(scope="module")
def cluster(
    make_cluster: Callable[..., BuiltCluster], archives: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> BuiltCluster:
    directory = tmp_path_factory.mktemp("images")
    for archive in archives:
        (directory / f"{archive.parent.name.partition('-')[0]}.tar").symlink_to(archive)
    return make_cluster("failures", images=[f"{directory}/*.tar"], **SINGLE_HOST)


@pytest.fixture(scope="module")
def bare_host(cluster: BuiltCluster, boot: Callable[..., list[Host]]) -> Host:
    return boot(cluster, with_images=False)[0]


@pytest.fixture
def host(bare_host: Host) -> Iterator[Host]:
    """Provide a host with an empty image store, and reset it after each test."""
    yield bare_host
    bare_host.reset()


def _ctr(host: Host, *args: str) -> list[str]:
    return sorted(host.exec(["ctr", "--namespace", "k8s.io", *args]).stdout.splitlines())


def _read_image_store(host: Host) -> dict[str, list[str]]:
    """Return the contents of containerd's k8s.io namespace, without what only awaits the garbage collector."""
    lease = _ctr(host, "leases", "create")[0]
    _ctr(host, "leases", "delete", "--sync", lease)  # Blocks until the garbage collection has finished.
    list_options = {"images": "-q", "content": "-q", "leases": "-q"}
    contents = {resource: _ctr(host, resource, "list", option) for resource, option in list_options.items()}
    contents["unfinished"] = _ctr(host, "content", "active")
    contents["snapshots"] = _ctr(host, "snapshots", "list")
    return contents


def _remove_stopped_containers(host: Host) -> None:
    """Collect garbage as kubelet would, if an uninstall had not removed its configuration."""
    for container in _ctr(host, "containers", "list", "-q"):
        _ctr(host, "containers", "delete", container)


def _tree(host: Host) -> Tree:
    tree = host.snapshot(without=[USB_DIR, "/var/lib/bundlegen", "/usr/local/sbin/ctr"], times=False)
    return {path: entry for path, entry in tree.items() if entry.kind != "folder"}


def _stub_ctr_import(host: Host, at_import: str) -> None:
    """Run a shell snippet in place of ``ctr images import``. It can call ``real`` to run the real ctr."""
    text = 'real() { /usr/bin/ctr "$@"; }\ncase "$*" in\n*" import "*)\n{}\n;;\n*) real "$@" ;;\nesac\n'
    host.write("/usr/local/sbin/ctr", "#!/bin/bash\n" + text.replace("{}", at_import), 0o755)


def _run_expecting_failure(host: Host, cluster: BuiltCluster, code: int, *args: str) -> str:
    """Run the bundle, assert its exit status and that the host is unchanged, and return its standard error."""
    before = _tree(host)
    stderr = run_bundle(host, cluster.bundle(0), *args, expect=code).stderr
    assert difference(before, _tree(host)) == []
    assert host.exec(["pgrep", "--exact", "etcd"], check=False).returncode == 1
    return stderr


def test_bundle_truncated_during_import_is_rolled_back(cluster: BuiltCluster, host: Host) -> None:
    store = _read_image_store(host)
    _stub_ctr_import(host, f'truncate --size=3M {USB_DIR}/infra0.run; real "$@"')
    stderr = _run_expecting_failure(host, cluster, ROLLED_BACK)
    assert f"cannot read an intact copy of images/pause.tar from {USB_DIR}/infra0.run" in stderr
    assert _read_image_store(host) == store


def test_full_disk_during_import_is_rolled_back(cluster: BuiltCluster, host: Host) -> None:
    script = f"systemctl stop containerd && mount -t tmpfs -o size=16m tmpfs {CONTENT} && systemctl start containerd"
    host.exec(["sh", "-c", f"mkdir -p {CONTENT} && {script}"])
    store = _read_image_store(host)
    stderr = _run_expecting_failure(host, cluster, ROLLED_BACK)
    assert "the container runtime failed to import images/etcd.tar" in stderr
    assert "no space left on device" in stderr
    assert "Free up disk space in the image store" in stderr
    assert _read_image_store(host) == store


@pytest.mark.parametrize("position", ["first", "second"])
def test_runtime_crash_during_import_is_rolled_back(
    make_cluster: Callable[..., BuiltCluster], archives: tuple[Path, ...], host: Host, tmp_path: Path, position: str
) -> None:
    """The rollback waits for systemd to restart containerd, which may already have the first image.

    The crash happens while the etcd image is imported. The pause image is too small to interrupt.
    """
    etcd, pause = archives
    (tmp_path / "1.tar").symlink_to(etcd)
    (tmp_path / ("2.tar" if position == "first" else "0.tar")).symlink_to(pause)
    cluster = make_cluster(f"dies-{position}", images=[f"{tmp_path}/*.tar"], **SINGLE_HOST)
    store = _read_image_store(host)
    alive = "[[ -e /run/begun ]]" if position == "second" else "true"
    die = f"head -c 20M; ! {alive} || systemctl kill --signal=KILL containerd"
    _stub_ctr_import(host, f'{{ {die}; touch /run/begun; cat; }} | real "$@"')
    stderr = _run_expecting_failure(host, cluster, ROLLED_BACK)
    assert "the container runtime failed to import images/1.tar" in stderr
    assert "rolled back: this host's previous configuration has been restored" in stderr
    assert "is not responding" not in stderr
    remaining = _read_image_store(host)
    # containerd cleans up the interrupted write itself, when its lease expires after a day.
    leases = [line for line in _ctr(host, "leases", "list") if line.split()[0] in remaining["leases"]]
    assert len(leases) == len(remaining["leases"])
    assert all("containerd.io/gc.expire=" in lease for lease in leases)
    assert (remaining["images"], remaining["snapshots"]) == (store["images"], store["snapshots"])
    assert remaining == store or leases


def test_image_for_another_architecture_is_rejected(
    make_cluster: Callable[..., BuiltCluster], cluster: BuiltCluster, host: Host, tmp_path: Path
) -> None:
    other = "arm64" if platform.machine() == "x86_64" else "amd64"
    name = etcd_image.name_default_image(
        next(line.split()[2] for line in _read_image_list(cluster) if "/etcd:" in line)
    )
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files(name, other))
    foreign = make_cluster("foreign", images=[str(tmp_path / "etcd.tar")], **SINGLE_HOST)
    store = _read_image_store(host)
    stderr = _run_expecting_failure(host, foreign, PREFLIGHT_FAILED)
    assert f"this host's architecture is {platform.machine()}, but the bundled images are for" in stderr
    stderr = _run_expecting_failure(host, foreign, ROLLED_BACK, "--ignore", "architecture", "--ignore", "sandbox-image")
    assert "etcd.tar" in stderr
    assert _read_image_store(host) == store


def _read_image_list(cluster: BuiltCluster) -> list[str]:
    from bundlegen.reader.bundle_file import read_bundle

    return (read_bundle(cluster.bundle(0)).content("images/LIST") or b"").decode().splitlines()


def test_uninstall_removes_the_imported_images(cluster: BuiltCluster, host: Host) -> None:
    store = _read_image_store(host)
    run_bundle(host, cluster.bundle(0))
    assert _read_image_store(host) != store
    run_bundle(host, cluster.bundle(0), "uninstall")
    _remove_stopped_containers(host)
    assert _read_image_store(host) == store
