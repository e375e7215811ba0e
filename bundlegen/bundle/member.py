"""The settings of an etcd member and its kubelet: URLs, flags, images and KubeletConfiguration. No I/O."""

from __future__ import annotations

import hashlib
from collections.abc import Container, Iterable, Mapping
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, TypeAlias

from bundlegen.addresses import format_url_host, loopback_for
from bundlegen.layout import PKI_DIR, STATIC_POD_DIR, snapshots_dir
from bundlegen.spec import cis_profile

if TYPE_CHECKING:
    from bundlegen.spec.model import AnyHostSpec, Cluster, HostSpec


KUBEADM_METRICS_PORT: Final = 2381
"""kubeadm's default metrics port, which needs no extra argument (``app/constants/constants.go EtcdMetricsPort``)."""


def client_url(cluster: Cluster, host: AnyHostSpec) -> str:
    """Return the URL that clients use to reach the member on ``host``."""
    return f"https://{format_url_host(host.address)}:{cluster.ports.client}"


def client_urls(cluster: Cluster, host: AnyHostSpec) -> str:
    """Return the value of ``--listen-client-urls``. If loopback is included, it comes first, as in kubeadm."""
    addresses_by_mode = {
        "address": [host.address],
        "loopback-too": [loopback_for(host.address), host.address],
        "everywhere": [_get_wildcard_address(host)],
    }
    addresses = addresses_by_mode[cluster.etcd.listen_on]
    return ",".join(f"https://{format_url_host(address)}:{cluster.ports.client}" for address in addresses)


def _get_wildcard_address(host: AnyHostSpec) -> str:
    return "::" if ":" in host.address else "0.0.0.0"  # noqa: S104 - only if the specification asks for it


def peer_url(cluster: Cluster, host: AnyHostSpec) -> str:
    """Return the URL that other members use to reach the member on ``host``."""
    return f"https://{format_url_host(host.address)}:{cluster.ports.peer}"


def metrics_url(cluster: Cluster, host: AnyHostSpec) -> str:
    """Return the HTTP URL for health and metrics. As in kubeadm, it uses the loopback of the host's IP family."""
    return f"http://{format_url_host(loopback_for(host.address))}:{cluster.ports.metrics}"


def get_probe_address(cluster: Cluster, host: AnyHostSpec) -> str:
    """Return the address of the first metrics URL, which kubeadm's probes use (GetEtcdProbeEndpoint)."""
    return _get_wildcard_address(host) if cluster.etcd.metrics_on == "everywhere" else loopback_for(host.address)


def metrics_urls(cluster: Cluster, host: AnyHostSpec) -> str:
    """Return the value of ``--listen-metrics-urls``."""
    urls = [f"http://{format_url_host(get_probe_address(cluster, host))}:{cluster.ports.metrics}"]
    if cluster.etcd.metrics_on == "address":
        urls.append(f"http://{format_url_host(host.address)}:{cluster.ports.metrics}")
    return ",".join(urls)


def initial_cluster(cluster: Cluster, hosts: Iterable[HostSpec] | None = None) -> str:
    """Return the value of ``--initial-cluster`` for ``hosts``, or for all members if ``hosts`` is None."""
    return ",".join(f"{host.name}={peer_url(cluster, host)}" for host in (cluster.hosts if hosts is None else hosts))


def wal_dir(cluster: Cluster) -> str:
    """Return the directory set by the ``wal-dir`` flag, or an empty string if etcd's default location is used."""
    configured = PurePosixPath(cluster.etcd.flags.get("wal-dir", ""))
    default = PurePosixPath(cluster.etcd.data_dir, "member/wal")
    return "" if configured in (PurePosixPath(), default) else str(configured)


def backup_dir(cluster: Cluster) -> str:
    """Return the directory for automatic snapshots, or an empty string if they are disabled."""
    if cluster.backup is None:
        return ""
    return cluster.backup.directory or snapshots_dir(cluster.name)


DEFAULT_QUOTA_BYTES: Final = 2 * 1024**3
"""The default of quota-backend-bytes, also selected by 0 (etcd server/storage/quota.go, DefaultQuotaBytes)."""
NO_QUOTA_BYTES: Final = 10**18 - 1


def quota_bytes(cluster: Cluster) -> int:
    """Return the size limit of the etcd database in bytes, capped at 18 digits to fit shell arithmetic.

    Like Go's ``flag.Int64``, which etcd uses, this accepts prefixes such as ``0x``. A negative number means no
    limit, and returns the cap. It returns etcd's default for zero, and for a value that is not a number (which etcd
    rejects).
    """
    try:
        quota = int(cluster.etcd.flags.get("quota-backend-bytes", "0"), 0)
    except ValueError:
        return DEFAULT_QUOTA_BYTES
    if quota < 0:
        return NO_QUOTA_BYTES
    return min(quota, NO_QUOTA_BYTES) or DEFAULT_QUOTA_BYTES


InitialClusterState: TypeAlias = Literal["new", "existing"]


class BootstrapConfig(NamedTuple):
    """The values of ``--initial-cluster`` and ``--initial-cluster-state`` for a member's first start.

    etcd ignores both flags once it has a WAL. Changing them would only cause a restart, so later bundles keep them.
    """

    initial_cluster: str
    state: InitialClusterState = "new"


