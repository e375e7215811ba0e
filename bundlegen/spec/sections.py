"""The optional sections of the specification: external CA, health, backup, trust and control plane."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import timedelta
from functools import cache
from typing import Any, ClassVar, Final, Literal, TypeAlias

from pydantic import BaseModel, ConfigDict, Field, model_validator
from pydantic.alias_generators import to_camel
from pydantic.json_schema import SkipJsonSchema

from bundlegen.layout import BINARY_FIELDS, KUBERNETES_BINARIES, ROLE_CONTROL_PLANE
from bundlegen.spec.types import (
    ApiEndpoint,
    CalendarExpression,
    Duration,
    Executables,
    Fingerprint,
    HostName,
    HostPath,
    Integer,
    JsonTree,
    LocalPath,
    MachineID,
    MemberAddress,
    ReleaseVersion,
    SignerLine,
    SignerName,
    reject_unnamed_host_fields,
)

MAX_CONTROL_PLANES: Final = 100
Architecture: TypeAlias = Literal["amd64", "arm64", "ppc64le", "s390x"]
"""The architectures for which Kubernetes, containerd and runc all publish releases, by their names in Go."""


class SpecSection(BaseModel):
    """Base class for the sections of the specification. Unknown fields are errors, and null fields are ignored."""

    # With defer_build, pydantic builds one validator for the whole specification instead of one for each section too.
    model_config = ConfigDict(
        strict=True, frozen=True, extra="forbid", hide_input_in_errors=True, alias_generator=to_camel, defer_build=True
    )

    # mypy cannot evaluate the alias generator and reports that on this line.
    @model_validator(mode="before")  # type: ignore[pydantic-alias]
    @classmethod
    def _drop_null_fields(cls, data: Any) -> Any:
        """Treat null fields as absent, as kubectl does. A section whose lines are all commented out is null."""
        fields = field_names_by_alias(cls)
        if "address" in fields:
            reject_unnamed_host_fields(data)
        if not isinstance(data, dict):
            return data
        return {key: value for key, value in data.items() if value is not None or key not in fields}


@cache
def field_names_by_alias(model: type[BaseModel]) -> Mapping[str, str]:
    """Map the YAML names of a model's fields to their Python names. Fields that users cannot set are left out."""
    return {info.alias or name: name for name, info in model.model_fields.items() if name != "executables"}


class CaFiles(SpecSection):
    """The certificate and key files of an external CA."""

    certificate: LocalPath = Field(description="File with the CA certificate, relative to the specification.")
    key: LocalPath | None = Field(
        default=None,
        description="File with the CA's private key, which signs the cross certificate. Default: the certificate file.",
    )

    @property
    def key_file(self) -> str:
        """The path of the file that contains the key."""
        return self.key or self.certificate


class Ca(SpecSection):
    """The certificate authority. Use an external CA instead of a generated one, or pin the CA's fingerprint."""

    certificate: LocalPath | None = Field(
        default=None,
        description="File with the external CA's certificate (PEM, DER, PKCS #7 or PKCS #12), relative to the "
        "specification. It may be an intermediate CA, and the file may contain its chain.",
    )
    key: LocalPath | None = Field(
        default=None,
        description="File with the external CA's private key (PEM, DER or PKCS #12), which may be encrypted. "
        "Default: the certificate file.",
    )
    fingerprint: Fingerprint | None = Field(
        default=None,
        description="SHA-256 fingerprint of the CA that the store must contain. No other CA is created or used.",
    )
    previous: CaFiles | None = Field(
        default=None,
        description="The previous external CA. Needed while `bundlegen rotate-ca` replaces it with another CA.",
    )


class HealthSpec(SpecSection):
    """The health check that is installed on the hosts."""

    metrics_directory: HostPath | None = Field(
        default=None,
        description="Directory of node-exporter's textfile collector. If set, the health timer writes metrics there.",
    )
    timer: bool | None = Field(
        default=None,
        description="Whether the bundles enable or disable the timer that runs the health check. Default: true.",
    )


class Maintenance(SpecSection):
    """Nightly defragmentation of the members' databases."""

    timer: bool | None = Field(
        default=None,
        description="Whether the bundles enable or disable the timer that runs bundlegen-maintain. Default: they "
        "install it disabled, and leave it as you set it.",
    )


class Backup(SpecSection):
    """Scheduled etcd snapshots on the hosts. They are on unless this is set to `false`."""

    schedule: CalendarExpression = Field(
        default="*-*-* 02:00:00 UTC", description="When to take snapshots, in systemd's OnCalendar format."
    )
    keep: Integer = Field(default=7, ge=1, le=1000, description="Number of most recent snapshots to keep on each host.")
    directory: HostPath | None = Field(
        default=None,
        description="Snapshot directory on the hosts. Default: /var/lib/bundlegen/CLUSTER/snapshots.",
    )
    after_snapshot: HostPath | None = Field(
        default=None,
        description="Program on the hosts that root runs after each scheduled snapshot, with its path and SHA-256.",
    )
    after_snapshot_timeout: Duration | None = Field(
        default=None, description="Time limit for the afterSnapshot program. Default: 1h. At most 24h."
    )

    @property
    def after_snapshot_seconds(self) -> int:
        """The time limit for the program, or 0 if there is no program."""
        if self.after_snapshot is None:
            return 0
        return int((self.after_snapshot_timeout or timedelta(hours=1)).total_seconds())


