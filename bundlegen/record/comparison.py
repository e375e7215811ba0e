"""What a change changes, as the record and ``diff`` have it: in the specification, and on each host. Pure."""

from __future__ import annotations

from typing import Annotated, Any, TypeAlias

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from bundlegen.bundle.restart_effects import RestartEffect

Sha256Hex: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$", description="SHA-256, hexadecimal")]


class RecordModel(BaseModel):
    """A part of the record: JSON with names in camelCase, and nothing that the schema does not have."""

    model_config = ConfigDict(
        frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True, defer_build=True
    )

    def to_json_data(self) -> Any:
        """As JSON has it."""
        return self.model_dump(mode="json", by_alias=True)


class SpecEdit(RecordModel):
    """One field of the specification that is not as it was; empty if there was or will be none."""

    field: str
    old: str
    new: str


class ReplacedFile(RecordModel):
    """One file that the change puts on a host or replaces there, and what that costs."""

    path: str
    effect: RestartEffect = Field(
        description="kubelet: it restarts; etcd: it restarts in its Pod; pod: it restarts in a new Pod"
    )
    why: str


class HostDifference(RecordModel):
    """One thing that is different on a host; empty if there was or will be none. No key is ever named."""

    what: str
    old: str
    new: str

    def __str__(self) -> str:
        return f"{self.what}: {self.old or '(none)'} -> {self.new or '(none)'}"


class ComparedHost(RecordModel):
    """What changes on one host, and what has to be restarted for it."""

    name: str
    changes: tuple[HostDifference, ...]
    restarts: tuple[str, ...] = Field(description="of kubelet and etcd")
    files: tuple[ReplacedFile, ...] = ()


class RecordComparison(RecordModel):
    """What is different from an earlier change (``bundlegen diff``)."""

    change: str | None = Field(default=None, description="its name; null: it was given as a folder")
    sha256: Sha256Hex | None = Field(description="SHA-256 of its SHA256SUMS; null: it was known from the store")
    hosts_gone: tuple[str, ...]
    hosts_added: tuple[str, ...]
    hosts: tuple[ComparedHost, ...]
