"""Sections of the specification that most do without: your own CA, health, backups, signatures, control planes."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, ClassVar, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator
from pydantic.alias_generators import to_camel

from bundlegen.layout import ROLE_CONTROL_PLANE
from bundlegen.spec.types import (
    ApiEndpoint,
    CalendarExpression,
    Fingerprint,
    HostName,
    HostPath,
    JsonTree,
    LocalPath,
    MachineID,
    MemberAddress,
    SignerLine,
    SignerName,
    reject_unnamed_host_fields,
)

MAX_CONTROL_PLANES: Final = 100


class SpecSection(BaseModel):
    """A mapping of the specification. Unknown fields are errors; a field without a value is as good as absent."""

    model_config = ConfigDict(
        strict=True, frozen=True, extra="forbid", hide_input_in_errors=True, alias_generator=to_camel
    )

    # mypy wants aliases that it can read, and names them here
    @model_validator(mode="before")  # type: ignore[pydantic-alias]
    @classmethod
    def _without_empty_fields(cls, data: Any) -> Any:
        """A section whose every line is commented out reads as null; kubectl takes that as absent, and so do we."""
        known = field_names_by_alias(cls)
        if "address" in known:
            reject_unnamed_host_fields(data)
        if not isinstance(data, dict):
            return data
        return {key: value for key, value in data.items() if value is not None or key not in known}


@cache
def field_names_by_alias(model: type[BaseModel]) -> Mapping[str, str]:
    """The fields of ``model`` as users write them, each with its name in Python."""
    return {info.alias or name: name for name, info in model.model_fields.items()}


class CaFiles(SpecSection):
    """The two files of a CA of your own."""

    certificate: LocalPath = Field(description="PEM file with that CA's certificate, relative to the specification.")
    key: LocalPath = Field(description="PEM file with its private key, which signs the cross certificate.")


class Ca(SpecSection):
    """The certificate authority: your own, in place of one that bundlegen creates, and which one it has to be."""

    certificate: LocalPath | None = Field(
        default=None, description="PEM file with your CA's certificate, relative to the specification."
    )
    key: LocalPath | None = Field(
        default=None, description="PEM file with your CA's private key, relative to the specification."
    )
    fingerprint: Fingerprint | None = Field(
        default=None,
        description="SHA-256 fingerprint of the CA that the store must hold; no other one is made or used.",
    )
    previous: CaFiles | None = Field(
        default=None,
        description="Your own CA that was in force before, while `bundlegen rotate-ca` turns from it to another.",
    )


class HealthSpec(SpecSection):
    """The health check that is left on the hosts."""

    metrics_directory: HostPath | None = Field(
        default=None,
        description="Folder of node-exporter's textfile collector; the health check's timer then writes a file there.",
    )


class Backup(SpecSection):
    """Snapshots that the hosts take by themselves."""

    schedule: CalendarExpression = Field(default="*-*-* 02:00:00", description="When, as in systemd's OnCalendar.")
    keep: int = Field(default=7, ge=1, le=1000, description="How many of them stay on each host, the newest ones.")
    directory: HostPath | None = Field(
        default=None, description="The folder on the hosts. Default: `snapshots` in bundlegen's own folder there."
    )


class Trust(SpecSection):
    """Whose signature the hosts demand of a bundle, before any of it is run."""

    signer: SignerName = Field(description="The name in the list of allowed signers that signs changes.")
    allowed_signers: LocalPath | None = Field(
        default=None,
        description="File in OpenSSH's format (ALLOWED SIGNERS in ssh-keygen(1)), relative to the specification.",
    )
    signers: tuple[SignerLine, ...] = Field(
        default=(), strict=False, max_length=100, description="The lines of such a file, in place of its name."
    )


class ControlPlaneHost(SpecSection):
    """One machine that runs an API server."""

    role: ClassVar[Literal["control-plane"]] = ROLE_CONTROL_PLANE

    name: HostName = Field(description="Name of the host and of its node; a DNS-1123 name in lower case.")
    address: MemberAddress = Field(description="IPv4 or IPv6 address that its API server advertises.")
    machine_id: MachineID | None = Field(
        default=None,
        alias="machineID",
        description="The host's /etc/machine-id; the bundle then refuses every other machine.",
    )


class ControlPlane(SpecSection):
    """The hosts whose API servers store their state in this cluster; each gets a bundle of its own."""

    endpoint: ApiEndpoint | None = Field(
        default=None,
        description="What nodes reach the API servers by (kubeadm's controlPlaneEndpoint). Default: the first host.",
    )
    hosts: tuple[ControlPlaneHost, ...] = Field(
        strict=False,
        min_length=1,
        max_length=MAX_CONTROL_PLANES,
        description="The hosts; on the first one `kubeadm init` is run, the others join.",
    )
    cluster_configuration: JsonTree = Field(
        default_factory=dict, description="The rest of kubeadm's ClusterConfiguration, as it is."
    )
