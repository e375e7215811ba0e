"""A member as the guide has it, which no bundle has made."""

from tests.support.shell.change_payloads import THREE_MEMBERS
from tests.support.shell.members import PEER_NAMES, compute_cluster_id
from tests.support.shell.payload import DROP_IN, KUBELET_CONFIG, PKI, POD_MANIFEST, Payload


def install_member_manually(host, **changes):
    """A member of three as the guide has it: kubeadm's manifest without a token, and a drop-in without a guard."""
    files = Payload(members=THREE_MEMBERS, **changes).files
    for path, (mode, content) in files.items():
        if path.startswith((f"{PKI}/", POD_MANIFEST, KUBELET_CONFIG, DROP_IN)):
            lines = [line for line in content.splitlines(keepends=True) if b"ExecStartPre" not in line]
            place = host.path(path)
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_bytes(b"".join(line for line in lines if b"initial-cluster-token" not in line))
            place.chmod(int(mode, 8))
    for words in (("daemon-reload",), ("enable", "kubelet.service"), ("restart", "kubelet.service")):
        host.execute("/usr/local/sbin/systemctl", *words)
    # the last that etcd writes when it starts
    host.wait_until(lambda: any(b"clientURLs" in log.read_bytes() for log in host.path("/var/lib/etcd").rglob("*.wal")))
    for name in PEER_NAMES:
        host.set_stub(f"{name}/cluster", f"{int(compute_cluster_id(*THREE_MEMBERS.values(), token='etcd-cluster')):x}")
