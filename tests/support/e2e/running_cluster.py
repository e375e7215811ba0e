"""Starting a cluster on test hosts, changing it and inspecting it."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess

from cryptography import x509

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.tree import Tree
from tests.e2e.rig.writer import CREDENTIALS, Writer, keys_of
from tests.support.builds import read_installed_file
from tests.support.e2e.clusters import GUIDE_ADDRESSES, USB_DIR, BuiltCluster, ClusterHost, run_bundle

HEALTH = "/usr/local/sbin/bundlegen-health"
ETCDCTL = "/usr/local/sbin/bundlegen-etcdctl"
CONTROL_PLANES_READY = "--control-planes-ready"
PKI = "/etc/kubernetes/pki"
_PORTS = {2379: "server", 2380: "peer"}
_PEER = f"-cert {PKI}/etcd/peer.crt -key {PKI}/etcd/peer.key"
_CLIENT = "apiserver-etcd-client"
# The brackets keep pkill from matching the calling script. A child of the installer may outlive it and hold the lock.
KILL_INSTALLER_SCRIPT = "pkill -9 -f '[i]nstall.sh'; flock --timeout 30 /run/bundlegen/lock true; wait"


@dataclass(frozen=True)
class RunningCluster:
    """A cluster that is installed and running on test hosts."""

    cluster: BuiltCluster
    hosts: dict[str, Host]
    session: Session
    credentials: Path

    def build_with_etcd_flags(self, **extra_args: str) -> BuiltCluster:
        """Build a change that sets these etcd flags."""
        return self.cluster.edit_and_build(etcd={"extraArgs": extra_args})

    def run(self, change: BuiltCluster, name: str, *args: str, expect: int | None = 0) -> CompletedProcess[str]:
        return run_bundle(self.hosts[name], change.bundle(name), *args, expect=expect)

    def run_installed_script(self, name: str, *args: str) -> CompletedProcess[str]:
        """Run the installer's copy on a host, without a bundle."""
        return self.hosts[name].exec(["bash", f"/var/lib/bundlegen/{self.cluster.name}/bundle/install.sh", *args])

    def pids(self) -> dict[str, str]:
        """Return the PIDs of etcd and kubelet on each host."""
        argv = ["pgrep", "--exact", "etcd|kubelet"]
        return {name: host.exec(argv).stdout for name, host in self.hosts.items()}

    def background_writer(self, *, may_lose_writes: bool = False) -> Writer:
        endpoints = self.cluster.endpoints.split(",")
        return Writer(self.session, endpoints, self.credentials, may_lose_writes=may_lose_writes)

    def update_client_credentials(self, change: BuiltCluster) -> None:
        """Install the client credentials from the first round of a CA rotation, replacing each file atomically."""
        directory = change.change_dir / "control-plane"
        ca, certificate, key = (self.credentials / f"{target}.new" for target in CREDENTIALS)
        shutil.copyfile(directory / "ca.crt", ca)
        shutil.copyfile(directory / f"{_CLIENT}.crt", certificate)
        # The key leaves the store only in the first member's sealed bundle.
        key.write_bytes(read_installed_file(change.change_dir, change.hosts[0].name, f"{PKI}/{_CLIENT}.key") or b"")
        for target in reversed(CREDENTIALS):
            (self.credentials / f"{target}.new").rename(self.credentials / target)

    def accepts_client(self, member: int, credentials: Path) -> bool:
        """Return whether a member serves a read to a client with the credentials in this directory."""
        ca, cert, key = (credentials / name for name in CREDENTIALS)
        options = [f"--endpoints={self.cluster.endpoint(member)}", f"--cacert={ca}", f"--cert={cert}", f"--key={key}"]
        argv: list[str | Path] = [images.etcd_programs() / "usr/bin/etcdctl", *options, "get", "x"]
        return self.session.run(argv, check=False).returncode == 0

    def hosts_leader_last(self) -> list[str]:
        """Return the host names, with the leader last."""
        leader = self.leader()
        return [*(name for name in self.hosts if name != leader), leader]

    def etcd_flags(self, name: str) -> list[str]:
        host = self.hosts[name]
        (etcd,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
        return host.exec(["cat", f"/proc/{etcd}/cmdline"]).stdout.split("\0")

    def leader(self) -> str:
        """Return the name of the leader's host, according to etcd's metrics."""
        argv = [
            "bash",
            "-c",
            "exec 3<>/dev/tcp/127.0.0.1/2381; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3",
        ]
        leaders = [name for name, host in self.hosts.items() if "\netcd_server_is_leader 1\n" in host.exec(argv).stdout]
        assert len(leaders) == 1
        return leaders[0]

    def move_leader(self, name: str) -> None:
        """Make the member on this host the leader."""
        (endpoint,) = json.loads(self.hosts[name].exec([ETCDCTL, "endpoint", "status", "--write-out=json"]).stdout)
        self.hosts[self.leader()].exec([ETCDCTL, "move-leader", f"{endpoint['Status']['header']['member_id']:x}"])
        assert self.leader() == name

    def snapshot(self, name: str, *, times: bool) -> Tree:
        """Return a host's file tree without etcd's data, the member record, receipts and the USB drive."""
        state = f"/var/lib/bundlegen/{self.cluster.name}"
        without = [USB_DIR, "/var/lib/etcd", f"{state}/receipts", f"{state}/member"]
        return self.hosts[name].snapshot(without=without, times=times)


def install_all(cluster: BuiltCluster, hosts: Mapping[str, Host]) -> None:
    """Run all bundles in parallel, and wait until every host reports a healthy cluster."""
    at_once([partial(run_bundle, host, cluster.bundle(name)) for name, host in hosts.items()])
    at_once([partial(host.exec, [HEALTH, "--cluster", "--wait", "60"]) for host in hosts.values()])


def assert_clean(hosts: Iterable[Host], ignored: Sequence[str] = ("lock",)) -> None:
    """Assert that each member passes its health check, and that nothing forbids its reboot. It ends a recovery.

    Args:
        hosts: The members.
        ignored: The checks to ignore. No reboot follows, so each host would keep the next one waiting for the lock.
    """
    options = [word for name in ignored for word in ("--ignore", name)]
    for host in hosts:
        # This includes every check of a plain run.
        host.exec([HEALTH, "--before-reboot", "--accept-downtime", *options, "--wait", "60"], timeout=600)


def start_cluster(
    cluster: BuiltCluster, boot: Callable[..., list[Host]], session: Session, client: Path
) -> RunningCluster:
    """Boot the hosts and install the cluster. The client credentials are copied to the directory ``client``."""
    hosts = {host.name: host for host in boot(cluster)}
    install_all(cluster, hosts)
    return RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], client))


