"""The models of the cluster specification, with each field's default and description.

Use :func:`bundlegen.spec.validate.validate_spec` to construct them. It also applies the cross-field rules in the
``rules_*`` modules and reports all problems together.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import Any, ClassVar, Final, Literal, NamedTuple, TypeAlias

from pydantic import Field, field_validator, model_validator

from bundlegen.kubernetes import SUPPORTED_VERSION_RANGE, KubernetesRelease, get_release
from bundlegen.layout import BINARY_FIELDS, PROFILE_KUBELET_CONFIG, ROLE_CONTROL_PLANE, ROLE_MEMBER, Role, binary_path
from bundlegen.spec.sections import (
    Backup,
    Binaries,
    Ca,
    CaFiles,
    Containerd,
    ControlPlane,
    ControlPlaneHost,
    HealthSpec,
    Maintenance,
    SpecSection,
    Trust,
    field_names_by_alias,
)
from bundlegen.spec.types import (
    NO_HOST,
    CaKeyHost,
    ClusterName,
    ClusterToken,
    Duration,
    Executable,
    FlagName,
    FlagValue,
    HostFile,
    HostName,
    HostPath,
    ImageRepository,
    ImageTag,
    Integer,
    JsonTree,
    KubernetesVersion,
    LocalPath,
    MachineID,
    MemberAddress,
    RuntimeEndpoint,
    SubjectAltName,
)

MAX_HOSTS: Final = 1000
KeyOrigin = Literal["workstation", "host"]
EncryptionAlgorithm = Literal["RSA-2048", "RSA-3072", "RSA-4096", "ECDSA-P256", "ECDSA-P384"]


class HostSpec(SpecSection):
    """A host that runs one etcd member."""

    role: ClassVar[Literal["member"]] = ROLE_MEMBER

    name: HostName = Field(description="Name of the host and its etcd member. Must be a lowercase DNS-1123 name.")
    address: MemberAddress = Field(
        description="IPv4 or IPv6 address at which other hosts reach this host. Used in its URLs and certificates."
    )
    extra_sans: tuple[SubjectAltName, ...] = Field(
        default=(),
        alias="extraSANs",
        strict=False,
        max_length=100,
        description="Additional DNS names and IP addresses for this host's server and peer certificates.",
    )
    machine_id: MachineID | None = Field(
        default=None,
        alias="machineID",
        description="Contents of the host's /etc/machine-id. If set, the bundle runs only on that machine.",
    )


AnyHostSpec: TypeAlias = HostSpec | ControlPlaneHost
"""A member or a control plane. Both get bundles."""


class Ports(SpecSection):
    """The TCP ports of etcd. They are the same on every host."""

    client: Integer = Field(default=2379, ge=1, le=65535, description="Port for clients, such as the API server.")
    peer: Integer = Field(default=2380, ge=1, le=65535, description="Port for traffic between members.")
    metrics: Integer = Field(
        default=2381, ge=1, le=65535, description="Plain HTTP port for health checks and metrics. See etcd.metricsOn."
    )


class Pki(SpecSection):
    """Certificates and keys."""

    key_origin: KeyOrigin = Field(
        default="workstation",
        alias="keys",
        description="Where private keys are generated. `workstation`: in the PKI store, and bundles contain them. "
        "`host`: on each host, which they never leave. See `bundlegen enroll`.",
    )
    ca: Ca | None = Field(
        default=None,
        description="An external etcd CA, or a pinned CA fingerprint. Default: a CA generated in the PKI store.",
    )
    ca_key_host: CaKeyHost | None = Field(
        default=None,
        description="Host that receives the CA key. Default: `none`, so the key stays in the PKI store.",
    )
    # These two fields concern only the workstation, so they are not recorded, and an edit to them is not a change.
    seal: bool | None = Field(
        default=None,
        exclude=True,
        description="Whether the private keys in the bundles, and the snapshot of a restore, are encrypted with each "
        "host's unlock code. With `false`, only a build with `--seal` does that. Default: true.",
    )
    encrypt_ca_key: bool | None = Field(
        default=None,
        exclude=True,
        description="Whether the CA key must have a passphrase. A generated CA then gets one, and planned changes "
        "refuse a key without one. `false` decrypts nothing. Default: only with `--encrypt-ca-key`.",
    )
    encryption_algorithm: EncryptionAlgorithm = Field(
        default="RSA-2048", description="Key algorithm and size, as in kubeadm's encryptionAlgorithm."
    )
    certificate_validity_period: Duration = Field(
        default=timedelta(hours=8760), description="Validity period of the certificates."
    )
    ca_certificate_validity_period: Duration = Field(
        default=timedelta(hours=87600), description="Validity period of a CA that bundlegen generates."
    )
    not_before_margin: Duration = Field(
        default=timedelta(minutes=5),
        description="How far to backdate certificates, to allow for host clocks that are behind. At most 24h.",
    )

    @property
    def has_host_keys(self) -> bool:
        """Whether the hosts generate their own private keys."""
        return self.key_origin == "host"

    @property
    def ca_files(self) -> CaFiles | None:
        """The certificate and key files of the external CA, or None if bundlegen creates the CA."""
        if self.ca is None or self.ca.certificate is None:
            return None
        # Skip validation. The paths are absolute by now, and parent directories may contain any character.
        return CaFiles.model_construct(certificate=self.ca.certificate, key=self.ca.key)

    @property
    def all_ca_files(self) -> tuple[CaFiles, ...]:
        """The files of the current and the previous external CA, where specified."""
        candidates = (self.ca_files, None if self.ca is None else self.ca.previous)
        return tuple(files for files in candidates if files is not None)

    @property
    def ca_fingerprint(self) -> str | None:
        """The pinned fingerprint of the CA, or None if it is not pinned."""
        return None if self.ca is None else self.ca.fingerprint


class Kubelet(SpecSection):
    """The kubelet that runs etcd as a static Pod."""

    binary: HostFile = Field(default="/usr/bin/kubelet", description="Path of the kubelet binary on the hosts.")
    cgroup_driver: Literal["systemd", "cgroupfs"] = Field(
        default="systemd", description="The cgroup driver. Must match that of the container runtime."
    )
    container_runtime_endpoint: RuntimeEndpoint = Field(
        default="unix:///var/run/containerd/containerd.sock",
        description="Socket of the container runtime. For CRI-O, set `unix:///var/run/crio/crio.sock`.",
    )
    config_file: HostFile = Field(
        default="/etc/systemd/system/kubelet.service.d/kubelet.conf",
        description="Path of the kubelet configuration file on the hosts. "
        f"`profile: cis` changes the default to {PROFILE_KUBELET_CONFIG}.",
    )
    pause_image_repository: ImageRepository | None = Field(
        default=None,
        description="Repository of the members' pause image, to which /pause is appended. Default: for a new cluster, "
        "etcd.imageRepository, if that is a mirror. A cluster that has kubeadm's default keeps it.",
    )
    extra_config: JsonTree = Field(
        default_factory=dict, description="Additional KubeletConfiguration fields to merge into the configuration file."
    )


class FlagField(NamedTuple):
    """A field of the ``etcd`` section whose value is that of one etcd flag.

    Attributes:
        name: The name of the field in the specification.
        is_reserved: Whether bundlegen sets the flag even without the field, so that ``extraArgs`` can never set it.
            Any other flag may be in either place, because existing clusters can have it in ``extraArgs``.
    """

    name: str
    is_reserved: bool = False

    @property
    def path(self) -> tuple[str, ...]:
        """The path of the field."""
        return ("etcd", self.name)


FLAG_FIELDS: Final[Mapping[str, FlagField]] = {
    "data-dir": FlagField("dataDir", is_reserved=True),
    "initial-cluster-token": FlagField("initialClusterToken", is_reserved=True),
}
"""The field of each flag that has one.

