"""Baking a golden image with the real Packer over SSH, and forming a cluster from its clones."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.rig.host import RESTLESS, Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.tree import Tree, difference, take
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster, copy_bundle_to_host, etcdctl, run_bundle
from tests.support.e2e.image_baking import FIRSTBOOT_DIR, wait_for_firstboot
from tests.support.e2e.packer_builds import ADMIN, BUILDER_ADDRESS, boot_ssh_builder, generate_ssh_key, run_packer_build
from tests.support.e2e.site_preparation import prepare_site
from tests.support.unlock_codes import read_announced_code

pytestmark = pytest.mark.long("takes minutes; tests/shell/test_bake.py covers the same bake")

STRAY_KEY = "/etc/forgotten.key"
UPLOADS = "/var/tmp"

# The rig writes these for each host, in place of DHCP. They are not part of the image.
RIG_PATHS = ("/etc/hostname", "/etc/hosts", "/etc/testhost", "/etc/network")


@pytest.fixture(scope="module")
def cluster(
    make_cluster: Callable[..., BuiltCluster], archives: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> BuiltCluster:
    """Build a cluster with a base bundle, a shared payload file and the Packer templates."""
    directory = tmp_path_factory.mktemp("images")
    for archive in archives:
        (directory / f"{archive.parent.name}.tar").symlink_to(archive)
    cluster = make_cluster("golden", images=[f"{directory}/*.tar"], build_options=["--base", "--thin"])
    run_bundlegen(cluster.directory, "packer", "cluster.yaml")
    return cluster


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate_ssh_key(tmp_path_factory.mktemp("ssh") / "key")


Build = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(scope="module")
def packer_build(session: Session, cluster: BuiltCluster, key: Path) -> Build:
    """Return a function that runs ``packer build`` on the null template, in the hosts' isolated network."""

    def build(*variables: str) -> subprocess.CompletedProcess[str]:
        assignments = [f"ssh_host={BUILDER_ADDRESS}", f"ssh_private_key_file={key}", *variables]
        options = [f"-var={assignment}" for assignment in assignments]
        return run_packer_build(session, cluster.directory / f"out/{cluster.name}/packer/null", *options, ".")

    return build


@pytest.fixture(scope="module")
def boot_builder(session: Session, layers: tuple[Path, ...], key: Path) -> Iterator[Callable[[str], Host]]:
    """Return a function that boots a new builder with an SSH server, replacing the previous one."""
    booted: list[Host] = []

    def boot(login: str) -> Host:
        session.discard(booted)
        booted[:] = [host := boot_ssh_builder(session, layers, key, login)]
        return host

    yield boot
    session.discard(booted)


@dataclass(frozen=True)
class Baked:
    """The results of a failed and a successful build on one builder, and of a repeat on a second builder."""

    refused: subprocess.CompletedProcess[str]
    leftover_uploads: list[str]
    succeeded: subprocess.CompletedProcess[str]
    before: str
    after: str
    image: Path
    again: Path


@pytest.fixture(scope="module")
def baked(boot_builder: Callable[[str], Host], packer_build: Build, session: Session) -> Baked:
    host = boot_builder("root")
    host.write(STRAY_KEY, "-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\n", 0o600)
    # Keep Packer's SSH access, because the build is retried on the same host.
    refused = packer_build("remove_ssh_host_keys=false", "remove_authorized_keys=false")
    leftover_uploads = [path.name for path in host.path(UPLOADS).glob("bundlegen*")]
    host.path(STRAY_KEY).unlink()
    before = _describe_services(host)
    result = packer_build()
    after = _describe_services(host)
    assert result.returncode == 0, result.stdout + result.stderr
    host.power_off()
    image = host.image(session.folder / "image")
    host = boot_builder(ADMIN)
    rerun = packer_build(f"ssh_username={ADMIN}")
    assert rerun.returncode == 0, rerun.stdout + rerun.stderr
    host.power_off()
    return Baked(refused, leftover_uploads, result, before, after, image, host.image(session.folder / "image-again"))


def _describe_services(host: Host) -> str:
    """Return the PID, start time and restart count of every running service."""
    units = host.exec(
        ["systemctl", "list-units", "--type=service", "--state=active,activating,reloading", "--plain", "--no-legend"]
    ).stdout.splitlines()
    names = sorted(line.split()[0] for line in units)
    show = ["systemctl", "show", "--property=Id,InvocationID,MainPID,ExecMainStartTimestampMonotonic,NRestarts"]
    return host.exec([*show, *names, "kubelet.service"]).stdout


def test_stray_private_key_fails_the_build_and_is_named(baked: Baked) -> None:
    output = baked.refused.stdout + baked.refused.stderr
    assert baked.refused.returncode != 0
    assert "private-keys" in output
    assert STRAY_KEY in output
    assert "ssh-host-keys" in output
    assert baked.leftover_uploads == []


