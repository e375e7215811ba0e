"""A Kubernetes cluster that was set up without bundlegen, with encrypted Secrets and its own etcd."""

from __future__ import annotations

import base64
import json
import os
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from tests.e2e.rig import cache, images
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.e2e.rig.hardening import Hardening
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.e2e import control_planes
from tests.support.e2e.control_planes import CONTROL_PLANE_ADDRESSES, ENDPOINT_NAME, SKIP_ADDONS

KUBECTL = "kubectl --kubeconfig /etc/kubernetes/admin.conf --request-timeout 20s"
ENCRYPTION_DIR = "/etc/kubernetes/encryption"
ENCRYPTION_SETTINGS: dict[str, Any] = {
    "extraArgs": [{"name": "encryption-provider-config", "value": f"{ENCRYPTION_DIR}/config.yaml"}],
    "extraVolumes": [{"name": "encryption", "hostPath": ENCRYPTION_DIR, "mountPath": ENCRYPTION_DIR, "readOnly": True}],
}
"""The ``apiServer`` section of the cluster's ClusterConfiguration."""
HARDENED_SETTINGS = ENCRYPTION_SETTINGS | {
    "extraArgs": [
        *ENCRYPTION_SETTINGS["extraArgs"],
        {"name": "anonymous-auth", "value": "false"},
        {"name": "profiling", "value": "false"},
        {"name": "tls-min-version", "value": "VersionTLS13"},
    ]
}
"""The same section, with flags that the CIS benchmark recommends."""
_PATCHES_DIR = "/root/patches"
_SERVICE_PKI = "/etc/ssl/etcd"


