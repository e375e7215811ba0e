"""Models for the differences between two changes, shared by the change record and ``bundlegen diff``."""

from __future__ import annotations

from typing import Annotated, Any, TypeAlias

from pydantic import BaseModel, ConfigDict, Field, model_validator
from pydantic.alias_generators import to_camel

from bundlegen.bundle.restart_effects import RestartEffect

Sha256Hex: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$", description="SHA-256, in hexadecimal")]


class RecordModel(BaseModel):
    """Base class for immutable models that use camelCase JSON keys and reject unknown keys."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, defer_build=True
    )

    def to_json_data(self) -> Any:
        """Return the model as JSON-compatible data with camelCase keys."""
        return self.model_dump(mode="json", by_alias=True)


def drop_retired_keys(*keys: str) -> Any:
    """Return a validator with which a model still reads the JSON ``keys`` that only earlier releases wrote."""

    def drop_keys(data: Any) -> Any:
        return {key: value for key, value in data.items() if key not in keys} if isinstance(data, dict) else data

    return model_validator(mode="before")(drop_keys)


class SpecEdit(RecordModel):
    """A specification field that changed. An empty old or new value means that the field is not set."""

    field: str
    old: str
    new: str


class ReplacedFile(RecordModel):
    """A file that the change adds or replaces on a host, and the restart that this causes."""

    path: str
    effect: RestartEffect = Field(
        description="none: no restart; kubelet: kubelet restarts; etcd: etcd restarts in its Pod; "
        "pod: etcd restarts in a new Pod"
    )
    why: str = Field(description="the reason for the effect")


class HostDifference(RecordModel):
    """One difference on a host. An empty old or new value means that the item is absent. Never has a private key."""

    what: str = Field(description="the item that differs")
    old: str
    new: str


class ComparedHost(RecordModel):
    """The differences on one host and the restarts that they require."""

    name: str
    changes: tuple[HostDifference, ...]
    restarts: tuple[str, ...] = Field(description="the services that restart: kubelet, etcd, or both")
    files: tuple[ReplacedFile, ...] = ()


class RecordComparison(RecordModel):
    """The differences from an earlier change, as reported by ``bundlegen diff``."""

    change: str | None = Field(
        default=None, description="the name of the earlier change; null if it was given as a directory"
    )
    sha256: Sha256Hex | None = Field(
        description="SHA-256 of the earlier change's SHA256SUMS; null if the change was known only from the store"
    )
    hosts_gone: tuple[str, ...]
    hosts_added: tuple[str, ...]
    hosts: tuple[ComparedHost, ...]
