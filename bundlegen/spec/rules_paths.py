"""Rules for paths on the hosts: a specification names files of this product, and none that the system reads for more.

Whoever writes a specification decides what root places on every host, so the folders are named in which it may.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_OWN_FOLDERS: Final = {
    layout.STATIC_POD_DIR: "where the kubelet takes every file for a static Pod",
    layout.PKI_DIR: "where the certificates and keys are",
    layout.STATE_ROOT: "the installer's own folder",
}
_OWN_FILES: Final = {
    layout.KUBEADM_CONFIG: "kubeadm's configuration",
    layout.KUBELET_DROPIN: "the kubelet's systemd drop-in",
    layout.HEALTH_COMMAND: "the health check",
    layout.GUARD_COMMAND: "what keeps etcd from starting without its data",
    layout.HEALTH_SERVICE: "the health check's service",
    layout.HEALTH_TIMER: "the health check's timer",
}
_VOLATILE: Final = ("/dev", "/proc", "/run", "/sys", "/tmp", "/var/run", "/var/tmp")  # noqa: S108 - they are refused
_SYSTEM: Final = (
    *("/bin", "/boot", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/lost+found", "/root", "/sbin", "/usr"),
    *("/var/backups", "/var/cache", "/var/lock", "/var/log", "/var/mail", "/var/spool"),
)
_TOP: Final = ("/", "/home", "/media", "/mnt", "/opt", "/srv", "/var", "/var/lib")
_OTHERS_DATA: Final = tuple(
    f"/var/lib/{name}"
    for name in ("containerd", "containers", "cni", "docker", "dpkg", "kubelet", "private", "rpm", "systemd")
)
_CONFIG_FOLDERS: Final = (layout.KUBELET_DROPIN_DIR, "/etc/kubernetes", "/etc/kubelet", "/var/lib/kubelet")
_CONFIG_ENDINGS: Final = (".conf", ".yaml", ".yml", ".json")
_GUIDE_NAME: Final = f"{layout.KUBELET_DROPIN_DIR}/kubelet.conf"
_KUBEADM_FILES: Final = frozenset(
    f"/etc/kubernetes/{name}.conf"
    for name in ("admin", "super-admin", "kubelet", "bootstrap-kubelet", "controller-manager", "scheduler")
)
"""What kubeadm calls the credentials of its components (``cmd/kubeadm/app/constants/constants.go``)."""
_PROGRAM_FOLDERS: Final = ("/bin", "/nix", "/opt", "/sbin", "/snap", "/usr", "/var/lib")


_VOLATILE_IS: Final = "which does not outlive a reboot"
_SYSTEM_IS: Final = "which belongs to the system"
_IN_DATA: Final = "is in etcd's data directory"
_DATA_DIR: Final[tuple[FieldPath, ...]] = (("etcd", "dataDir"),)


def _under(path: str, folders: Iterable[str]) -> str:
    return next((folder for folder in folders if path == folder or path.startswith(folder.rstrip("/") + "/")), "")


def _below(path: str, folders: Iterable[str], why_not: str) -> str:
    """``/tmp/x is below /tmp, which does not outlive a reboot``; empty where ``path`` is below none of the folders."""
    return f"{path} is below {folder}, {why_not}" if (folder := _under(path, folders)) else ""


def _in_own_folder(path: str) -> str:
    folder = _under(path, _OWN_FOLDERS)
    return f"{path} is in {folder}, {_OWN_FOLDERS[folder]}" if folder else ""


def _one_of(folders: Sequence[str]) -> str:
    return f"{', '.join(folders[:-1])} or {folders[-1]}"


def data_dir_safe(cluster: Cluster) -> Iterator[SpecFinding]:
    """etcd's data gets a folder of its own, on a disk."""
    where = cluster.etcd.data_dir
    others = _below(where, _VOLATILE, _VOLATILE_IS) or _below(where, (*_SYSTEM, *_OTHERS_DATA), _SYSTEM_IS)
    message = f"{where} holds more than etcd's data" if where in _TOP else others or _in_own_folder(where)
    if message:
        yield SpecFinding(("etcd", "dataDir"), message, "give etcd a folder of its own, such as /var/lib/etcd")