def build_join_bootstraps(cluster: Cluster, current_members: Container[str]) -> dict[str, BootstrapConfig]:
    """Return the bootstrap settings, by host name, for new members that join a running cluster one at a time.

    etcd checks the ``--initial-cluster`` of a joining member against the member list at that moment, which includes
    the joining member (etcd server/etcdserver/api/membership, ValidateClusterAndAssignIDs).

    Args:
        cluster: The cluster after all new members have joined.
        current_members: The names of the hosts that are already members.
    """
    members = [host for host in cluster.hosts if host.name in current_members]
    bootstraps = {}
    for host in cluster.hosts:
        if host.name not in current_members:
            members.append(host)
            bootstraps[host.name] = BootstrapConfig(initial_cluster(cluster, members), "existing")
    return bootstraps


def build_new_cluster_bootstrap(cluster: Cluster) -> BootstrapConfig:
    """Return the bootstrap settings that all members of a new cluster share."""
    return BootstrapConfig(initial_cluster(cluster))


def etcd_image(cluster: Cluster) -> str:
    """Return the full reference of the etcd image, including repository and tag."""
    return f"{cluster.etcd.image_repository or cluster.kubernetes.default_repository}/etcd:{cluster.etcd_tag}"


def pause_image(cluster: Cluster) -> str:
    """Return the members' sandbox image. A runtime from a package may be configured to use a different one."""
    release = cluster.kubernetes
    return f"{cluster.kubelet.pause_image_repository or release.default_repository}/pause:{release.pause_tag}"


def build_managed_etcd_args(
    cluster: Cluster, host: AnyHostSpec, token: str, bootstrap: BootstrapConfig
) -> dict[str, str]:
    """Return the etcd flags that bundlegen itself sets through kubeadm's extraArgs.

    These are the seven flags from the Kubernetes guide to setting up etcd with kubeadm, the initial cluster token,
    and the metrics URLs if they differ from kubeadm's default.
    """
    args = {
        "initial-cluster": bootstrap.initial_cluster,
        "initial-cluster-state": bootstrap.state,
        "name": host.name,
        "listen-peer-urls": peer_url(cluster, host),
        "listen-client-urls": client_urls(cluster, host),
        "advertise-client-urls": client_url(cluster, host),
        "initial-advertise-peer-urls": peer_url(cluster, host),
        "initial-cluster-token": token,
    }
    if cluster.ports.metrics != KUBEADM_METRICS_PORT or cluster.etcd.metrics_on != "loopback":
        args["listen-metrics-urls"] = metrics_urls(cluster, host)
    return args


def build_kubeadm_extra_args(
    cluster: Cluster, host: AnyHostSpec, token: str, bootstrap: BootstrapConfig
) -> dict[str, str]:
    """Return extraArgs for kubeadmcfg.yaml: the flags that bundlegen sets, then those from the specification."""
    args = build_managed_etcd_args(cluster, host, token, bootstrap)
    if cluster.profile is not None:
        args |= cis_profile.build_etcd_args(cluster)
    return args | cluster.etcd.flags


def build_etcd_flags(cluster: Cluster, host: AnyHostSpec, token: str, bootstrap: BootstrapConfig) -> dict[str, str]:
    """Return all etcd flags in the static Pod that kubeadm generates (``app/phases/etcd/local.go``), sorted."""
    defaults = {
        "cert-file": f"{PKI_DIR}/etcd/server.crt",
        "client-cert-auth": "true",
        "data-dir": cluster.etcd.data_dir,
        "key-file": f"{PKI_DIR}/etcd/server.key",
        "listen-metrics-urls": metrics_urls(cluster, host),
        "peer-cert-file": f"{PKI_DIR}/etcd/peer.crt",
        "peer-client-cert-auth": "true",
        "peer-key-file": f"{PKI_DIR}/etcd/peer.key",
        "peer-trusted-ca-file": f"{PKI_DIR}/etcd/ca.crt",
        "snapshot-count": "10000",
        "trusted-ca-file": f"{PKI_DIR}/etcd/ca.crt",
        **cluster.kubernetes.consistency_flags(cluster.etcd_tag),
    }
    return dict(sorted((defaults | build_kubeadm_extra_args(cluster, host, token, bootstrap)).items()))


def build_kubelet_configuration(cluster: Cluster) -> dict[str, Any]:
    """Return the KubeletConfiguration for a kubelet without an API server, with kubelet.extraConfig merged in."""
    config: dict[str, Any] = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        # Without an API server, the default webhook settings make the kubelet exit (kubernetes#68939).
        "authentication": {"anonymous": {"enabled": False}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupDriver": cluster.kubelet.cgroup_driver,
        "address": "127.0.0.1",
    }
    if cluster.kubernetes.has_runtime_endpoint_field:
        config["containerRuntimeEndpoint"] = cluster.kubelet.container_runtime_endpoint
    config["staticPodPath"] = STATIC_POD_DIR
    if cluster.profile is not None:
        config = _deep_merge(config, cis_profile.build_kubelet_settings(cluster))
    return _deep_merge(config, cluster.kubelet.extra_config)


def _deep_merge(base: dict[str, Any], extra: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``base`` with ``extra`` merged in recursively. Values in ``extra`` take precedence."""
    result = dict(base)
    for key, value in extra.items():
        old = result.get(key)
        result[key] = _deep_merge(old, value) if isinstance(old, dict) and isinstance(value, Mapping) else value
    return result


def compute_member_ids(initial_cluster: str, token: str) -> list[bytes]:
    """Return the sorted IDs that etcd gives to the members of a new cluster (etcd api/membership, computeMemberID)."""
    urls = (member.partition("=")[2] for member in initial_cluster.split(","))
    return sorted(hashlib.sha1(f"{url}{token}".encode(), usedforsecurity=False).digest()[:8] for url in urls)
