"""The description of an etcd snapshot in the store and the change record."""

from __future__ import annotations

from typing import Literal, TypeAlias

from pydantic import AwareDatetime, Field

from bundlegen.store.field_types import Sha256
from bundlegen.system.json_model import JsonModel

SnapshotOrigin: TypeAlias = Literal["own", "foreign", "unknown"]


class SnapshotMember(JsonModel):
    """A member that a snapshot lists. The address is the host in its first peer URL."""

    name: str
    address: str

    @property
    def is_temporary(self) -> bool:
        """Whether the name is that of the etcd which the installer runs to save the data of a member that is down."""
        return self.name.startswith("bundlegen-copy-")

    @property
    def replaces_members(self) -> bool:
        """Whether that etcd has started a cluster of its own, as it does to save a database without its WAL."""
        return self.is_temporary and self.address == "127.0.0.1"


class SnapshotSummary(JsonModel):
    """A summary of an etcd snapshot, without the names or values of any objects."""

    members: tuple[SnapshotMember, ...]
    member_ids: tuple[str, ...] = Field(
        default=(), description="the IDs of the present and former members; empty if unknown, and before 0.10"
    )
    etcd_version: str | None = Field(description="the major and minor version of the cluster, or null if unknown")
    revision: int
    size: int = Field(description="the size of the file")
    taken_at: AwareDatetime | None = Field(description="the last renewal of a Lease, or null if none can be read")
    object_count: int = Field(description="the number of Kubernetes objects")
    objects: dict[str, int] = Field(description="the number of objects of each kind, such as pods")
    other_key_count: int = Field(description="the number of keys that are not Kubernetes objects")

    @property
    def cluster_members(self) -> tuple[SnapshotMember, ...]:
        """The members that tell which cluster the data is from. Saving a database without its WAL replaces them."""
        return tuple(member for member in self.members if not member.replaces_members)


class RestoredSnapshot(SnapshotSummary):
    """A summary of the snapshot that a restore uses, and its comparison with the cluster."""

    origin: SnapshotOrigin = Field(
        default="unknown", description="whether the member IDs are those of this cluster; unknown before 0.10"
    )
    has_foreign_members: bool = Field(
        default=False, description="whether the origin is foreign, or unknown and the history has none of the members"
    )
    unknown_control_planes: tuple[str, ...] = Field(
        default=(), description="the control planes in the specification that have no Node of their name in it"
    )


class SealedSnapshot(JsonModel):
    """The copy of a restore's snapshot that the members' unlock codes open."""

    file: Literal["snapshot.sealed"]
    size: int
    sha256: Sha256


class RestoreProof(JsonModel):
    """A restore test in which etcd has served every key of a snapshot."""

    proven_at: AwareDatetime = Field(description="when the test ended, by the clock of the spare machine")
    snapshot: Sha256 = Field(description="the SHA-256 of the snapshot")
    snapshot_taken_at: AwareDatetime | None = Field(description="about when it was taken, or null if that is unknown")
    revision: int = Field(description="the revision of the snapshot")
    key_count: int
