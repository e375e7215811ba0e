"""The supported Kubernetes versions and the differences between them.

The versions and their image tags are listed in ``templates/versions/kubernetes.txt``. A newer minor version is
assumed to behave like the newest one there.

Sources, in kubernetes/kubernetes: ``cmd/kubeadm/app/util/config/common.go`` (API versions),
``cmd/kubeadm/app/phases/etcd/local.go`` (flags, probes), ``pkg/kubelet/apis/config`` (kubelet fields), and the
CHANGELOGs.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from bundlegen.system import resources

_OLD_REPOSITORY: Final = "k8s.gcr.io"
_NEW_REPOSITORY: Final = "registry.k8s.io"
DEFAULT_REPOSITORIES: Final = (_NEW_REPOSITORY, _OLD_REPOSITORY)
_ETCD_ONLY_REPOSITORIES: Final = ("gcr.io/etcd-development", "quay.io/coreos")
"""Where the etcd project publishes its image. They have no image of Kubernetes."""
_NEW_REPOSITORY_FROM: Final = {22: 17, 23: 15, 24: 9}
"""Minor version -> first patch release that uses the new repository. Unlisted minor versions always use it."""
_MIN_EXTERNAL_ETCD: Final = (3, 5, 24)
_MIN_EXTERNAL_ETCD_FROM: Final = {**dict.fromkeys(range(22, 31), 1000), 31: 14, 32: 10, 33: 6, 34: 2}
"""Minor version -> first patch release that enforces the minimum (1000: none). Unlisted minor versions always do."""
_CORRUPT_CHECK_FROM: Final = {22: 10, 23: 7}
"""Minor version -> first patch release that enables etcd's initial corruption check. Unlisted ones always do."""
KUBEADM_API_GROUP: Final = "kubeadm.k8s.io"
_MINORS_BY_API_VERSION: Final = {"v1beta2": range(15, 27), "v1beta3": range(22, 37), "v1beta4": range(31, 1000)}
"""API version of kubeadm's configuration -> minor versions that read it (``validateSupportedVersion``)."""
PRIORITY_NODE_CRITICAL: Final = 2000001000


class Probes(NamedTuple):
    """The HTTP paths of the static Pod's probes (kubeadm ``app/util/staticpod/utils.go``).

    ``readiness`` is empty if the Pod has no readiness probe.
    """

    liveness: str
    startup: str
    readiness: str = ""


