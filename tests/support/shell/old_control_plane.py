"""A sandbox host that is a kubeadm control plane of another etcd cluster.

Both etcd clusters and kubeadm are real. kubelet, the API server, kubectl's requests and upgrades are fakes.
"""

from __future__ import annotations

import shutil
import subprocess
from typing import Any

import yaml

from tests.e2e.rig import images, kubernetes
from tests.support.prerequisites import require_command, skip_or_fail_in_ci
from tests.support.shell.control_plane import ControlPlanePayload
from tests.support.shell.payload import (
    KUBEADM_CONFIG,
    PKI,
    POD_MANIFEST,
    encode_cert_pem,
    encode_key_pem,
    get_leaf_pair,
    get_test_ca,
)
from tests.support.shell.sandbox import Sandbox

ADDRESS, PEER_ADDRESS, MEMBER_ADDRESS = "10.0.0.6", "10.0.0.22", "10.0.0.7"
API_MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
NEW_URL = f"https://{MEMBER_ADDRESS}:2379"
SETTINGS: dict[str, Any] = {
    "apiServer": {
        "certSANs": ["api.example.com"],
        "extraArgs": [{"name": "encryption-provider-config", "value": "/etc/enc/secret-name.yaml"}],
        "extraVolumes": [{"name": "enc", "hostPath": "/etc/enc", "mountPath": "/etc/enc", "readOnly": True}],
    },
    "networking": {"podSubnet": "10.244.0.0/16"},
}
_CLIENT_FILES = {
    "caFile": f"{PKI}/etcd/ca.crt",
    "certFile": f"{PKI}/apiserver-etcd-client.crt",
    "keyFile": f"{PKI}/apiserver-etcd-client.key",
}
_KUBEADM = """#!/bin/bash
[[ $1 == upgrade ]] || exec /tmp/kubeadm "$@"
echo "$* ${HTTPS_PROXY-}" >> /var/stub/upgrades
[[ ! -e /var/stub/new-version ]] || \\
  sed -i -E "s/(image: .*:)v.*/\\1$(< /var/stub/new-version)/" /etc/kubernetes/manifests/*
"""
_KUBECTL = """#!/bin/bash
[[ $2 != --local ]] || exec /tmp/kubectl "$@"
exec "$(< /var/stub/python)" -BS /usr/local/sbin/config_map.py "$@"
"""


def render_kubeadm_config(settings: dict[str, Any], etcd: dict[str, Any]) -> str:
    version = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
    node = {
        "nodeRegistration": {"criSocket": "unix:///run/containerd/containerd.sock"},
        "localAPIEndpoint": {"advertiseAddress": ADDRESS},
    }
    cluster = {"kubernetesVersion": kubernetes.NEWEST, "etcd": etcd, **settings}
    return yaml.safe_dump_all(
        [version | {"kind": "InitConfiguration"} | node, version | {"kind": "ClusterConfiguration"} | cluster]
    )


def make_move_in_payload(settings: dict[str, Any] = SETTINGS, **conf: str) -> ControlPlanePayload:
    """Return the control plane's payload of a first change that is a restore."""
    conf = {
        "OPERATION": "restore", "CHANGE": "1-restore",
        "MOVES_IN": "yes" if conf.get("OPERATION", "restore") == "restore" else "no",
        "MEMBERS": f"etcd0={MEMBER_ADDRESS}",
        "KUBERNETES_VERSION": kubernetes.NEWEST, "LEAST_ETCD": "3.5.0",
    } | conf  # fmt: skip
    payload = ControlPlanePayload(mode="kubeadm", with_image_script=False, conf=conf)
    for path in [path for path in payload.files if path.startswith(f"{PKI}/etcd/") and not path.endswith("ca.crt")]:
        del payload.files[path]
    endpoints = [f"https://{member.partition('=')[2]}:2379" for member in conf["MEMBERS"].split()]
    config = render_kubeadm_config(settings, {"external": {"endpoints": endpoints, **_CLIENT_FILES}})
    payload.files[KUBEADM_CONFIG] = ("0600", config.encode())
    return payload.drop_member_parts(f"cp1={PEER_ADDRESS} infra0={ADDRESS}")