def config_file_apart(cluster: Cluster) -> Iterator[SpecFinding]:
    """The kubelet's configuration is placed where such files are, and where nothing else is."""
    where, binary, data = cluster.kubelet.config_file, cluster.kubelet.binary, cluster.etcd.data_dir
    path: FieldPath = ("kubelet", "configFile")
    hint = "choose another path, such as /etc/kubernetes/kubelet-etcd.yaml"
    if message := _in_own_folder(where) or _below(where, _VOLATILE, _VOLATILE_IS):
        yield SpecFinding(path, message, hint)
    elif where in _OWN_FILES:
        yield SpecFinding(path, f"{where} is {_OWN_FILES[where]}", hint)
    elif where in (*_TOP, *_SYSTEM) or any(_under(own, (where,)) for own in (*_OWN_FOLDERS, *_OWN_FILES)):
        yield SpecFinding(path, f"{where} is a directory", hint)
    elif where == binary:
        yield SpecFinding(path, f"{where} is the kubelet itself", hint, (("kubelet", "binary"),))
    elif data != "/" and _under(where, (data,)):
        yield SpecFinding(path, f"{where} {_IN_DATA}", hint, _DATA_DIR)
    elif where.rpartition("/")[0] not in _CONFIG_FOLDERS:
        yield SpecFinding(path, f"{where} is not a file in {_one_of(_CONFIG_FOLDERS)}", hint)
    elif not where.endswith(_CONFIG_ENDINGS):
        yield SpecFinding(path, f"{where} does not end in {', '.join(_CONFIG_ENDINGS)}", hint)
    elif where in _KUBEADM_FILES:
        yield SpecFinding(path, f"{where} is where kubeadm keeps credentials", hint)
    elif _under(where, (layout.KUBELET_DROPIN_DIR,)) and where.endswith(".conf") and where != _GUIDE_NAME:
        hint = f"choose another path, such as {_GUIDE_NAME}"
        yield SpecFinding(path, f"{where} would be a drop-in of kubelet.service", hint)


def binary_is_a_program(cluster: Cluster) -> Iterator[SpecFinding]:
    """The kubelet is where programs are, which root alone puts there."""
    binary = cluster.kubelet.binary
    message = _in_own_folder(binary) or _below(binary, _VOLATILE, _VOLATILE_IS)
    if not message and not _under(binary, _PROGRAM_FOLDERS):
        message = f"{binary} is not below {_one_of(_PROGRAM_FOLDERS)}"
    if message:
        yield SpecFinding(("kubelet", "binary"), message, "write where the hosts have the kubelet")


def metrics_folder_apart(cluster: Cluster) -> Iterator[SpecFinding]:
    """Root writes a file there time and again: where such files are read, and nothing else is."""
    where = cluster.health and cluster.health.metrics_directory
    if where:
        volatile = [folder for folder in _VOLATILE if not folder.endswith("/run")]  # there it may well be
        others = _below(where, (*volatile, *_SYSTEM, *_OTHERS_DATA), _SYSTEM_IS) or _in_own_folder(where)
        hint = "write the folder that node-exporter reads, such as /var/lib/prometheus/node-exporter"
        yield from _folder_apart(("health", "metricsDirectory"), where, "metrics", others, hint, cluster)


def backup_folder_apart(cluster: Cluster) -> Iterator[SpecFinding]:
    """What is lost with etcd's data is no backup of it."""
    where = cluster.backup and cluster.backup.directory
    if where:
        others = _below(where, (*_VOLATILE, *_SYSTEM, *_OTHERS_DATA), "which is no place for snapshots")
        hint = "write a folder for snapshots alone, on another disk than etcd's data, such as /srv/etcd-snapshots"
        yield from _folder_apart(("backup", "directory"), where, "snapshots", others, hint, cluster)


def _folder_apart(
    path: FieldPath, where: str, what: str, others: str, hint: str, cluster: Cluster
) -> Iterator[SpecFinding]:
    """The folder for ``what`` holds nothing else. ``others``: whose it is instead, in words; empty: nobody's."""
    if where in _TOP:
        yield SpecFinding(path, f"{where} holds more than {what}", hint)
    elif others:
        yield SpecFinding(path, others, hint)
    elif _under(where, (cluster.etcd.data_dir,)):
        yield SpecFinding(path, f"{where} {_IN_DATA}", hint, _DATA_DIR)


RULES: Final[tuple[Rule, ...]] = (
    config_file_apart,
    binary_is_a_program,
    data_dir_safe,
    metrics_folder_apart,
    backup_folder_apart,
)