class KubernetesRelease(NamedTuple):
    """The behavior of kubeadm and the kubelet in one Kubernetes release.

    Attributes:
        minor: The minor version, such as 31 for v1.31.4.
        pause_tag: The tag of the pause image.
        dns_tags: ``(first patch release, CoreDNS image tag)`` pairs, in ascending order.
        etcd_tags: ``(first patch release, etcd image tag)`` pairs, in ascending order.
        patch: The patch version, such as 4 for v1.31.4.
    """

    minor: int
    pause_tag: str
    dns_tags: tuple[tuple[int, str], ...]
    etcd_tags: tuple[tuple[int, str], ...]
    patch: int = 0

    @property
    def is_known(self) -> bool:
        """Whether the table has this minor version. Otherwise, the image tags are those of the newest one in it."""
        return self.minor in RELEASES_BY_MINOR

    @property
    def api_version(self) -> str:
        """The newest API version of the configuration that kubeadm reads."""
        return f"{KUBEADM_API_GROUP}/v1beta4" if self.minor >= 31 else f"{KUBEADM_API_GROUP}/v1beta3"

    def can_read(self, api_version: str) -> bool:
        """Return whether kubeadm reads a configuration with this ``apiVersion``."""
        return self.minor in _MINORS_BY_API_VERSION.get(api_version.removeprefix(f"{KUBEADM_API_GROUP}/"), ())

    @property
    def has_extra_args_list(self) -> bool:
        """Whether ``extraArgs`` is a list of names and values (v1beta4) rather than a map (v1beta3)."""
        return self.minor >= 31

    @property
    def default_repository(self) -> str:
        """The default image repository of kubeadm (kubernetes#109938; #113388, #113393, #113395)."""
        return _NEW_REPOSITORY if self.patch >= _NEW_REPOSITORY_FROM.get(self.minor, 0) else _OLD_REPOSITORY

    @property
    def min_external_etcd_version(self) -> tuple[int, int, int]:
        """The oldest external etcd version that ``kubeadm init`` accepts (kubernetes#134861)."""
        return _MIN_EXTERNAL_ETCD if self.patch >= _MIN_EXTERNAL_ETCD_FROM.get(self.minor, 0) else (0, 0, 0)

    @property
    def probes(self) -> Probes:
        """The probe paths of the etcd Pod, which changed in 1.25 (kubernetes#110072) and 1.31 (#124465)."""
        if self.minor >= 31:
            return Probes("/livez", "/readyz", "/readyz")
        if self.minor >= 25:
            return Probes("/health?exclude=NOSPACE&serializable=true", "/health?serializable=false")
        return Probes("/health", "/health")

    @property
    def has_named_probe_port(self) -> bool:
        """Whether probes refer to a named container port (kubernetes#132776)."""
        return self.minor >= 34

    @property
    def has_explicit_priority(self) -> bool:
        """Whether the Pod sets ``spec.priority``, for kubelets without an API server (kubernetes#114338)."""
        return self.minor >= 27

    @property
    def has_runtime_endpoint_field(self) -> bool:
        """Whether ``containerRuntimeEndpoint`` is a configuration field and not only a flag (kubernetes#112136)."""
        return self.minor >= 27

    @property
    def needs_remote_runtime_flag(self) -> bool:
        """Whether the kubelet defaults to dockershim and therefore needs ``--container-runtime=remote``.

        The flag was removed in 1.27, where it prevents the kubelet from starting (kubernetes#114017).
        """
        return self.minor <= 23

    @property
    def fails_on_cgroup_v1(self) -> bool:
        """Whether ``failCgroupV1`` defaults to true (KEP-5573)."""
        return self.minor >= 35

    @property
    def verifies_image_pulls(self) -> bool:
        """Whether the gate ``KubeletEnsureSecretPulledImages`` is on by default (KEP-2535)."""
        return self.minor >= 35

    def supports_algorithm(self, name: str) -> bool:
        """Return whether kubeadm accepts this ``encryptionAlgorithm``. ECDSA-P384 needs 1.34 (kubernetes#131677)."""
        return name != "ECDSA-P384" or self.minor >= 34

    @property
    def etcd_tag(self) -> str:
        """The etcd image tag that kubeadm uses by default."""
        return [tag for first_patch, tag in self.etcd_tags if first_patch <= self.patch][-1]

    @property
    def dns_tag(self) -> str:
        """The CoreDNS image tag that kubeadm uses by default."""
        return [tag for first_patch, tag in self.dns_tags if first_patch <= self.patch][-1]

    def consistency_flags(self, etcd_tag: str) -> dict[str, str]:
        """Return the data consistency flags that kubeadm passes to the etcd image with this tag.

        kubernetes#109074 (backported to 1.23.7 by #109075 and to 1.22.10 by #109076) and #111383 (1.25) added the
        ``experimental-`` flags, which etcd 3.6 renamed. In 1.34 and 1.35, kubeadm chooses the names by etcd version
        (#132838). From 1.36, it always uses the new names (#135701).
        """
        version = parse_etcd_version(etcd_tag)
        uses_new_names = self.minor >= 36 or (self.minor >= 34 and (version is None or version >= (3, 6, 0)))
        if uses_new_names:
            return {"feature-gates": "InitialCorruptCheck=true", "watch-progress-notify-interval": "5s"}
        flags = {}
        if self.patch >= _CORRUPT_CHECK_FROM.get(self.minor, 0):
            flags["experimental-initial-corrupt-check"] = "true"
        if self.minor >= 25:
            flags["experimental-watch-progress-notify-interval"] = "5s"
        return flags


def _parse_tag_column(text: str) -> tuple[tuple[int, str], ...]:
    """Parse a table cell such as ``3.5.0-0,17:3.5.6-0`` into ``(first patch release, tag)`` pairs."""
    entries = (entry.rpartition(":") for entry in text.split(","))
    return tuple((int(first_patch or 0), tag) for first_patch, _, tag in entries)


RELEASES_BY_MINOR: Final = {
    int(minor): KubernetesRelease(int(minor), pause, _parse_tag_column(dns), _parse_tag_column(etcd))
    for minor, pause, dns, etcd in resources.read_table_rows("versions/kubernetes.txt")
}
OLDEST_MINOR: Final = min(RELEASES_BY_MINOR)
NEWEST_MINOR: Final = max(RELEASES_BY_MINOR)
SUPPORTED_VERSION_RANGE: Final = f"1.{OLDEST_MINOR} to 1.{NEWEST_MINOR}"
MAX_MINOR: Final = 999


def is_mirror(repository: str | None) -> bool:
    """Return whether an image repository stands in for that of Kubernetes."""
    return bool(repository) and repository not in (*DEFAULT_REPOSITORIES, *_ETCD_ONLY_REPOSITORIES)


def get_release(version: str) -> KubernetesRelease:
    """Return the behavior of a valid Kubernetes version such as ``v1.31.4``."""
    _, minor, patch = version.split(".")
    release = RELEASES_BY_MINOR[min(int(minor), NEWEST_MINOR)]
    if int(minor) > NEWEST_MINOR:
        release = release._replace(dns_tags=((0, release.dns_tags[-1][1]),), etcd_tags=((0, release.etcd_tags[-1][1]),))
    return release._replace(minor=int(minor), patch=int(patch))


def parse_etcd_version(tag: str) -> tuple[int, int, int] | None:
    """Return the etcd version in an image tag such as ``3.5.15-0`` or ``v3.6.4``, or None if it has none."""
    match = re.match(r"v?(\d+)\.(\d+)\.(\d+)", tag)
    return (int(match[1]), int(match[2]), int(match[3])) if match else None
