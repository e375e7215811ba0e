"""The manual's cluster with the defaults, from the downloads to a healthy cluster on bare hosts.

The connected machine is this one. The test's network namespace has a registry that skopeo uses as a mirror, and a web
server with the release files. A wrapper around this checkout replaces the standalone binary, which the packaging tests
cover. Finally, the members run the host commands from the other pages in ``manual.E2E_PAGES``.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from bundlegen import __version__
from bundlegen.spec.starter import ETCD_TAG
from tests.e2e.rig import images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.cgroups import cgroups_are_v2
from tests.e2e.rig.host import Host
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session
from tests.support import manual
from tests.support.builds import BUNDLEGEN_ARGV, ROOT
from tests.support.download_server import list_release_pages
from tests.support.e2e.bare_hosts import boot_bare_hosts, containerd_archive
from tests.support.e2e.clusters import BuiltCluster, ClusterHost, copy_bundle_to_host

pytestmark = pytest.mark.long("test_bare_host.py covers the installation")


BINARY_NAME = f"bundlegen-{__version__}-linux-x86_64"
UPSTREAM, REGISTRY = "registry.k8s.io", "127.0.0.1:5000"
MIRROR_PORT = 5001
CONTAINERD_VERSION = "1.7.24"


@pytest.fixture(scope="module")
def workdir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create the working directory, with a wrapper in place of the standalone binary."""
    directory = tmp_path_factory.mktemp("guide")
    command = f'exec {shlex.join(BUNDLEGEN_ARGV)} "$@"'
    root = shlex.quote(str(ROOT))
    for name in (BINARY_NAME, "bundlegen"):
        (directory / name).write_text(f"#!/bin/sh\nexport PYTHONPATH={root}\n{command}\n")
        (directory / name).chmod(0o755)
    return directory


@pytest.fixture(scope="module")
def registry_mirror(session: Session, archives: tuple[Path, ...], workdir: Path, binaries: Binaries) -> Iterator[None]:
    """Serve this Kubernetes version's images from a local registry that skopeo uses as a mirror."""
    (workdir / "registry.yml").write_text(
        yaml.safe_dump(
            {
                "version": 0.1,
                "log": {"level": "error"},
                "storage": {"filesystem": {"rootdirectory": str(workdir / "registry")}},
                "http": {"addr": REGISTRY},
            }
        )
    )
    settings = workdir / ".config/containers/registries.conf"
    settings.parent.mkdir(parents=True)
    settings.write_text(
        f'[[registry]]\nlocation = "{UPSTREAM}"\n[[registry.mirror]]\nlocation = "{REGISTRY}"\ninsecure = true\n'
    )
    argv = session.entering([images.registry_program(), "serve", str(workdir / "registry.yml")])
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as registry:
        try:
            for archive, image in zip(archives, (f"{UPSTREAM}/etcd:{ETCD_TAG}", binaries.pause_image), strict=True):
                _push(session, archive, f"{REGISTRY}/{image.partition('/')[2]}")
            yield
        finally:
            registry.kill()


