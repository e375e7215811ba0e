"""A cluster of three that has run since its first day: what is done to it later, and what is seen of it meanwhile."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess

from cryptography import x509

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session, at_once
from tests.e2e.rig.tree import Tree
from tests.e2e.rig.writer import CREDENTIALS, Writer, keys_of
from tests.support.e2e.clusters import GUIDE_ADDRESSES, USB_DIR, BuiltCluster, ClusterHost, run_bundle

HEALTH = "/usr/local/sbin/bundlegen-health"
CONTROL_PLANES_READY = "--control-planes-ready"
PKI = "/etc/kubernetes/pki"
_PORTS = {2379: "server", 2380: "peer"}
_PEER = f"-cert {PKI}/etcd/peer.crt -key {PKI}/etcd/peer.key"
_CLIENT = "apiserver-etcd-client"
# For a script of bash, which must not find itself. What the run had started may live on, and holds the lock as long.
KILL_INSTALLER_SCRIPT = "pkill -9 -f '[i]nstall.sh'; flock --timeout 30 /run/bundlegen/lock true; wait"


@dataclass(frozen=True)
class RunningCluster:
    """A cluster of three that has run since its first day."""

    cluster: BuiltCluster
    hosts: dict[str, Host]
    session: Session
    credentials: Path

    def build_with_etcd_flags(self, **extra_args: str) -> BuiltCluster:
        """The next change: etcd with these flags."""
        return self.cluster.edit_and_build(etcd={"extraArgs": extra_args})

    def run(self, change: BuiltCluster, name: str, *words: str, expect: int | None = 0) -> CompletedProcess[str]:
        return run_bundle(self.hosts[name], change.bundle(name), *words, expect=expect)

    def run_installed_script(self, name: str, *words: str) -> CompletedProcess[str]:
        """What stays on a host does this, without a stick."""
        return self.hosts[name].exec(["bash", f"/var/lib/bundlegen/{self.cluster.name}/bundle/install.sh", *words])

    def pids(self) -> dict[str, str]:
        """Of etcd and kubelet, by host."""
        words = ["pgrep", "--exact", "etcd|kubelet"]
        return {name: host.exec(words).stdout for name, host in self.hosts.items()}

    def background_writer(self) -> Writer:
        return Writer(self.session, self.cluster.endpoints.split(","), self.credentials)

    def update_client_credentials(self, change: BuiltCluster) -> None:
        """The control planes get what the first round of another CA has for them, each file in one step."""
        folder = change.change_dir / "control-plane"
        for name, target in zip(("ca.crt", f"{_CLIENT}.crt", f"{_CLIENT}.key"), CREDENTIALS, strict=True):
            shutil.copyfile(folder / name, self.credentials / f"{target}.new")
        for target in reversed(CREDENTIALS):
            (self.credentials / f"{target}.new").rename(self.credentials / target)

    def hosts_leader_last(self) -> list[str]:
        """The hosts by name, the one whose member leads at the end."""
        leader = self.leader()
        return [*(name for name in self.hosts if name != leader), leader]

    def etcd_flags(self, name: str) -> list[str]:
        host = self.hosts[name]
        (etcd,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
        return host.exec(["cat", f"/proc/{etcd}/cmdline"]).stdout.split("\0")

    def leader(self) -> str:
        """The host whose member leads, by the metric that only its own member has as 1."""
        words = [
            "bash",
            "-c",
            "exec 3<>/dev/tcp/127.0.0.1/2381; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3",
        ]
        found = [name for name, host in self.hosts.items() if "\netcd_server_is_leader 1\n" in host.exec(words).stdout]
        assert len(found) == 1
        return found[0]

    def snapshot(self, name: str, *, times: bool) -> Tree:
        """What a change is accountable for: not etcd's data, what is known of the member, receipts and the stick."""
        state = f"/var/lib/bundlegen/{self.cluster.name}"
        without = [USB_DIR, "/var/lib/etcd", f"{state}/receipts", f"{state}/member"]
        return self.hosts[name].snapshot(without=without, times=times)


def install_all(cluster: BuiltCluster, hosts: Mapping[str, Host]) -> None:
    """Each host runs its bundle, all at once; returns when all say that the cluster is healthy."""
    at_once([partial(run_bundle, host, cluster.bundle(name)) for name, host in hosts.items()])
    at_once([partial(host.exec, [HEALTH, "--cluster", "--wait", "60"]) for host in hosts.values()])


def start_cluster(
    cluster: BuiltCluster, boot: Callable[..., list[Host]], session: Session, client: Path
) -> RunningCluster:
    """Its first day, on all hosts at once; ``client``: a folder for a control plane's credentials."""
    hosts = {host.name: host for host in boot(cluster)}
    install_all(cluster, hosts)
    return RunningCluster(cluster, hosts, session, keys_of(hosts["infra0"], client))


def start_single_member(
    first: BuiltCluster, boot: Callable[..., list[Host]], session: Session, client: Path
) -> RunningCluster:
    """The first day of a cluster of one, with the bundles that add the guide's other two, whose hosts have booted."""
    members = tuple(ClusterHost(f"infra{index}", address) for index, address in enumerate(GUIDE_ADDRESSES))
    cluster = replace(first, hosts=members)
    hosts = {host.name: host for host in boot(cluster)}
    run_bundle(hosts["infra0"], first.bundle(0))
    changed = cluster.edit_and_build(hosts=[{"name": each.name, "address": each.address} for each in members])
    return RunningCluster(changed, hosts, session, keys_of(hosts["infra0"], client))


def served_cert_serials(host: Host) -> dict[int, int]:
    """The serial number that is shown on each port."""
    address = host.spec.addresses[0].partition("/")[0]
    found = {}
    for port in _PORTS:
        words = f"openssl s_client -connect {address}:{port} {_PEER} < /dev/null 2> /dev/null | openssl x509"
        pem = host.exec(["bash", "-c", words]).stdout
        found[port] = x509.load_pem_x509_certificate(pem.encode()).serial_number
    return found


def installed_cert_serials(host: Host) -> dict[int, int]:
    return {
        port: x509.load_pem_x509_certificate(host.read(f"{PKI}/etcd/{name}.crt").encode()).serial_number
        for port, name in _PORTS.items()
    }


def wait_until(true: Callable[[], bool], patience: float = 120) -> None:
    """Wait until that is so."""
    deadline = time.monotonic() + patience
    while not true():
        assert time.monotonic() < deadline, "it never came to that"
        time.sleep(0.1)
