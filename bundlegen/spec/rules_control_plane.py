"""Validation rules for the ``controlPlane`` section."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.addresses import InvalidValueError, invalid_value_error
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding, did_you_mean
from bundlegen.spec.kubeadm_arguments import COMPONENTS, get_extra_args, get_flag_values, list_link_flags
from bundlegen.spec.types import validate_image_repository, validate_image_tag

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_HOSTS: Final[FieldPath] = ("controlPlane", "hosts")
_CONFIGURATION: Final[FieldPath] = ("controlPlane", "clusterConfiguration")
_MANAGED_FIELDS: Final = {
    "apiVersion": "it is derived from kubernetesVersion",
    "certificatesDir": "it is always /etc/kubernetes/pki",
    "controlPlaneEndpoint": "use controlPlane.endpoint instead",
    "etcd": "it always points to this etcd cluster",
    "kind": "it is always ClusterConfiguration",
    "kubernetesVersion": "the top-level kubernetesVersion is used",
}
"""The ClusterConfiguration fields that bundlegen sets, each with an explanation for the hint."""
_FIELDS: Final = (
    "apiServer",
    "clusterName",
    "controllerManager",
    "dns",
    "featureGates",
    "imageRepository",
    "networking",
    "scheduler",
)
_FIELDS_SINCE_V1BETA4: Final = (
    "caCertificateValidityPeriod",
    "certificateValidityPeriod",
    "encryptionAlgorithm",
    "proxy",
)
PASSED_FIELDS: Final = (*_FIELDS, *_FIELDS_SINCE_V1BETA4)
"""The ClusterConfiguration fields that ``clusterConfiguration`` passes to kubeadm."""
_MAPPING_FIELDS: Final = (*COMPONENTS, "dns", "networking")
_PROBED_PORTS: Final = {"apiServer": "6443", "controllerManager": "10257", "scheduler": "10259"}
"""The ports in kubeadm's probes (kubernetes cmd/kubeadm/app/phases/controlplane/manifests.go)."""
_ENDS_POD: Final = "so kubelet would end the Pod every few minutes"


def check_endpoint(cluster: Cluster) -> Iterator[SpecFinding]:
    """Warn if several control planes have no shared endpoint.

    Nodes use a single endpoint, and it is written into the certificates.
    """
    section = cluster.control_plane
    if section is not None and section.endpoint is None and len(section.hosts) > 1:
        message = f"endpoint is not set, so nodes lose access to the API if {section.hosts[0].name} fails"
        hint = "set endpoint to a DNS name or load balancer that covers all control planes"
        yield SpecFinding(("controlPlane",), message, hint, is_warning=True)