def test_build_output_names_the_bundle_and_the_cluster(baked: Baked, cluster: BuiltCluster) -> None:
    assert "base.run: OK" in baked.succeeded.stdout
    assert cluster.name in baked.succeeded.stdout


def test_build_starts_no_services(baked: Baked) -> None:
    assert baked.after == baked.before
    for path in ("etc/kubernetes/manifests/etcd.yaml", "var/lib/etcd", "etc/kubernetes/pki"):
        assert not (baked.image / path).exists()


def test_image_has_no_ssh_keys_or_machine_id(baked: Baked) -> None:
    for image in (baked.image, baked.again):
        assert (image / "etc/machine-id").read_bytes() == b""
        assert list((image / "etc/ssh").glob("ssh_host_*")) == []
        assert list(image.rglob("authorized_keys")) == []
        assert list((image / UPLOADS.lstrip("/")).glob("bundlegen*")) == []


def test_an_image_built_again_differs_only_as_documented(baked: Baked) -> None:
    assert difference(_read_image_tree(baked.image), _read_image_tree(baked.again)) == []


def _read_image_tree(directory: Path) -> Tree:
    """Return an image's file tree without timestamps, the rig's files and the login users' home directories."""
    without = (*RESTLESS, *RIG_PATHS, "/root", f"/home/{ADMIN}")
    return take(directory, without=without, times=False)


@dataclass(frozen=True)
class Clones:
    """Three members: two clones of the image, and one host that ran its bundle manually."""

    hosts: list[Host]


@pytest.fixture(scope="module")
def clones(baked: Baked, cluster: BuiltCluster, session: Session, layers: tuple[Path, ...]) -> Iterator[Clones]:
    specs = [HostSpec(member.name, (f"{member.address}/24",)) for member in cluster.hosts]

    def clone(index: int) -> Host:
        """Boot a clone whose bundle is in place before the services start, as with cloud-init."""
        user_data = session.folder / f"user-data-{index}"
        (user_data / FIRSTBOOT_DIR.lstrip("/")).mkdir(parents=True, mode=0o700)
        shutil.copy(cluster.bundle(index), user_data / FIRSTBOOT_DIR.lstrip("/"))
        (user_data / FIRSTBOOT_DIR.lstrip("/") / "unlock-code").write_text(read_announced_code(cluster.bundle(index)))
        [host] = session.boot([specs[index]], (user_data, baked.image, *layers))
        prepare_site(session, cluster.change_dir)
        wait_for_firstboot(host)
        return host

    def plain(index: int) -> Host:
        [host] = session.boot([specs[index]], layers)
        copy_bundle_to_host(host, cluster.change_dir / "payload.tar.gz")
        run_bundle(host, cluster.bundle(index))
        return host

    with ThreadPoolExecutor() as pool:
        booted = [pool.submit(clone, 0), pool.submit(clone, 1), pool.submit(plain, 2)]
    yield Clones([future.result() for future in booted])
    session.discard([host for host in session.hosts if host.spec in specs])


def test_clones_are_members_and_the_cluster_is_healthy(clones: Clones) -> None:
    for host in clones.hosts:
        result = host.exec(["/usr/local/sbin/bundlegen-health", "--cluster", "--wait", "60"], check=False)
        assert result.returncode == 0, result.stdout + result.stderr


def test_etcdctl_lists_three_started_members(clones: Clones, cluster: BuiltCluster, session: Session) -> None:
    first = clones.hosts[0]
    listing = etcdctl(session, cluster, f"--endpoints={cluster.endpoint(0)}", "member", "list", keys_of=first)
    assert sorted(line.split(", ")[2] for line in listing.splitlines()) == ["infra0", "infra1", "infra2"]
    assert listing.count("started") == 3


def test_clones_share_neither_machine_id_nor_keys(clones: Clones) -> None:
    one, other = clones.hosts[:2]
    assert one.read("/etc/machine-id") != other.read("/etc/machine-id")
    assert one.read("/etc/ssh/ssh_host_ecdsa_key.pub") != other.read("/etc/ssh/ssh_host_ecdsa_key.pub")
    assert one.read("/etc/kubernetes/pki/etcd/server.key") != other.read("/etc/kubernetes/pki/etcd/server.key")


def test_first_boot_disables_its_unit_and_deletes_the_bundle(clones: Clones) -> None:
    for host in clones.hosts[:2]:
        enabled = host.exec(["systemctl", "is-enabled", "bundlegen-firstboot"], check=False).stdout.strip()
        assert enabled == "disabled"
        # The bundle is deleted after the install because it contains private keys.
        assert list(host.path(FIRSTBOOT_DIR).iterdir()) == []
