"""A change that replaces only containerd, on a formerly bare host."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.bare_hosts import BINARY_DIR, boot_bare_hosts, release_spec_fields
from tests.support.e2e.clusters import BuiltCluster, run_bundle

pytestmark = pytest.mark.long("tests/shell/test_declared_restarts.py covers the restarts with stubs")

ADDRESS = "10.0.0.6"
ETCD_TAG = "3.5.24-0"  # The image contains Debian's etcd 3.5, so a tag of 3.6 would look like an upgrade of etcd.


@pytest.fixture
def host(session: Session) -> Iterator[Host]:
    host = boot_bare_hosts(session, [("infra0", ADDRESS)])["infra0"]
    yield host
    session.discard([host])


def write_modified_archive(original: Path, target: Path) -> None:
    """Copy containerd's release archive, with a byte appended to each binary."""
    with tarfile.open(original) as source, tarfile.open(target, "w:gz", compresslevel=1) as archive:
        for member in source:
            if stream := source.extractfile(member):
                content = stream.read() + b"\0"
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))


def list_running_binaries(host: Host) -> list[str]:
    """Return the executables of containerd, kubelet and etcd's parent. A replaced one ends in " (deleted)"."""
    pids = "$(pgrep -x containerd) $(pgrep -x kubelet) $(ps -o ppid= -C etcd)"
    return host.exec(["sh", "-c", f'for pid in {pids}; do readlink "/proc/$pid/exe"; done']).stdout.splitlines()


def test_etcd_runs_under_the_installed_shim_after_upgrade_and_rollback(
    make_cluster: Callable[..., BuiltCluster], binaries: Binaries, host: Host, tmp_path: Path
) -> None:
    fields = release_spec_fields(binaries, tmp_path, f"registry.k8s.io/etcd:{ETCD_TAG}")
    pki = {"encryptionAlgorithm": "ECDSA-P256"}
    cluster = make_cluster("alone", addresses=[ADDRESS], pki=pki, etcd={"imageTag": ETCD_TAG}, **fields)
    run_bundle(host, cluster.bundle(0))
    archive = tmp_path / "containerd.tar.gz"
    write_modified_archive(Path(fields["binaries"]["containerd"]), archive)
    change = cluster.edit_and_build(binaries=fields["binaries"] | {"containerd": str(archive)})

    for verb in ("install", "rollback"):
        kubelet_pid = host.exec(["pgrep", "-x", "kubelet"]).stdout
        run_bundle(host, change.bundle(0), verb)
        assert list_running_binaries(host) == [
            f"{BINARY_DIR}/{name}" for name in ("containerd", "kubelet", "containerd-shim-runc-v2")
        ]
        assert host.exec(["pgrep", "-x", "kubelet"]).stdout != kubelet_pid
