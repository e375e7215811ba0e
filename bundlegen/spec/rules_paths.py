"""Validation rules for paths on the hosts.

The specification determines where root writes files on every host. These rules restrict it to suitable directories,
so that it cannot overwrite or add files that other parts of the system read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_RESERVED_DIRS: Final = {
    layout.STATIC_POD_DIR: "where the kubelet treats every file as a static Pod",
    layout.PKI_DIR: "which is reserved for certificates and keys",
    layout.STATE_ROOT: "which is reserved for the installer's state",
}
_RESERVED_FILES: Final = {
    layout.KUBEADM_CONFIG: "kubeadm's configuration",
    layout.KUBELET_DROPIN: "the kubelet's systemd drop-in",
    layout.HEALTH_COMMAND: "the health check command",
    layout.GUARD_COMMAND: "the guard that prevents etcd from starting without its data",
    layout.HEALTH_SERVICE: "the health check's service",
    layout.HEALTH_TIMER: "the health check's timer",
}
_VOLATILE_DIRS: Final = ("/dev", "/proc", "/run", "/sys", "/tmp", "/var/run", "/var/tmp")  # noqa: S108 - a deny list
_SYSTEM_DIRS: Final = (
    *("/bin", "/boot", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/lost+found", "/root", "/sbin", "/usr"),
    *("/var/backups", "/var/cache", "/var/lock", "/var/log", "/var/mail", "/var/spool"),
)
_SHARED_DIRS: Final = ("/", "/home", "/media", "/mnt", "/opt", "/srv", "/var", "/var/lib")
_OTHER_SOFTWARE_DIRS: Final = tuple(
    f"/var/lib/{name}"
    for name in ("containerd", "containers", "cni", "docker", "dpkg", "kubelet", "private", "rpm", "systemd")
)
_CONFIG_DIRS: Final = (layout.KUBELET_DROPIN_DIR, "/etc/kubernetes", "/etc/kubelet", "/var/lib/kubelet")
_CONFIG_SUFFIXES: Final = (".conf", ".yaml", ".yml", ".json")
_DEFAULT_CONFIG_FILE: Final = f"{layout.KUBELET_DROPIN_DIR}/kubelet.conf"
_KUBEADM_FILES: Final = frozenset(
    f"/etc/kubernetes/{name}.conf"
    for name in ("admin", "super-admin", "kubelet", "bootstrap-kubelet", "controller-manager", "scheduler")
)
"""The kubeconfig files that kubeadm writes (``cmd/kubeadm/app/constants/constants.go``)."""
_BINARY_DIRS: Final = ("/bin", "/nix", "/opt", "/sbin", "/snap", "/usr", "/var/lib")


_VOLATILE_REASON: Final = "which may not survive a reboot"
_SYSTEM_REASON: Final = "which is reserved for the system"
_IN_DATA_DIR: Final = "is in etcd's data directory"
_DATA_DIR: Final[tuple[FieldPath, ...]] = (("etcd", "dataDir"),)


def _find_containing_dir(path: str, directories: Iterable[str]) -> str:
    """Return the first of ``directories`` that is or contains ``path``, or "" if there is none."""
    return next(
        (directory for directory in directories if path == directory or path.startswith(directory.rstrip("/") + "/")),
        "",
    )


def _describe_forbidden_dir(path: str, directories: Iterable[str], reason: str) -> str:
    """Return a message that ends with ``reason`` if ``path`` is in one of ``directories``, otherwise ""."""
    return f"{path} is below {directory}, {reason}" if (directory := _find_containing_dir(path, directories)) else ""


def _describe_reserved_dir(path: str) -> str:
    """Return a message if ``path`` is in a directory that bundlegen manages, otherwise ""."""
    directory = _find_containing_dir(path, _RESERVED_DIRS)
    return f"{path} is in {directory}, {_RESERVED_DIRS[directory]}" if directory else ""


def _join_with_or(directories: Sequence[str]) -> str:
    return f"{', '.join(directories[:-1])} or {directories[-1]}"


def check_data_dir(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require ``etcd.dataDir`` to be a dedicated, persistent directory."""
    host_path = cluster.etcd.data_dir
    conflict = _describe_forbidden_dir(host_path, _VOLATILE_DIRS, _VOLATILE_REASON) or _describe_forbidden_dir(
        host_path, (*_SYSTEM_DIRS, *_OTHER_SOFTWARE_DIRS), _SYSTEM_REASON
    )
    message = (
        f"{host_path} is not a dedicated directory for etcd's data"
        if host_path in _SHARED_DIRS
        else conflict or _describe_reserved_dir(host_path)
    )
    if message:
        yield SpecFinding(("etcd", "dataDir"), message, "use a dedicated directory, such as /var/lib/etcd")


