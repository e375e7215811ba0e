"""What one etcd member and its kubelet are told: URLs, flags, images, probes, KubeletConfiguration. Pure."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, TypeAlias

from bundlegen.addresses import format_url_host, loopback_for
from bundlegen.layout import PKI_DIR, STATIC_POD_DIR, snapshots_dir

if TYPE_CHECKING:
    from bundlegen.spec.model import AnyHostSpec, Cluster, HostSpec


KUBEADM_METRICS_PORT: Final = 2381
"""kubeadm's own default needs no extra argument (``app/constants/constants.go EtcdMetricsPort``)."""


def client_url(cluster: Cluster, host: AnyHostSpec) -> str:
    """The URL at which clients reach ``host``'s member."""
    return f"https://{format_url_host(host.address)}:{cluster.ports.client}"


def client_urls(cluster: Cluster, host: AnyHostSpec) -> str:
    """``--listen-client-urls``. kubeadm's own clusters listen on loopback as well, and have that first."""
    where = {
        "address": [host.address],
        "loopback-too": [loopback_for(host.address), host.address],
        "everywhere": ["::" if ":" in host.address else "0.0.0.0"],  # noqa: S104 - asked for, and over TLS
    }
    return ",".join(
        f"https://{format_url_host(address)}:{cluster.ports.client}" for address in where[cluster.etcd.listen_on]
    )


def peer_url(cluster: Cluster, host: AnyHostSpec) -> str:
    """The URL at which other members reach ``host``'s member."""
    return f"https://{format_url_host(host.address)}:{cluster.ports.peer}"


def metrics_url(cluster: Cluster, host: AnyHostSpec) -> str:
    """The plain HTTP URL for health and metrics, on the loopback address of the member's own family, as kubeadm."""
    return f"http://{format_url_host(loopback_for(host.address))}:{cluster.ports.metrics}"


def metrics_urls(cluster: Cluster, host: AnyHostSpec) -> str:
    """``--listen-metrics-urls``. The loopback one is first: kubeadm's probes ask the first (GetEtcdProbeEndpoint)."""
    urls = [metrics_url(cluster, host)]
    if cluster.etcd.metrics_on == "address":
        urls.append(f"http://{format_url_host(host.address)}:{cluster.ports.metrics}")
    return ",".join(urls)


def initial_cluster(cluster: Cluster, hosts: Iterable[HostSpec] | None = None) -> str:
    """The value of ``--initial-cluster``: each member and its peer URL, in order. ``hosts``: the members by then; None:
    all."""
    return ",".join(f"{host.name}={peer_url(cluster, host)}" for host in (cluster.hosts if hosts is None else hosts))


def wal_dir(cluster: Cluster) -> str:
    """The folder that ``wal-dir`` names; empty if it is the one that etcd would choose."""
    named = PurePosixPath(cluster.etcd.extra_args.get("wal-dir", ""))
    return "" if named in (PurePosixPath(), PurePosixPath(cluster.etcd.data_dir, "member/wal")) else str(named)


def backup_dir(cluster: Cluster) -> str:
    """The folder for snapshots that are taken by themselves; empty if there are none."""
    if cluster.backup is None:
        return ""
    return cluster.backup.directory or snapshots_dir(cluster.name)


ETCD_QUOTA: Final = 2 * 1024**3
"""etcd's own quota-backend-bytes, which 0 stands for too (etcd server/storage/quota.go, DefaultQuotaBytes)."""


def quota_bytes(cluster: Cluster) -> int:
    """How large the database may grow, in bytes; at most 18 digits, which every shell can count with.

    etcd reads the number as Go's ``flag.Int64`` does, with ``0x`` and the like. Its own default counts where there is
    no limit (a negative number), and for what is no number, which etcd refuses.
    """
    try:
        quota = int(cluster.etcd.extra_args.get("quota-backend-bytes", "0"), 0)
    except ValueError:
        return ETCD_QUOTA
    return min(quota, 10**18 - 1) if quota > 0 else ETCD_QUOTA


