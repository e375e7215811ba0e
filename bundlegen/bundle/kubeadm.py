"""What kubeadm is told of a control plane, and the images that it starts there. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from bundlegen.addresses import API_SERVER_PORT, format_url_host
from bundlegen.bundle import member
from bundlegen.layout import pki_path
from bundlegen.pki import catalog

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster
    from bundlegen.spec.sections import ControlPlane, ControlPlaneHost

_PROGRAMS: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
API_SERVER_CLIENT_BASE_NAME: Final = next(
    each.base_name for each in catalog.CATALOG if each.name == catalog.APISERVER_ETCD_CLIENT
)
"""The client pair of API servers, below the PKI folder."""


def build_init_configuration(cluster: Cluster, host: ControlPlaneHost) -> dict[str, Any]:
    """InitConfiguration: what is about this host alone."""
    return {
        "apiVersion": cluster.kubernetes.api_version,
        "kind": "InitConfiguration",
        "nodeRegistration": {"name": host.name, "criSocket": cluster.kubelet.container_runtime_endpoint},
        "localAPIEndpoint": {"advertiseAddress": host.address, "bindPort": API_SERVER_PORT},
    }


def build_cluster_configuration(cluster: Cluster, section: ControlPlane) -> dict[str, Any]:
    """ClusterConfiguration, whole: what is left out of it would be gone from the cluster when it is uploaded again."""
    return {
        "apiVersion": cluster.kubernetes.api_version,
        "kind": "ClusterConfiguration",
        "kubernetesVersion": cluster.kubernetes_version,
        "controlPlaneEndpoint": section.endpoint or f"{format_url_host(section.hosts[0].address)}:{API_SERVER_PORT}",
        **section.cluster_configuration,
        "etcd": {
            "external": {
                "endpoints": [member.client_url(cluster, host) for host in cluster.hosts],
                "caFile": pki_path(f"{catalog.CA_SPEC.base_name}.crt"),
                "certFile": pki_path(f"{API_SERVER_CLIENT_BASE_NAME}.crt"),
                "keyFile": pki_path(f"{API_SERVER_CLIENT_BASE_NAME}.key"),
            }
        },
    }


def list_control_plane_images(cluster: Cluster) -> tuple[str, ...]:
    """The images that kubeadm of this version starts on a control plane, and on nodes, as it lists them itself."""
    section, facts = cluster.control_plane, cluster.kubernetes
    if section is None:
        return ()
    default = facts.default_repository
    # kubeadm takes what has no value for absent
    own = section.cluster_configuration.get("imageRepository") or default
    asked = section.cluster_configuration.get("dns")
    asked = asked if isinstance(asked, dict) else {}
    # only in kubeadm's own repository CoreDNS has a folder (kubeadm app/images/images.go, GetDNSImage)
    dns = asked.get("imageRepository") or (f"{own}/coredns" if own == default else own)
    tag = asked.get("imageTag") or facts.dns_tag
    programs = (f"{own}/{name}:{cluster.kubernetes_version}" for name in _PROGRAMS)
    return (*programs, f"{dns}/coredns:{tag}", f"{own}/pause:{facts.pause_tag}")