def check_cluster_configuration(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report unknown, reserved and malformed fields in ``clusterConfiguration``.

    kubeadm only warns about an unknown field and then ignores it.
    """
    section = cluster.control_plane
    if section is None:
        return
    release = cluster.kubernetes
    valid_fields = (*_FIELDS, *(_FIELDS_SINCE_V1BETA4 if release.has_extra_args_list else ()))
    api = release.api_version.rpartition("/")[2]
    for name, value in section.cluster_configuration.items():
        if name in _MANAGED_FIELDS:
            yield SpecFinding((*_CONFIGURATION, name), "is set by bundlegen", f"remove it; {_MANAGED_FIELDS[name]}")
        elif name not in valid_fields:
            hint = did_you_mean(name, valid_fields, f"valid fields: {', '.join(valid_fields)}")
            message = f"is not a field of kubeadm's ClusterConfiguration ({api})"
            yield SpecFinding((*_CONFIGURATION, name), message, hint, depends_on=(("kubernetesVersion",),))
        elif name in _MAPPING_FIELDS and not isinstance(value, dict | None):
            yield SpecFinding(
                (*_CONFIGURATION, name),
                "must be a mapping",
                "use the same structure as in kubeadm's ClusterConfiguration",
            )
    for name in COMPONENTS:
        arguments = get_extra_args(section.cluster_configuration, name)
        if arguments is None or isinstance(arguments, list if release.has_extra_args_list else dict):
            continue
        message = f"has the wrong format for kubeadm's {api} API"
        hint = (
            'a list, such as [{name: v, value: "2"}]' if release.has_extra_args_list else 'a mapping, such as {v: "2"}'
        )
        path = (*_CONFIGURATION, name, "extraArgs")
        yield SpecFinding(path, message, f"use {hint}", depends_on=(("kubernetesVersion",),))


def check_link_flags(cluster: Cluster) -> Iterator[SpecFinding]:
    """Warn about the API server's flags that would override its link to etcd. The bundles leave them out."""
    if cluster.control_plane and (flags := list_link_flags(cluster.control_plane.cluster_configuration)):
        message = f"has {', '.join(flags)}, which bundlegen ignores, because it links the API server to the members"
        hint = "remove it" if len(flags) == 1 else "remove them"
        yield SpecFinding((*_CONFIGURATION, "apiServer", "extraArgs"), message, hint, is_warning=True)


def check_harmful_flags(cluster: Cluster) -> Iterator[SpecFinding]:
    """Warn about flags with which a component fails kubeadm's probes, or the administrator cannot use the API.

    They are no errors, because a site may have patched its probes, or may authorize requests in another way.
    """
    if cluster.control_plane is None:
        return
    addresses = {host.address for host in cluster.control_planes}
    for component in COMPONENTS:
        flags = get_flag_values(cluster.control_plane.cluster_configuration, component)
        problems = [*_list_api_server_problems(flags, addresses)] if component == "apiServer" else []
        if flags.get("secure-port", port := _PROBED_PORTS[component]) != port:
            problems.append((f"sets secure-port, but kubeadm's probes use port {port}, {_ENDS_POD}", "remove it"))
        for message, remedy in problems:
            hint = f"{remedy}; apply-config puts the previous manifest back if the new one does not work"
            yield SpecFinding((*_CONFIGURATION, component, "extraArgs"), message, hint, is_warning=True)


def _list_api_server_problems(flags: Mapping[str, str], addresses: set[str]) -> Iterator[tuple[str, str]]:
    """Yield the message and the remedy for each harmful flag that only the API server has."""
    if flags.get("anonymous-auth", "").lower() in ("false", "f", "0"):
        remedy = "remove it, and allow anonymous requests only for /livez and /readyz with authentication-config"
        yield f"turns off anonymous-auth, but kubeadm's probes are anonymous, {_ENDS_POD}", remedy
    modes = flags.get("authorization-mode", "RBAC").split(",")
    if "AlwaysAllow" in modes:
        message = f"has the authorization-mode AlwaysAllow, which refuses kubeadm's anonymous probes, {_ENDS_POD}"
        yield message, "use Node,RBAC"
    elif "RBAC" not in modes:
        yield "has no RBAC in authorization-mode, which locks out the administrator and the probes", "use Node,RBAC"
    # These are the wildcard addresses, not a socket of this program.
    if (address := flags.get("bind-address", "::")) not in ("0.0.0.0", "::") and addresses != {address}:  # noqa: S104
        yield f"sets bind-address, but kubeadm's probes use each host's own address, {_ENDS_POD}", "remove it"
    if flags.get("client-ca-file", ca_file := f"{layout.PKI_DIR}/ca.crt") != ca_file:
        message = f"sets client-ca-file, which locks out the administrator unless that file includes {ca_file}"
        yield message, "check the file on every control plane"


def check_image_names(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report invalid image repositories and tags. kubeadm accepts them, but the container runtime does not."""
    configuration = cluster.control_plane.cluster_configuration if cluster.control_plane else {}
    dns = configuration.get("dns")
    for path, value, validate in (
        (("imageRepository",), configuration.get("imageRepository"), validate_image_repository),
        (
            ("dns", "imageRepository"),
            dns.get("imageRepository") if isinstance(dns, dict) else None,
            validate_image_repository,
        ),
        (("dns", "imageTag"), dns.get("imageTag") if isinstance(dns, dict) else None, validate_image_tag),
    ):
        if value in (None, ""):
            continue  # kubeadm treats an empty value as unset.
        try:
            if not isinstance(value, str):
                raise invalid_value_error(str(value), "must be a string", f'quote it: "{value}"')
            validate(value)
        except InvalidValueError as error:
            yield SpecFinding((*_CONFIGURATION, *path), error.message, error.hint)


def check_service_subnet_family(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report an IPv4-only service subnet on IPv6 control planes, where it prevents the API server from starting."""
    section = cluster.control_plane
    if section is None or ":" not in section.hosts[0].address:
        return
    networking = section.cluster_configuration.get("networking") or {}
    if isinstance(networking, dict) and ":" not in str(networking.get("serviceSubnet", "")):
        message = "the service subnet is IPv4, but API servers with IPv6 addresses need an IPv6 subnet to start"
        hint = "add networking: {serviceSubnet: fd00:10:96::/112}"
        yield SpecFinding(_CONFIGURATION, message, hint, depends_on=((*_HOSTS, 0, "address"),))


RULES: Final[tuple[Rule, ...]] = (
    check_endpoint,
    check_cluster_configuration,
    check_link_flags,
    check_harmful_flags,
    check_image_names,
    check_service_subnet_family,
)
