"""The kubeadm configuration of a control plane, and the container images that it needs. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from bundlegen.addresses import API_SERVER_PORT, format_url_host
from bundlegen.bundle import member
from bundlegen.layout import ROLE_CONTROL_PLANE, Role, pki_path
from bundlegen.pki import catalog
from bundlegen.spec.kubeadm_arguments import drop_link_flags

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster
    from bundlegen.spec.sections import ControlPlane, ControlPlaneHost

_COMPONENTS: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
API_SERVER_CLIENT_BASE_NAME: Final = next(
    spec.base_name for spec in catalog.CATALOG if spec.name == catalog.APISERVER_ETCD_CLIENT
)
"""The path of the API server's client certificate and key, relative to the PKI directory and without a suffix."""


def build_init_configuration(cluster: Cluster, host: ControlPlaneHost) -> dict[str, Any]:
    """Return kubeadm's InitConfiguration, which holds the settings specific to one control plane."""
    return {
        "apiVersion": cluster.kubernetes.api_version,
        "kind": "InitConfiguration",
        "nodeRegistration": {"name": host.name, "criSocket": cluster.kubelet.container_runtime_endpoint},
        "localAPIEndpoint": {"advertiseAddress": host.address, "bindPort": API_SERVER_PORT},
    }


def build_cluster_configuration(cluster: Cluster, section: ControlPlane) -> dict[str, Any]:
    """Return kubeadm's ClusterConfiguration, with this cluster as its external etcd.

    The result must be complete: uploading it replaces the stored configuration, so any omitted setting would be lost.
    """
    return {
        "apiVersion": cluster.kubernetes.api_version,
        "kind": "ClusterConfiguration",
        "kubernetesVersion": cluster.kubernetes_version,
        "controlPlaneEndpoint": section.endpoint or f"{format_url_host(section.hosts[0].address)}:{API_SERVER_PORT}",
        **drop_link_flags(section.cluster_configuration),
        "etcd": {
            "external": {
                "endpoints": [member.client_url(cluster, host) for host in cluster.hosts],
                "caFile": pki_path(f"{catalog.CA_SPEC.base_name}.crt"),
                "certFile": pki_path(f"{API_SERVER_CLIENT_BASE_NAME}.crt"),
                "keyFile": pki_path(f"{API_SERVER_CLIENT_BASE_NAME}.key"),
            }
        },
    }


def get_sandbox_image(cluster: Cluster, role: Role) -> str:
    """Return the pause image of the hosts with ``role``. Control planes may take it from another repository."""
    return list_control_plane_images(cluster)[-1] if role == ROLE_CONTROL_PLANE else member.pause_image(cluster)


def list_control_plane_images(cluster: Cluster) -> tuple[str, ...]:
    """Return the images that ``kubeadm config images list`` prints, or none if there are no control planes."""
    section, release = cluster.control_plane, cluster.kubernetes
    if section is None:
        return ()
    default_repository = release.default_repository
    # kubeadm treats an empty value as unset.
    repository = section.cluster_configuration.get("imageRepository") or default_repository
    dns = section.cluster_configuration.get("dns")
    dns = dns if isinstance(dns, dict) else {}
    # CoreDNS has a subdirectory only in the default repository (kubeadm app/images/images.go, GetDNSImage).
    default_dns_repository = f"{repository}/coredns" if repository == default_repository else repository
    dns_repository = dns.get("imageRepository") or default_dns_repository
    dns_tag = dns.get("imageTag") or release.dns_tag
    components = (f"{repository}/{name}:{cluster.kubernetes_version}" for name in _COMPONENTS)
    return (*components, f"{dns_repository}/coredns:{dns_tag}", f"{repository}/pause:{release.pause_tag}")
