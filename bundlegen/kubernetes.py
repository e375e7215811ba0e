"""What each Kubernetes minor wants: ``templates/versions/kubernetes.txt``, and what else differs between them. Pure.

Sources: kubernetes/kubernetes ``cmd/kubeadm``: ``app/util/config/common.go`` (API versions),
``app/phases/etcd/local.go`` (flags, probes); ``pkg/kubelet/apis/config`` (kubelet fields) and the CHANGELOGs.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from bundlegen.system import resources

_OLD_REPOSITORY: Final = "k8s.gcr.io"
_NEW_REPOSITORY: Final = "registry.k8s.io"
_NEW_REPOSITORY_FROM: Final = {22: 17, 23: 15, 24: 9}
"""By minor, the first patch release that uses it; those that are not named always do."""
_LEAST_ETCD: Final = (3, 5, 24)
_LEAST_ETCD_FROM: Final = {**dict.fromkeys(range(22, 31), 1000), 31: 14, 32: 10, 33: 6, 34: 2}
"""By minor, the first patch release that demands it; those that are not named always do."""
_CORRUPT_CHECK_FROM: Final = {22: 10, 23: 7}
"""By minor, the first patch release whose kubeadm passes etcd that flag; those that are not named always do."""
PRIORITY_NODE_CRITICAL: Final = 2000001000


class Probes(NamedTuple):
    """The HTTP paths the static Pod is probed at (kubeadm ``app/util/staticpod/utils.go``); no readiness: empty."""

    liveness: str
    startup: str
    readiness: str = ""


class KubernetesRelease(NamedTuple):
    """One release of Kubernetes. ``etcd_tags``, ``dns_tags``: from which patch release on kubeadm asks for which tag,
    ascending."""

    minor: int
    pause_tag: str
    dns_tags: tuple[tuple[int, str], ...]
    etcd_tags: tuple[tuple[int, str], ...]
    patch: int = 0

    @property
    def api_version(self) -> str:
        """v1beta4 is refused before 1.31, v1beta3 is gone in 1.37 (kubeadm ``validateSupportedVersion``)."""
        return "kubeadm.k8s.io/v1beta4" if self.minor >= 31 else "kubeadm.k8s.io/v1beta3"

    @property
    def has_extra_args_list(self) -> bool:
        """extraArgs: a map in v1beta3, a list of name and value in v1beta4."""
        return self.minor >= 31

    @property
    def default_repository(self) -> str:
        """Where kubeadm takes images from (kubernetes#109938; #113388, #113393, #113395)."""
        return _NEW_REPOSITORY if self.patch >= _NEW_REPOSITORY_FROM.get(self.minor, 0) else _OLD_REPOSITORY

    @property
    def min_external_etcd_version(self) -> tuple[int, int, int]:
        """The oldest etcd outside Kubernetes that ``kubeadm init`` makes a control plane for (kubernetes#134861)."""
        return _LEAST_ETCD if self.patch >= _LEAST_ETCD_FROM.get(self.minor, 0) else (0, 0, 0)

    @property
    def probes(self) -> Probes:
        """kubernetes#110072 (1.25) and #124465 (1.31) changed what they ask."""
        if self.minor >= 31:
            return Probes("/livez", "/readyz", "/readyz")
        if self.minor >= 25:
            return Probes("/health?exclude=NOSPACE&serializable=true", "/health?serializable=false")
        return Probes("/health", "/health")

    @property
    def has_named_probe_port(self) -> bool:
        """kubernetes#132776: probes name a declared container port."""
        return self.minor >= 34

    @property
    def has_explicit_priority(self) -> bool:
        """kubernetes#114338: spec.priority beside priorityClassName, for a kubelet without an API server."""
        return self.minor >= 27

    @property
    def has_runtime_endpoint_field(self) -> bool:
        """containerRuntimeEndpoint is a field since 1.27 (kubernetes#112136); before, it is a flag only."""
        return self.minor >= 27

    @property
    def needs_remote_runtime_flag(self) -> bool:
        """dockershim was the default up to 1.23; the flag is gone, and fatal, from 1.27 (kubernetes#114017)."""
        return self.minor <= 23

    @property
    def fails_on_cgroup_v1(self) -> bool:
        """failCgroupV1 is true by default since 1.35 (KEP-5573)."""
        return self.minor >= 35

    def supports_algorithm(self, name: str) -> bool:
        """Whether this kubeadm's ``encryptionAlgorithm`` may be ``name``: ECDSA-P384 since 1.34 (kubernetes#131677)."""
        return name != "ECDSA-P384" or self.minor >= 34

    @property
    def etcd_tag(self) -> str:
        """The tag of the etcd image that kubeadm asks for."""
        return [tag for first, tag in self.etcd_tags if first <= self.patch][-1]

    @property
    def dns_tag(self) -> str:
        """The same of CoreDNS's image."""
        return [tag for first, tag in self.dns_tags if first <= self.patch][-1]

    def consistency_flags(self, etcd_tag: str) -> dict[str, str]:
        """The etcd flags for data consistency that kubeadm adds by itself, which were renamed in etcd 3.6.

        kubernetes#109074, brought back by #109075 (1.23.7) and #109076 (1.22.10), and #111383 (1.25): ``experimental-``
        forms; #132838: by etcd version, 1.34 and 1.35; #135701: 1.36.
        """
        version = parse_etcd_version(etcd_tag)
        renamed = self.minor >= 36 or (self.minor >= 34 and (version is None or version >= (3, 6, 0)))
        if renamed:
            return {"feature-gates": "InitialCorruptCheck=true", "watch-progress-notify-interval": "5s"}
        flags = {}
        if self.patch >= _CORRUPT_CHECK_FROM.get(self.minor, 0):
            flags["experimental-initial-corrupt-check"] = "true"
        if self.minor >= 25:
            flags["experimental-watch-progress-notify-interval"] = "5s"
        return flags


def _tags(text: str) -> tuple[tuple[int, str], ...]:
    found = (each.rpartition(":") for each in text.split(","))
    return tuple((int(first or 0), tag) for first, _, tag in found)


RELEASES_BY_MINOR: Final = {
    int(number): KubernetesRelease(int(number), pause, _tags(dns), _tags(etcd))
    for number, pause, dns, etcd in resources.read_table_rows("versions/kubernetes.txt")
}
OLDEST_MINOR: Final = min(RELEASES_BY_MINOR)
NEWEST_MINOR: Final = max(RELEASES_BY_MINOR)
SUPPORTED_VERSION_RANGE: Final = f"1.{OLDEST_MINOR} to 1.{NEWEST_MINOR}"


def parse_etcd_version(tag: str) -> tuple[int, int, int] | None:
    """The etcd version in an image tag such as ``3.5.15-0`` or ``v3.6.4``; None if there is none."""
    match = re.match(r"v?(\d+)\.(\d+)\.(\d+)", tag)
    return (int(match[1]), int(match[2]), int(match[3])) if match else None