class OldControlPlane:
    """A running control plane with stacked etcd, or with an external etcd without TLS."""

    def __init__(
        self, host: Sandbox, *, is_stacked: bool = True, etcd_flags: str = "", etcd_variables: str = ""
    ) -> None:
        self.host = host
        self.old_url = "https://127.0.0.1:2379" if is_stacked else "http://127.0.0.1:2379"
        self._restore_count = 0
        self._install_tools()
        self._write_key_pair("old", "/tmp/old/server", ADDRESS)
        self._write_key_pair("one", "/tmp/new/server", MEMBER_ADDRESS)
        self._write_key_pair("kubernetes", f"{PKI}/apiserver", ADDRESS)
        host.write(f"{PKI}/ca.key", encode_key_pem(get_test_ca("kubernetes").key).decode())
        if is_stacked:
            self._write_key_pair("old", f"{PKI}/apiserver-etcd-client", ADDRESS)
            host.write(f"{PKI}/etcd/ca.crt", host.path("/tmp/old/ca.crt").read_text())
            host.write(f"{PKI}/etcd/ca.key", "the previous CA key\n")
            host.write(POD_MANIFEST, "# stacked etcd\n")
        self._start_etcd("old", self.old_url, "/tmp/old/data", 2380, etcd_flags, etcd_variables)
        self._run_kubeadm({"local": {}} if is_stacked else {"external": {"endpoints": [self.old_url]}})
        host.spawn("kubelet", "/usr/local/sbin/api_server_pod.py", ADDRESS)
        self.put("old", "/registry/secrets/default/first")
        host.wait_until(lambda: host.is_listening(ADDRESS, 6443))

    def run(self, *argv: str) -> str:
        result = self.host.execute(*argv)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def put(self, cluster: str, key: str) -> None:
        """Write a key to the ``old`` or the ``new`` cluster, after waiting for it to start."""
        url, pki = self.old_url if cluster == "old" else NEW_URL, f"/tmp/{cluster}"
        tls = (f"--cacert={pki}/ca.crt", f"--cert={pki}/server.crt", f"--key={pki}/server.key")
        options = (f"--endpoints={url}", "--command-timeout=60s", *(tls if url.startswith("https") else ()))
        self.run("/tmp/etcdctl", *options, "put", key, "value")

    def restore(self, snapshot: str) -> None:
        """Start the new cluster from a snapshot, in place of any earlier one."""
        if self._restore_count:
            self.remove_new_cluster()
        self._restore_count += 1
        bump = ("--bump-revision=1000000000", "--mark-compacted")
        self.run("/tmp/etcdutl", "snapshot", "restore", snapshot, "--data-dir=/tmp/new/data", *bump)
        self._start_etcd("new", NEW_URL, "/tmp/new/data", 2390)

    def start_empty_cluster(self) -> None:
        """Start the new cluster without a snapshot."""
        self._start_etcd("new", NEW_URL, "/tmp/new/data", 2390)

    def connect_to_new_cluster(self, url: str) -> None:
        """Connect the API server and kubeadm to the new cluster by hand, with files of the site's own."""
        pki = f"{PKI}/site"
        self._write_key_pair("one", f"{pki}/api", ADDRESS)
        files = {"caFile": f"{pki}/ca.crt", "certFile": f"{pki}/api.crt", "keyFile": f"{pki}/api.key"}
        starts = len(self.list_api_server_starts())
        self._run_kubeadm({"external": {"endpoints": [url], **files}})
        self.host.wait_until(lambda: len(self.list_api_server_starts()) > starts)
        self.host.wait_until(lambda: self.host.is_listening(ADDRESS, 6443))

    def remove_new_cluster(self) -> None:
        self.run("/bin/bash", "-c", "kill -9 $(< /tmp/new/pid); rm -r /tmp/new/data")
        self.host.wait_until(lambda: not self.host.is_listening(MEMBER_ADDRESS, 2379))

    def start_member_of_other_cluster(self, snapshot: str) -> None:
        """Start an etcd at ``PEER_ADDRESS`` that has the data and the CA of the new cluster, but another cluster ID."""
        self._write_key_pair("one", "/tmp/other/server", PEER_ADDRESS)
        options = ("--data-dir=/tmp/other/data", "--initial-cluster-token=other")
        self.run("/tmp/etcdutl", "snapshot", "restore", snapshot, *options)
        self._start_etcd("other", f"https://{PEER_ADDRESS}:2379", "/tmp/other/data", 2400)

    def issue_kubernetes_certificate(self, name: str, days: int = 365) -> None:
        """Write a key pair of the Kubernetes CA to the PKI directory. A negative number of days makes it expired."""
        self._write_key_pair("kubernetes", f"{PKI}/{name}", ADDRESS, days)

    def write_kubeconfig(self, name: str, endpoint: str) -> None:
        self.host.write(f"/etc/kubernetes/{name}.conf", f"clusters:\n- cluster:\n    server: https://{endpoint}\n")

    def start_peer(self) -> None:
        """Open the API server's port on the other control plane, as one that is starting does."""
        code = f"import socket, time; s = socket.create_server(('{PEER_ADDRESS}', 6443)); time.sleep(600)"
        self.host.spawn("peer", "-c", code)
        self.host.wait_until(lambda: self.host.is_listening(PEER_ADDRESS, 6443))

    def start_serving_peer(self):
        """Start a server that answers every request to the other control plane with status 200."""
        argv = ["/usr/bin/openssl", "s_server", "-www", "-accept", f"{PEER_ADDRESS}:6443"]
        argv += ["-cert", "/tmp/new/server.crt", "-key", "/tmp/new/server.key"]
        quiet = subprocess.DEVNULL
        self.host.spawned.append(self.host.start(argv, stdin=quiet, stdout=quiet, stderr=quiet))
        self.host.wait_until(lambda: self.host.is_listening(PEER_ADDRESS, 6443))

    def lose_peer(self):
        """Stop the other control plane's server."""
        self.run("/bin/bash", "-c", "pkill -9 -f '^/usr/bin/openssl s_server'")
        self.host.wait_until(lambda: not self.host.is_listening(PEER_ADDRESS, 6443))

    def list_api_server_starts(self) -> list[str]:
        """Return the etcd endpoints with which the API server has started, oldest first."""
        return self.host.read_stub("api-starts").split()

    def read_manifests(self) -> dict[str, str]:
        """Return the manifests that kubelet reads, which are those whose names do not start with a dot."""
        return {path.name: path.read_text() for path in self.host.path(API_MANIFEST).parent.glob("[!.]*")}

    def read_stored(self) -> Any:
        return yaml.safe_load(self.host.read_stub("stored-config"))

    def read_files(self) -> dict[str, tuple[str, ...]]:
        return {path: entry for path, entry in self.host.tree().items() if path.startswith("etc/kubernetes")}

    def _install_tools(self) -> None:
        require_command("mmdebstrap")
        try:
            kubeadm = kubernetes.node_programs(kubernetes.NEWEST) / "kubeadm"
            kubectl = kubernetes.kubectl(kubernetes.NEWEST) / "kubectl"
        except kubernetes.UnavailableError as reason:
            skip_or_fail_in_ci(str(reason))
        # The binaries share /tmp with up to three etcd servers, each of which preallocates 128 MB for its WAL.
        self.run("/bin/mount", "-o", "remount,size=1g", "/tmp")
        for name in ("etcd", "etcdctl", "etcdutl"):
            shutil.copy(images.etcd_programs() / "usr/bin" / name, self.host.path("/tmp"))
        for binary in (kubeadm, kubectl):
            shutil.copy(binary, self.host.path("/tmp"))
        self.host.write("/var/stub/bin/kubeadm", _KUBEADM)
        self.host.write("/var/stub/bin/kubectl", _KUBECTL).chmod(0o755)
        for name in ("admin", "controller-manager", "scheduler"):
            self.write_kubeconfig(name, f"{ADDRESS}:6443")
        self.host.write("/etc/hosts", "127.0.0.1 localhost\n")
        for address in (MEMBER_ADDRESS, PEER_ADDRESS):
            self.run("/bin/ip", "address", "add", f"{address}/24", "dev", "lo")
        self.run("/bin/bash", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")

    def _write_key_pair(self, ca: str, base: str, address: str, days: int = 365) -> None:
        certificate, key = get_leaf_pair(ca, "etcd/server", "host", address, days)
        self.host.write(f"{base}.crt", certificate.decode())
        self.host.write(f"{base}.key", key.decode())
        if "client" not in base:
            self.host.write(f"{base.rpartition('/')[0]}/ca.crt", encode_cert_pem(get_test_ca(ca).certificate).decode())

    def _start_etcd(
        self, cluster: str, url: str, data_dir: str, peer_port: int, flags: str = "", variables: str = ""
    ) -> None:
        pki = f"/tmp/{cluster}"
        flags += f" --data-dir={data_dir} --listen-client-urls={url} --advertise-client-urls={url}"
        flags += f" --listen-peer-urls=http://127.0.0.1:{peer_port} --heartbeat-interval=20 --election-timeout=100"
        flags += f" --initial-cluster-token={cluster}"
        if url.startswith("https"):
            flags += f" --cert-file={pki}/server.crt --key-file={pki}/server.key"
            flags += f" --client-cert-auth --trusted-ca-file={pki}/ca.crt"
        self.run("/bin/bash", "-c", f"{variables} /tmp/etcd {flags} > {pki}/log 2>&1 & echo $! > {pki}/pid")
        self.host.wait_until(lambda: "serving client traffic" in self.host.path(f"{pki}/log").read_text())

    def _run_kubeadm(self, etcd: dict[str, Any]) -> None:
        self.host.write("/tmp/old/kubeadm.yaml", render_kubeadm_config(SETTINGS, etcd))
        self.run("/tmp/kubeadm", "init", "phase", "control-plane", "all", "--config=/tmp/old/kubeadm.yaml")
        documents = self.run("/tmp/kubeadm", "config", "migrate", "--old-config=/tmp/old/kubeadm.yaml")
        self.host.set_stub("stored-config", documents.rpartition("---\n")[2])