InitialClusterState: TypeAlias = Literal["new", "existing"]


class BootstrapConfig(NamedTuple):
    """What a member is started with for the first time: ``--initial-cluster`` and ``--initial-cluster-state``.

    etcd never reads them again once it has a log. Other values would only restart it, so later bundles keep them.
    """

    initial_cluster: str
    state: InitialClusterState = "new"


def build_join_bootstraps(cluster: Cluster, present: Container[str]) -> dict[str, BootstrapConfig]:
    """By name, how members start that join a running cluster one after the other. ``present``: who is a member already.

    etcd compares ``--initial-cluster`` of a joining member with the list as it is then, itself included (etcd
    server/etcdserver/api/membership, ValidateClusterAndAssignIDs).
    """
    there = [host for host in cluster.hosts if host.name in present]
    found = {}
    for host in cluster.hosts:
        if host.name not in present:
            there.append(host)
            found[host.name] = BootstrapConfig(initial_cluster(cluster, there), "existing")
    return found


def build_new_cluster_bootstrap(cluster: Cluster) -> BootstrapConfig:
    """How the members start that a cluster begins with."""
    return BootstrapConfig(initial_cluster(cluster))


def etcd_image(cluster: Cluster) -> str:
    """The etcd image by its whole name."""
    return f"{cluster.etcd.image_repository or cluster.kubernetes.default_repository}/etcd:{cluster.etcd_tag}"


def pause_image(cluster: Cluster) -> str:
    """The sandbox image that kubeadm of this version names; what is used is the runtime's own setting."""
    facts = cluster.kubernetes
    return f"{facts.default_repository}/pause:{facts.pause_tag}"


def build_managed_etcd_args(
    cluster: Cluster, host: AnyHostSpec, token: str, first_start: BootstrapConfig
) -> dict[str, str]:
    """The flags that bundlegen sets through kubeadm's extraArgs: the guide's seven, the token, other metrics URLs."""
    args = {
        "initial-cluster": first_start.initial_cluster,
        "initial-cluster-state": first_start.state,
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
    cluster: Cluster, host: AnyHostSpec, token: str, first_start: BootstrapConfig
) -> dict[str, str]:
    """extraArgs for kubeadmcfg.yaml: bundlegen's own, then the specification's."""
    return build_managed_etcd_args(cluster, host, token, first_start) | cluster.etcd.extra_args


def build_etcd_flags(cluster: Cluster, host: AnyHostSpec, token: str, first_start: BootstrapConfig) -> dict[str, str]:
    """Every flag etcd has in kubeadm's static Pod (``app/phases/etcd/local.go``), sorted by name."""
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
    return dict(sorted((defaults | build_kubeadm_extra_args(cluster, host, token, first_start)).items()))


def build_kubelet_configuration(cluster: Cluster) -> dict[str, Any]:
    """KubeletConfiguration as a tree: the guide's fields, what this version adds, then extraConfig merged in."""
    config: dict[str, Any] = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        # Without an API server the webhook defaults end the kubelet (kubernetes#68939).
        "authentication": {"anonymous": {"enabled": False}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupDriver": cluster.kubelet.cgroup_driver,
        "address": "127.0.0.1",
    }
    if cluster.kubernetes.has_runtime_endpoint_field:
        config["containerRuntimeEndpoint"] = cluster.kubelet.container_runtime_endpoint
    config["staticPodPath"] = STATIC_POD_DIR
    return _merged(config, cluster.kubelet.extra_config)


def _merged(base: dict[str, Any], extra: Mapping[str, Any]) -> dict[str, Any]:
    result = dict(base)
    for key, value in extra.items():
        old = result.get(key)
        result[key] = _merged(old, value) if isinstance(old, dict) and isinstance(value, Mapping) else value
    return result