def check_kubelet_config_file(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require ``kubelet.configFile`` to be in a configuration directory and not to collide with another file."""
    host_path, binary, data_dir = cluster.kubelet.config_file, cluster.kubelet.binary, cluster.etcd.data_dir
    path: FieldPath = ("kubelet", "configFile")
    hint = "choose another path, such as /etc/kubernetes/kubelet-etcd.yaml"
    if message := _describe_reserved_dir(host_path) or _describe_forbidden_dir(
        host_path, _VOLATILE_DIRS, _VOLATILE_REASON
    ):
        yield SpecFinding(path, message, hint)
    elif host_path in _RESERVED_FILES:
        yield SpecFinding(path, f"{host_path} is reserved for {_RESERVED_FILES[host_path]}", hint)
    elif host_path in (*_SHARED_DIRS, *_SYSTEM_DIRS) or any(
        _find_containing_dir(reserved, (host_path,)) for reserved in (*_RESERVED_DIRS, *_RESERVED_FILES)
    ):
        yield SpecFinding(path, f"{host_path} is a directory", hint)
    elif host_path == binary:
        yield SpecFinding(path, f"{host_path} is the kubelet binary", hint, (("kubelet", "binary"),))
    elif data_dir != "/" and _find_containing_dir(host_path, (data_dir,)):
        yield SpecFinding(path, f"{host_path} {_IN_DATA_DIR}", hint, _DATA_DIR)
    elif host_path.rpartition("/")[0] not in _CONFIG_DIRS:
        yield SpecFinding(path, f"{host_path} is not directly in {_join_with_or(_CONFIG_DIRS)}", hint)
    elif not host_path.endswith(_CONFIG_SUFFIXES):
        yield SpecFinding(path, f"{host_path} does not end in {', '.join(_CONFIG_SUFFIXES)}", hint)
    elif host_path in _KUBEADM_FILES:
        yield SpecFinding(path, f"{host_path} is reserved for a kubeconfig that kubeadm writes", hint)
    elif (
        _find_containing_dir(host_path, (layout.KUBELET_DROPIN_DIR,))
        and host_path.endswith(".conf")
        and host_path != _DEFAULT_CONFIG_FILE
    ):
        hint = f"choose another path, such as {_DEFAULT_CONFIG_FILE}"
        yield SpecFinding(path, f"{host_path} would be read as a systemd drop-in for kubelet.service", hint)


def check_kubelet_binary(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require ``kubelet.binary`` to be in a standard location that only root can write to."""
    binary = cluster.kubelet.binary
    message = _describe_reserved_dir(binary) or _describe_forbidden_dir(binary, _VOLATILE_DIRS, _VOLATILE_REASON)
    if not message and not _find_containing_dir(binary, _BINARY_DIRS):
        message = f"{binary} is not below {_join_with_or(_BINARY_DIRS)}"
    if message:
        yield SpecFinding(("kubelet", "binary"), message, "specify the path of the kubelet binary on the hosts")


def check_metrics_dir(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require ``health.metricsDirectory``, which root writes to regularly, to be a dedicated directory."""
    host_path = cluster.health and cluster.health.metrics_directory
    if host_path:
        # Metrics need not survive a reboot, so /run and /var/run are allowed.
        volatile = [directory for directory in _VOLATILE_DIRS if not directory.endswith("/run")]
        conflict = _describe_forbidden_dir(
            host_path, (*volatile, *_SYSTEM_DIRS, *_OTHER_SOFTWARE_DIRS), _SYSTEM_REASON
        ) or _describe_reserved_dir(host_path)
        hint = "use node-exporter's textfile directory, such as /var/lib/prometheus/node-exporter"
        yield from _check_dedicated_dir(("health", "metricsDirectory"), host_path, "metrics", conflict, hint, cluster)


def check_backup_dir(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require ``backup.directory`` to be a dedicated directory outside etcd's data directory."""
    host_path = cluster.backup and cluster.backup.directory
    if host_path:
        conflict = _describe_forbidden_dir(
            host_path, (*_VOLATILE_DIRS, *_SYSTEM_DIRS, *_OTHER_SOFTWARE_DIRS), "which is not suitable for snapshots"
        )
        hint = "use a dedicated directory on a different disk from etcd's data, such as /srv/etcd-snapshots"
        yield from _check_dedicated_dir(("backup", "directory"), host_path, "snapshots", conflict, hint, cluster)


def check_containerd_root(cluster: Cluster) -> Iterator[SpecFinding]:
    """Require ``containerd.root``, which an uninstall empties, to be a dedicated directory."""
    if cluster.containerd is None:
        return
    if cluster.binaries is None:
        hint = "remove this section, and configure the hosts' own containerd in /etc/containerd/config.toml"
        yield SpecFinding(
            ("containerd",), "applies only to the containerd that binaries installs", hint, (("binaries",),)
        )
        return
    root = cluster.containerd.root
    forbidden = (*_VOLATILE_DIRS, *_SYSTEM_DIRS, *_OTHER_SOFTWARE_DIRS, *_RESERVED_DIRS, "/opt/bundlegen")
    conflict = _describe_forbidden_dir(
        root, [directory for directory in forbidden if directory != "/var/lib/containerd"], "which is not for images"
    )
    others = (
        cluster.etcd.data_dir,
        cluster.etcd.flags.get("wal-dir"),
        None if cluster.backup is None else cluster.backup.directory,
        None if cluster.health is None else cluster.health.metrics_directory,
    )
    for other in filter(None, others):
        if _find_containing_dir(other, (root,)) or _find_containing_dir(root, (other,)):
            conflict = conflict or f"{root} overlaps {other}"
    hint = "use a dedicated directory, such as /srv/containerd"
    yield from _check_dedicated_dir(("containerd", "root"), root, "images", conflict, hint, cluster)


def _check_dedicated_dir(
    path: FieldPath, host_path: str, purpose: str, conflict: str, hint: str, cluster: Cluster
) -> Iterator[SpecFinding]:
    """Report a directory that is a shared top-level directory, is forbidden, or is in etcd's data directory.

    Args:
        path: The field that specifies the directory.
        host_path: The directory.
        purpose: What the directory is for, such as "snapshots".
        conflict: A message that explains why the location is forbidden, or "" if it is not.
        hint: The hint for any finding.
        cluster: The specification.
    """
    if host_path in _SHARED_DIRS:
        yield SpecFinding(path, f"{host_path} is not a dedicated directory for {purpose}", hint)
    elif conflict:
        yield SpecFinding(path, conflict, hint)
    elif _find_containing_dir(host_path, (cluster.etcd.data_dir,)):
        yield SpecFinding(path, f"{host_path} {_IN_DATA_DIR}", hint, _DATA_DIR)


RULES: Final[tuple[Rule, ...]] = (
    check_kubelet_config_file,
    check_kubelet_binary,
    check_data_dir,
    check_metrics_dir,
    check_backup_dir,
    check_containerd_root,
)