@pytest.fixture(scope="module")
def release_mirror(session: Session, workdir: Path, binaries: Binaries) -> Iterator[None]:
    """Serve the release files under their upstream paths."""
    paths = {"kubelet": binaries.kubelet, "kubeadm": binaries.kubeadm, "runc": rootfs() / "usr/sbin/runc"}
    files = {name: path.read_bytes() for name, path in (paths | {"containerd": containerd_archive()}).items()}
    for url, content in list_release_pages(files, binaries.version, CONTAINERD_VERSION).items():
        page = workdir / f"mirror{url}"
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_bytes(content)
    argv = session.entering(
        [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", workdir / "mirror", str(MIRROR_PORT)]
    )
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            session.run(["curl", "-fs", "--retry", "6", "--retry-connrefused", f"http://127.0.0.1:{MIRROR_PORT}/"])
            yield
        finally:
            server.kill()


def _push(session: Session, archive: Path, image: str) -> None:
    for attempt in range(20):
        argv = ["skopeo", "copy", "--dest-tls-verify=false", f"docker-archive:{archive}", f"docker://{image}"]
        result = session.run(argv, check=False)
        if result.returncode == 0:
            return
        assert "refused" in result.stderr, result.stderr
        time.sleep(0.1 * attempt)
    raise AssertionError("the registry does not answer")


def run_script(session: Session, workdir: Path, script: str) -> str:
    """Run a script in the working directory, in a network namespace that can reach only the local servers."""
    environment = {"HOME": str(workdir), "PATH": f"{workdir}:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}
    environment |= dict.fromkeys(("KUBERNETES_URL", "GITHUB_URL"), f"http://127.0.0.1:{MIRROR_PORT}")
    environment["CONTAINERD_VERSION"] = CONTAINERD_VERSION
    return session.run(["sh", "-euc", f"cd {shlex.quote(str(workdir))}\n{script}"], env=environment).stdout


@pytest.mark.usefixtures("registry_mirror", "release_mirror")
def test_air_gap_guide_produces_a_healthy_cluster(
    session: Session, workdir: Path, kubernetes_version: str, request: pytest.FixtureRequest
) -> None:
    init_command, download_commands, build_command, install_commands = (
        manual.stay_in_directory(text) for _, text in manual.list_default_steps()
    )
    assert run_script(session, workdir, init_command) == ""
    set_kubernetes_version(workdir / "cluster.yaml", kubernetes_version)
    run_script(session, workdir, download_commands)

    run_script(session, workdir, f"sha256sum {BINARY_NAME} > SHA256SUMS")
    (setup_commands,) = (block.text for block in manual.read_code_blocks(manual.INSTALL_PAGE, "As a single file"))
    assert run_script(session, workdir, setup_commands) == f"{BINARY_NAME}: OK\nbundlegen {__version__}\n"

    run_script(session, workdir, build_command)
    assert run_script(session, workdir, "bundlegen verify out/prod-etcd/create").endswith(": good\n")

    spec = yaml.safe_load((workdir / "cluster.yaml").read_text())
    members = tuple(ClusterHost(host["name"], host["address"]) for host in spec["hosts"])
    cluster = BuiltCluster(spec["name"], workdir, members, 2379)
    hosts = list(boot_bare_hosts(session, [(host.name, host.address) for host in members]).values())
    request.addfinalizer(lambda: session.discard(hosts))
    for host in hosts:
        bundle_path = copy_bundle_to_host(host, cluster.bundle(host.name))
        for line in manual.adapt_host_block(install_commands, ".").replace("infra0", host.name).splitlines():
            host.exec(["sh", "-c", f"cd {shlex.quote(str(Path(bundle_path).parent))} && {line}"], timeout=400)
    for host in hosts:
        host.exec(["bundlegen-health", "--cluster", "--wait", "60"])
    for page in sorted(manual.E2E_PAGES):
        for kind, text in manual.read_code_blocks(page):
            if kind == "sh host":
                host = hosts["infra1" in text]
                commands = manual.adapt_host_block(text, ".")
                host.exec(["bash", "-euc", f"cd {shlex.quote(str(Path(bundle_path).parent))}\n{commands}"], timeout=400)
    leader_host, follower_id = find_leader_and_follower(hosts)
    # The manual says that a downgrade needs etcd 3.6, which the tests have only if you give them its image.
    minor = int(leader_host.exec(["bundlegen-etcdctl", "version"]).stdout.rpartition("API version: 3.")[2])
    for command in manual.inline_commands_for("etcdctl"):
        if minor >= 6 or " downgrade " not in command:
            adapted = command.replace(" ID", f" {follower_id:x}").replace("enable 3.6", f"enable 3.{minor - 1}")
            leader_host.exec(["bash", "-euc", adapted])


def find_leader_and_follower(hosts: list[Host]) -> tuple[Host, int]:
    """Return the leader's host and the member ID of a follower."""
    by_role = {}
    for host in hosts:
        (endpoint,) = json.loads(host.exec(["bundlegen-etcdctl", "endpoint", "status", "--write-out", "json"]).stdout)
        member_id = endpoint["Status"]["header"]["member_id"]
        by_role["leader" if member_id == endpoint["Status"]["leader"] else "follower"] = (host, member_id)
    return by_role["leader"][0], by_role["follower"][1]


def set_kubernetes_version(spec: Path, version: str) -> None:
    """Adapt the specification to the hosts' Kubernetes version and this machine's cgroup version."""
    text = re.sub(r"^kubernetesVersion: \S+$", f"kubernetesVersion: {version}", spec.read_text(), flags=re.MULTILINE)
    if int(version.split(".")[1]) >= 35 and not cgroups_are_v2():
        text += "kubelet: {extraConfig: {failCgroupV1: false}}\n"
    spec.write_text(text)