def start_single_member(
    first: BuiltCluster, boot: Callable[..., list[Host]], session: Session, client: Path
) -> RunningCluster:
    """Boot three hosts, install a one-member cluster, and build the change that adds the other two."""
    members = tuple(ClusterHost(f"infra{index}", address) for index, address in enumerate(GUIDE_ADDRESSES))
    cluster = replace(first, hosts=members)
    hosts = {host.name: host for host in boot(cluster)}
    run_bundle(hosts["infra0"], first.bundle(0))
    changed = cluster.edit_and_build(hosts=[{"name": member.name, "address": member.address} for member in members])
    return RunningCluster(changed, hosts, session, keys_of(hosts["infra0"], client))


def served_cert_serials(host: Host) -> dict[int, int]:
    """Return the serial number of the certificate that etcd presents on each port."""
    address = host.spec.addresses[0].partition("/")[0]
    serials = {}
    for port in _PORTS:
        script = f"openssl s_client -connect {address}:{port} {_PEER} < /dev/null 2> /dev/null | openssl x509"
        pem = host.exec(["bash", "-c", script]).stdout
        serials[port] = x509.load_pem_x509_certificate(pem.encode()).serial_number
    return serials


def installed_cert_serials(host: Host) -> dict[int, int]:
    return {
        port: x509.load_pem_x509_certificate(host.read(f"{PKI}/etcd/{name}.crt").encode()).serial_number
        for port, name in _PORTS.items()
    }


def wait_until(condition: Callable[[], bool], timeout: float = 120) -> None:
    """Poll ``condition`` until it is true, or fail after ``timeout`` seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for the condition"
        time.sleep(0.1)
