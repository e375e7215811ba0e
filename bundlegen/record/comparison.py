"""Models for the differences between two changes, shared by the change record and ``bundlegen diff``."""

from __future__ import annotations

from pydantic import Field

from bundlegen.bundle.restart_effects import RestartEffect
from bundlegen.record.base_model import RecordModel, Sha256Hex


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