A row is all that connects the two. etcd's arguments, the rules for flags, the conflict with ``extraArgs``, the kind of
an edit and the import of kubeadm's files follow from it.
"""


class Etcd(SpecSection):
    """The etcd image and settings."""

    image_repository: ImageRepository | None = Field(
        default=None,
        description="Repository of the etcd image, to which /etcd is appended. It also serves as the mirror for the "
        "other images. Default: kubeadm's default for kubernetesVersion.",
    )
    image_tag: ImageTag | None = Field(
        default=None,
        description="Tag of the etcd image. Default: for a new cluster, the tag that `bundlegen init` writes, and for "
        "`adopt`, kubeadm's. A cluster then keeps its etcd, and gets its newest patch release with the next "
        "kubernetesVersion.",
    )
    data_dir: HostPath = Field(default="/var/lib/etcd", description="The etcd data directory on the hosts.")
    initial_cluster_token: ClusterToken | None = Field(
        default=None,
        description="Keeps members with old data out of a new cluster. Default: unique for each new cluster.",
    )
    listen_on: Literal["address", "loopback-too", "everywhere"] = Field(
        default="address",
        description="Where etcd listens for clients: on the host's address (`address`), on that address and loopback "
        "(`loopback-too`), or on all addresses (`everywhere`). To adopt an etcd, match its "
        "listen-client-urls, as `bundlegen init --from` does.",
    )
    metrics_on: Literal["loopback", "address", "everywhere"] = Field(
        default="loopback",
        description="Where etcd serves metrics: on loopback only (`loopback`), also on the host's `address`, "
        "or on all addresses (`everywhere`), without TLS.",
    )
    extra_args: dict[FlagName, FlagValue] = Field(
        default_factory=dict,
        description="Additional etcd flags, without the leading dashes, as a mapping or as kubeadm's list of names "
        "and values. Values must be strings.",
    )

    @property
    def field_flags(self) -> dict[str, str]:
        """The flags that fields set, except for the reserved ones."""
        names = field_names_by_alias(Etcd)
        values = {flag: getattr(self, names[row.name]) for flag, row in FLAG_FIELDS.items() if not row.is_reserved}
        return {flag: value for flag, value in values.items() if value is not None}

    @property
    def flags(self) -> dict[str, str]:
        """The flags that the user has chosen, in ``extraArgs`` or through their fields."""
        return self.extra_args | self.field_flags

    def locate_flag(self, name: str) -> tuple[str, ...]:
        """Return the path at which the specification sets a flag, or could set it in ``extraArgs``."""
        return FLAG_FIELDS[name].path if name in self.field_flags else ("etcd", "extraArgs", name)


class Cluster(SpecSection):
    """An external etcd cluster for Kubernetes. bundlegen builds one bundle for each of its hosts."""

    name: ClusterName = Field(
        description="Cluster name, used in the paths of the PKI store, the output and the state on each host. "
        "Lowercase letters, digits and '-'."
    )
    kubernetes_version: KubernetesVersion = Field(
        description="Version of kubeadm and the kubelet on the hosts, with the patch release, such as 1.31.4. "
        f"Versions {SUPPORTED_VERSION_RANGE} are supported. A newer one causes a warning that it is untested."
    )
    hosts: tuple[HostSpec, ...] = Field(
        strict=False, min_length=1, max_length=MAX_HOSTS, description=f"The 1 to {MAX_HOSTS} etcd hosts, in order."
    )
    ports: Ports = Field(default_factory=Ports, description=Ports.__doc__)
    pki: Pki = Field(default_factory=Pki, description=Pki.__doc__)
    kubelet: Kubelet = Field(default_factory=Kubelet, description=Kubelet.__doc__)
    etcd: Etcd = Field(default_factory=Etcd, description=Etcd.__doc__)
    health: HealthSpec | None = Field(default=None, description=HealthSpec.__doc__)
    maintenance: Maintenance | None = Field(default=None, description=Maintenance.__doc__)
    backup: Backup | None = Field(default=None, description=Backup.__doc__)
    trust: Trust | None = Field(default=None, description=Trust.__doc__)
    control_plane: ControlPlane | None = Field(default=None, description=ControlPlane.__doc__)
    manifest: Literal["kubeadm", "rendered"] = Field(
        default="kubeadm",
        description="How the static Pod manifest is created. "
        "`kubeadm`: each host runs `kubeadm init phase etcd local`. "
        "`rendered`: the bundle contains the manifest, and the hosts do not need kubeadm.",
    )
    binaries: Binaries | None = Field(default=None, description=Binaries.__doc__)
    containerd: Containerd | None = Field(default=None, description=Containerd.__doc__)
    profile: Literal["cis"] | None = Field(
        default=None,
        description="Set to `cis` to harden the etcd hosts for the CIS Kubernetes Benchmark and the DISA STIG.",
    )
    images: tuple[LocalPath, ...] = Field(
        default=(),
        strict=False,
        max_length=100,
        description="OCI or Docker image archives to import on the hosts. Globs, relative to the specification.",
    )

    @model_validator(mode="before")
    @classmethod
    def _apply_profile_defaults(cls, data: Any) -> Any:
        """With a profile, move the default kubelet configuration to a path at which compliance scanners find it."""
        if not isinstance(data, dict) or data.get("profile") != "cis":
            return data
        kubelet = {} if data.get("kubelet") is None else data["kubelet"]
        if not isinstance(kubelet, dict) or kubelet.get("configFile") is not None:
            return data
        return {**data, "kubelet": {**kubelet, "configFile": PROFILE_KUBELET_CONFIG}}

    @field_validator("backup", mode="before")
    @classmethod
    def _accept_switch(cls, value: Any) -> Any:
        """Read ``true`` as an empty section and ``false`` as none. Unlike null, ``false`` marks the field as set."""
        if isinstance(value, bool):
            return {} if value else None
        return value

    @property
    def control_planes(self) -> tuple[ControlPlaneHost, ...]:
        """The control plane hosts that the specification lists."""
        return () if self.control_plane is None else self.control_plane.hosts

    @property
    def all_hosts(self) -> tuple[AnyHostSpec, ...]:
        """All hosts that get bundles: the members, followed by the control planes."""
        return (*self.hosts, *self.control_planes)

    @property
    def minor(self) -> int:
        """The Kubernetes minor version, such as 31 for ``v1.31.4``."""
        return int(self.kubernetes_version.split(".")[1])

    @property
    def kubernetes(self) -> KubernetesRelease:
        """The behavior of kubeadm and the kubelet in the cluster's Kubernetes version."""
        return get_release(self.kubernetes_version)

    @property
    def etcd_tag(self) -> str:
        """The etcd image tag. If it is still unset after loading, the cluster runs kubeadm's default."""
        return self.etcd.image_tag or self.kubernetes.etcd_tag

    @property
    def kubelet_binary(self) -> str:
        """The path of the kubelet on the members."""
        return self.kubelet.binary if self.binaries is None else binary_path("kubelet")

    @property
    def image_store(self) -> Containerd:
        """The ``containerd`` section, or its defaults."""
        return self.containerd or Containerd()

    @property
    def binary_names(self) -> tuple[str, ...]:
        """The names of the binaries that at least one host needs."""
        return self.list_binary_names(
            ROLE_CONTROL_PLANE if self.control_plane is not None and self.control_plane.binaries else ROLE_MEMBER
        )

    @property
    def binary_architecture(self) -> str:
        """The architecture of the binaries as ``uname -m`` prints it, or "" if the bundles install none."""
        return next((file.architecture for file in self.list_executables(ROLE_MEMBER)), "")

    def has_binaries(self, role: Role) -> bool:
        """Return whether bundles install kubelet and containerd on hosts with ``role``."""
        is_excluded = role == ROLE_CONTROL_PLANE and self.control_plane is not None and not self.control_plane.binaries
        return self.binaries is not None and not is_excluded

    def list_binary_names(self, role: Role) -> tuple[str, ...]:
        """Return the names of the binaries that hosts with ``role`` need. Control planes need all of them."""
        if role == ROLE_CONTROL_PLANE:
            return tuple(BINARY_FIELDS)
        unneeded = ("kubectl",) if self.manifest == "kubeadm" else ("kubectl", "kubeadm")
        return tuple(name for name in BINARY_FIELDS if name not in unneeded)

    def list_executables(self, role: Role) -> tuple[Executable, ...]:
        """Return the binaries that bundles install on hosts with ``role``, sorted by name."""
        if self.binaries is None or not self.has_binaries(role):
            return ()
        names = self.list_binary_names(role)
        return tuple(file for file in self.binaries.executables if file.name in names)

    @property
    def metrics_file(self) -> str | None:
        """The path of the node-exporter metrics file that the health timer writes, or None if it is disabled."""
        directory = None if self.health is None else self.health.metrics_directory
        return None if directory is None else f"{directory}/bundlegen-{self.name}.prom"

    @property
    def health_timer(self) -> bool | None:
        """Whether the bundles enable or disable the health timer, or None if they leave it as it is."""
        return None if self.health is None else self.health.timer

    @property
    def ca_key_host(self) -> str | None:
        """The name of the host whose bundle contains the CA key, or None if no bundle contains it."""
        if self.pki.has_host_keys or self.pki.ca_key_host == NO_HOST:
            return None
        return self.pki.ca_key_host