@dataclass(frozen=True)
class OldCluster:
    """The control planes of the cluster, by name."""

    hosts: Mapping[str, Host]
    version: str

    @classmethod
    def boot(
        cls, session: Session, binaries: Binaries, layers: tuple[Path, ...], directory: Path, count: int
    ) -> OldCluster:
        """Boot ``count`` hosts with packages and images. ``directory`` becomes the layer that provides kubectl."""
        kubectl, servers = control_planes.require_control_plane_binaries(binaries)
        (directory / "usr/bin").mkdir(parents=True)
        shutil.copy2(kubectl / "kubectl", directory / "usr/bin")
        names = run([binaries.kubeadm, "config", "images", "list", "--kubernetes-version", binaries.version]).stdout
        pod_images = [name for name in names.split() if name not in (binaries.etcd_image, binaries.pause_image)]
        archives = (images.control_plane_archive(pod_images, servers), *control_planes.member_images(binaries))
        specs = [HostSpec(name, (f"{address}/24",)) for name, address in CONTROL_PLANE_ADDRESSES.items()]
        hosts = session.boot(specs[:count], (directory, *layers), archives, Hardening(has_firewall=False))
        key = {"name": "first", "secret": base64.b64encode(os.urandom(32)).decode()}
        encryption = {
            "apiVersion": "apiserver.config.k8s.io/v1",
            "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}, {"identity": {}}]}],
        }
        for host in hosts:
            host.exec(["bash", "-euc", control_planes.read_manual_commands()[0]])
            _add_endpoint_name(host)
            host.write(f"{ENCRYPTION_DIR}/config.yaml", yaml.safe_dump(encryption), 0o600)
        return cls({host.name: host for host in hosts}, binaries.version)

    def on(self, name: str, command: str) -> str:
        """Run a shell command on a control plane, and return its standard output."""
        return self.hosts[name].exec(["bash", "-euc", command], timeout=600).stdout

    def reboot(self) -> None:
        """Cut the power of each control plane, and boot it again."""
        for host in self.hosts.values():
            host.power_off()
            host.boot()
            # A test host gets a new /etc/hosts at each boot.
            _add_endpoint_name(host)

    def start_with_stacked_etcd(self) -> None:
        """Run ``kubeadm init`` on the first host, and join the others."""
        self._init({}, "--upload-certs")
        for name in list(self.hosts)[1:]:
            key = self.on("cp0", "kubeadm init phase upload-certs --upload-certs --config /root/old.yaml").split()[-1]
            join = self.on("cp0", "kubeadm token create --print-join-command").strip()
            address = CONTROL_PLANE_ADDRESSES[name]
            self.on(name, f"{join} --control-plane --certificate-key {key} --apiserver-advertise-address {address}")

    def start_hardened(self) -> None:
        """Run ``kubeadm init`` with hardened settings and a larger quota, and edit a manifest as people do."""
        # kubelet's HTTP probes are anonymous.
        probe = {"httpGet": None, "tcpSocket": {"host": CONTROL_PLANE_ADDRESSES["cp0"], "port": 6443}}
        probes = {f"{kind}Probe": dict(probe) for kind in ("startup", "liveness", "readiness")}
        patch = {"spec": {"containers": [{"name": "kube-apiserver", **probes}]}}
        self.hosts["cp0"].write(f"{_PATCHES_DIR}/kube-apiserver.json", json.dumps(patch))
        etcd = {"local": {"extraArgs": [{"name": "quota-backend-bytes", "value": str(8 << 30)}]}}
        self._init({"apiServer": HARDENED_SETTINGS, "etcd": etcd}, "")
        manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml"
        self.on("cp0", f"""sed -E -i.bak 's/- (--(etcd-servers|profiling)=.*)/- "\\1" # reviewed/' {manifest}""")

    def start_with_etcd_service(self) -> None:
        """Start Debian 12's etcd service on the first host, as kubespray would, and run ``kubeadm init`` with it."""
        url, pki = f"https://{CONTROL_PLANE_ADDRESSES['cp0']}:2379", f"{_SERVICE_PKI}/etcd"
        for file, directory in zip(_extract_etcd_service(), ("/usr/bin/", "/usr/lib/systemd/system/"), strict=True):
            self.hosts["cp0"].put(file, directory)
        self._write_config({"certificatesDir": _SERVICE_PKI})
        for name in ("etcd-ca", "etcd-server", "apiserver-etcd-client"):
            self.on("cp0", f"kubeadm init phase certs {name} --config /root/old.yaml")
        settings = {
            "LISTEN_CLIENT_URLS": url,
            "ADVERTISE_CLIENT_URLS": url,
            "CERT_FILE": f"{pki}/server.crt",
            "KEY_FILE": f"{pki}/server.key",
            "TRUSTED_CA_FILE": f"{pki}/ca.crt",
            "CLIENT_CERT_AUTH": "true",
        }
        self.hosts["cp0"].write(
            "/etc/default/etcd", "".join(f"ETCD_{key}={value}\n" for key, value in settings.items())
        )
        self.on(
            "cp0",
            f"useradd --system etcd; install -d -o etcd -m 0700 /var/lib/etcd; chown -R etcd {_SERVICE_PKI}; "
            "chmod 0755 /usr/bin/etcd; systemctl daemon-reload; systemctl enable --now etcd",
        )
        client = f"{_SERVICE_PKI}/apiserver-etcd-client"
        external = {
            "endpoints": [url],
            "caFile": f"{pki}/ca.crt",
            "certFile": f"{client}.crt",
            "keyFile": f"{client}.key",
        }
        # The API server works with Debian 12's etcd 3.4, although kubeadm asks for a newer one.
        self._init({"etcd": {"external": external}}, "--ignore-preflight-errors ExternalEtcdVersion")

    def _init(self, fields: Mapping[str, Any], options: str) -> None:
        self._write_config(fields)
        self.on("cp0", f"kubeadm init --config /root/old.yaml {SKIP_ADDONS} {options}")

    def _write_config(self, fields: Mapping[str, Any]) -> None:
        api = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        endpoint = {"advertiseAddress": CONTROL_PLANE_ADDRESSES["cp0"]}
        documents = [
            {**api, "kind": "InitConfiguration", "localAPIEndpoint": endpoint, "patches": {"directory": _PATCHES_DIR}},
            {
                **api,
                "kind": "ClusterConfiguration",
                "kubernetesVersion": self.version,
                "controlPlaneEndpoint": f"{ENDPOINT_NAME}:6443",
                "encryptionAlgorithm": "ECDSA-P256",
                "apiServer": ENCRYPTION_SETTINGS,
                **fields,
            },
        ]
        self.hosts["cp0"].path(_PATCHES_DIR).mkdir(exist_ok=True)
        self.hosts["cp0"].write("/root/old.yaml", yaml.safe_dump_all(documents))


def _add_endpoint_name(host: Host) -> None:
    host.write("/etc/hosts", f"{host.read('/etc/hosts')}{CONTROL_PLANE_ADDRESSES['cp0']} {ENDPOINT_NAME}\n")


def _extract_etcd_service() -> tuple[Path, Path]:
    """Return the binary and the unit file of Debian 12's etcd-server package."""

    def extract(target: Path) -> None:
        with images.extracted(target, images.OLD_ETCD_SUITE, "etcd-server") as root:
            for path in ("usr/bin/etcd", "lib/systemd/system/etcd.service"):
                shutil.copy2(root / path, target)

    directory = cache.made_once("etcd-service", [images.OLD_ETCD_SUITE], extract)
    return directory / "etcd", directory / "etcd.service"