class Trust(SpecSection):
    """The signature that hosts require before they run a bundle."""

    signer: SignerName = Field(description="The identity that signs changes, as listed in the allowed signers.")
    allowed_signers: LocalPath | None = Field(
        default=None,
        description="OpenSSH allowed signers file (ALLOWED SIGNERS in ssh-keygen(1)), relative to the specification. "
        "If it has more than 100 entries, hosts receive only those that match the signer.",
    )
    signers: tuple[SignerLine, ...] = Field(
        default=(),
        strict=False,
        max_length=100,
        description="The lines of an allowed signers file, as an inline alternative to allowedSigners.",
    )


class Binaries(SpecSection):
    """The upstream release files to install on the hosts, which then need no packages. See `bundlegen downloads`."""

    directory: LocalPath | None = Field(
        default=None,
        description="The directory that the download script fills, relative to the specification. The binaries and "
        "images are found in it by their versions, so that no other path is needed. The path of a file takes "
        "precedence.",
    )
    architecture: Architecture | None = Field(
        default=None, description="The CPU architecture of the hosts. Required with `directory`."
    )
    containerd_version: ReleaseVersion | None = Field(default=None, description="The version of containerd.")
    runc_version: ReleaseVersion | None = Field(default=None, description="The version of runc.")
    kubelet: LocalPath | None = Field(default=None, description="The kubelet binary, relative to the specification.")
    kubeadm: LocalPath | None = Field(
        default=None, description="The kubeadm binary. Not needed with `manifest: rendered` and no control planes."
    )
    kubectl: LocalPath | None = Field(default=None, description="The kubectl binary. Only control planes need it.")
    containerd: LocalPath | None = Field(default=None, description="containerd's release archive (.tar.gz).")
    runc: LocalPath | None = Field(default=None, description="The runc binary.")
    # A build fills this in from the files. Bundles and the history record it instead of the paths.
    executables: SkipJsonSchema[Executables] = ()

    def with_downloaded_paths(self, kubernetes_version: str) -> Binaries:
        """Return the section with the download script's file in ``directory`` for each path that is not set."""
        if self.directory is None or self.architecture is None:
            return self
        names = {name: f"{name}-{kubernetes_version}" for name in KUBERNETES_BINARIES}
        if self.containerd_version is not None:
            names["containerd"] = f"containerd-static-{self.containerd_version}-linux-{self.architecture}.tar.gz"
        if self.runc_version is not None:
            names["runc"] = f"runc-v{self.runc_version}"
        paths = {field: f"{self.directory}/{self.architecture}/{name}" for field, name in names.items()}
        return self.model_copy(update={field: path for field, path in paths.items() if getattr(self, field) is None})

    def select_paths(self, names: Iterable[str]) -> dict[str, str]:
        """Return the paths of the release files that provide the binaries called ``names``, by field."""
        fields = {BINARY_FIELDS[name] for name in names}
        return {field: path for field, path in self if field in fields and path is not None}


class Containerd(SpecSection):
    """The settings of the containerd that the `binaries` section installs."""

    root: HostPath = Field(default="/var/lib/containerd", description="containerd's root directory on the hosts.")
    snapshotter: Literal["overlayfs", "native"] = Field(
        default="overlayfs",
        description="How images are unpacked. `native` copies each layer, and works on file systems without overlayfs.",
    )
    load_drop_ins: bool | None = Field(
        default=None,
        description="Whether containerd may also load /etc/containerd/conf.d/*.toml, which the checks on a host do not "
        "read. Default: false, for an existing cluster from the next upgrade that restarts containerd.",
    )


class ControlPlaneHost(SpecSection):
    """A host that runs a Kubernetes API server."""

    role: ClassVar[Literal["control-plane"]] = ROLE_CONTROL_PLANE

    name: HostName = Field(description="Name of the host and its node. Must be a lowercase DNS-1123 name.")
    address: MemberAddress = Field(description="IPv4 or IPv6 address that the API server advertises.")
    machine_id: MachineID | None = Field(
        default=None,
        alias="machineID",
        description="Contents of the host's /etc/machine-id. If set, the bundle runs only on that machine.",
    )


class ControlPlane(SpecSection):
    """The Kubernetes control plane hosts that use this etcd cluster. Each one gets its own bundle."""

    endpoint: ApiEndpoint | None = Field(
        default=None,
        description="Address at which nodes reach the API servers (controlPlaneEndpoint). The port defaults "
        "to 6443. Default: the first host.",
    )
    hosts: tuple[ControlPlaneHost, ...] = Field(
        strict=False,
        min_length=1,
        max_length=MAX_CONTROL_PLANES,
        description="The control plane hosts. The first runs `kubeadm init`, and the others join it.",
    )
    cluster_configuration: JsonTree = Field(
        default_factory=dict,
        description="Additional fields of kubeadm's ClusterConfiguration, passed through unchanged.",
    )
    binaries: bool = Field(
        default=True,
        description="Whether the `binaries` section also applies to the control planes. If false, they keep their own "
        "kubelet, kubeadm and container runtime. It cannot change while a control plane stays listed.",
    )
