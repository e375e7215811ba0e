"""Rules about control planes: kubeadm reads their configuration as it is meant."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from bundlegen.addresses import InvalidValueError, invalid_value_error
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding, did_you_mean
from bundlegen.spec.types import validate_image_repository, validate_image_tag

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_HOSTS: Final[FieldPath] = ("controlPlane", "hosts")
_CONFIGURATION: Final[FieldPath] = ("controlPlane", "clusterConfiguration")
_FOLLOWS: Final = {
    "apiVersion": "it follows from kubernetesVersion",
    "certificatesDir": "it is /etc/kubernetes/pki",
    "controlPlaneEndpoint": "write controlPlane.endpoint",
    "etcd": "it is this cluster",
    "kind": "it is ClusterConfiguration",
    "kubernetesVersion": "it is the one of this specification",
}
"""What of ClusterConfiguration has a place of its own, and which."""
_KNOWN: Final = (
    "apiServer",
    "clusterName",
    "controllerManager",
    "dns",
    "featureGates",
    "imageRepository",
    "networking",
    "scheduler",
)
_KNOWN_SINCE_V1BETA4: Final = (
    "caCertificateValidityPeriod",
    "certificateValidityPeriod",
    "encryptionAlgorithm",
    "proxy",
)
_COMPONENTS: Final = ("apiServer", "controllerManager", "scheduler")
_MAPPINGS: Final = (*_COMPONENTS, "dns", "networking")


def endpoint_outlives_a_host(cluster: Cluster) -> Iterator[SpecFinding]:
    """Nodes know one endpoint alone, and it is in the certificates."""
    section = cluster.control_plane
    if section is not None and section.endpoint is None and len(section.hosts) > 1:
        message = f"no endpoint: nodes will reach all API servers by {section.hosts[0].name}, and by nobody without it"
        hint = "add endpoint: a name or a load balancer that leads to all of them"
        yield SpecFinding(("controlPlane",), message, hint, is_warning=True)


def configuration_is_kubeadms(cluster: Cluster) -> Iterator[SpecFinding]:
    """kubeadm only warns of a field that it does not know, and goes on without it."""
    section = cluster.control_plane
    if section is None:
        return
    facts = cluster.kubernetes
    known = (*_KNOWN, *(_KNOWN_SINCE_V1BETA4 if facts.has_extra_args_list else ()))
    api = facts.api_version.rpartition("/")[2]
    for name, value in section.cluster_configuration.items():
        if name in _FOLLOWS:
            yield SpecFinding((*_CONFIGURATION, name), "has a place of its own", f"remove it: {_FOLLOWS[name]}")
        elif name not in known:
            hint = did_you_mean(name, known, f"known here: {', '.join(known)}")
            message = f"is no field of kubeadm's ClusterConfiguration ({api})"
            yield SpecFinding((*_CONFIGURATION, name), message, hint, depends_on=(("kubernetesVersion",),))
        elif name in _MAPPINGS and not isinstance(value, dict | None):
            yield SpecFinding((*_CONFIGURATION, name), "must be a mapping", "write its fields as kubeadm has them")
    for name in _COMPONENTS:
        component = section.cluster_configuration.get(name)
        arguments = component.get("extraArgs") if isinstance(component, dict) else None
        if arguments is None or isinstance(arguments, list if facts.has_extra_args_list else dict):
            continue
        message = f"is not as kubeadm reads it ({api})"
        hint = 'a list: [{name: v, value: "2"}]' if facts.has_extra_args_list else 'a mapping: {v: "2"}'
        path = (*_CONFIGURATION, name, "extraArgs")
        yield SpecFinding(path, message, f"write {hint}", depends_on=(("kubernetesVersion",),))


def images_can_be_pulled(cluster: Cluster) -> Iterator[SpecFinding]:
    """kubeadm takes any text for the name of an image, and only the container runtime refuses it."""
    configuration = cluster.control_plane.cluster_configuration if cluster.control_plane else {}
    dns = configuration.get("dns")
    for path, value, check in (
        (("imageRepository",), configuration.get("imageRepository"), validate_image_repository),
        (
            ("dns", "imageRepository"),
            dns.get("imageRepository") if isinstance(dns, dict) else None,
            validate_image_repository,
        ),
        (("dns", "imageTag"), dns.get("imageTag") if isinstance(dns, dict) else None, validate_image_tag),
    ):
        if value in (None, ""):
            continue  # absent to kubeadm
        try:
            if not isinstance(value, str):
                raise invalid_value_error(str(value), "must be text", f'quote it: "{value}"')
            check(value)
        except InvalidValueError as error:
            yield SpecFinding((*_CONFIGURATION, *path), error.message, error.hint)


def services_have_its_family(cluster: Cluster) -> Iterator[SpecFinding]:
    """An API server does not start where its services have addresses of another family than its own."""
    section = cluster.control_plane
    if section is None or ":" not in section.hosts[0].address:
        return
    networking = section.cluster_configuration.get("networking") or {}
    if isinstance(networking, dict) and ":" not in str(networking.get("serviceSubnet", "")):
        message = "services would have IPv4 addresses, and API servers with IPv6 addresses do not start then"
        hint = "add networking: {serviceSubnet: fd00:10:96::/112}"
        yield SpecFinding(_CONFIGURATION, message, hint, depends_on=((*_HOSTS, 0, "address"),))


RULES: Final[tuple[Rule, ...]] = (
    endpoint_outlives_a_host,
    configuration_is_kubeadms,
    images_can_be_pulled,
    services_have_its_family,
)
