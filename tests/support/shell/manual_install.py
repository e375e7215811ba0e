"""Simulation of a member that was set up by following the kubeadm guide, without bundlegen."""

from tests.support.shell.change_payloads import THREE_MEMBERS
from tests.support.shell.members import PEER_NAMES, compute_cluster_id
from tests.support.shell.payload import DROP_IN, KUBELET_CONFIG, PKI, POD_MANIFEST, Payload


def install_member_manually(host, **changes):
    """Start infra0 in a three-member cluster, without a cluster token and without the guard."""
    files = Payload(members=THREE_MEMBERS, **changes).files
    for path, (mode, content) in files.items():
        if path.startswith((f"{PKI}/", POD_MANIFEST, KUBELET_CONFIG, DROP_IN)):
            lines = [line for line in content.splitlines(keepends=True) if b"ExecStartPre" not in line]
            file = host.path(path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(b"".join(line for line in lines if b"initial-cluster-token" not in line))
            file.chmod(int(mode, 8))
    for arguments in (("daemon-reload",), ("enable", "kubelet.service"), ("restart", "kubelet.service")):
        host.execute("/usr/local/sbin/systemctl", *arguments)
    # Publishing the client URLs is the last step of etcd's startup.
    host.wait_until(lambda: any(b"clientURLs" in wal.read_bytes() for wal in host.path("/var/lib/etcd").rglob("*.wal")))
    for name in PEER_NAMES:
        host.set_stub(f"{name}/cluster", f"{int(compute_cluster_id(*THREE_MEMBERS.values(), token='etcd-cluster')):x}")
