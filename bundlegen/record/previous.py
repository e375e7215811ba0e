"""A change record's identity, and its facts about the previous change. None of them is secret."""

from __future__ import annotations

from typing import Any

from pydantic import Field

from bundlegen.bundle.member import InitialClusterState
from bundlegen.record.base_model import RecordModel, Sha256Hex
from bundlegen.store.lineage import compute_change_id


class ChangeIdentity(RecordModel):
    """Everything that the ID of a change covers."""

    parent: str = Field(description="the ID of the previous change, or empty")
    name: str
    spec: dict[str, Any] = Field(description="the complete specification")
    hosts: tuple[str, ...] = Field(description="the hosts that have a bundle")
    by: str = Field(description="the host that removes lost members, or empty")
    token: str = Field(description="etcd's initial cluster token, which is not a credential")
    certificates: tuple[Sha256Hex, ...] = Field(description="SHA-256 of each certificate file of those hosts")

    def compute_id(self) -> str:
        """Return the ID."""
        return compute_change_id(self.parent, self.name, self.model_dump(exclude={"parent", "name"}))


class PreviousHost(RecordModel):
    """A host's state before the change."""

    name: str
    bundlegen: str = Field(description="the version that built its latest bundle")
    files: dict[str, Sha256Hex] = Field(description="the files of that bundle, except for keys and certificates")
    certificates: dict[str, str] = Field(description="its certificates by name, in PEM")
    initial_cluster: str = Field(default="", description="the value of etcd's --initial-cluster on a member")
    state: InitialClusterState = "new"


class PreviousChange(RecordModel):
    """The previous change, from which the differences and the restarts are computed."""

    identity: ChangeIdentity
    sha256: Sha256Hex | None = Field(description="SHA-256 of its SHA256SUMS, if the store has that")
    sealed: bool
    cas: tuple[str, ...] = Field(min_length=1, description="its CA certificates in PEM, starting with the trusted one")
    hosts: tuple[PreviousHost, ...] = Field(description="the hosts of this change whose certificates the store has")
    payload_digests: tuple[Sha256Hex, ...] = Field(
        default=(), description="if 0.6 or earlier built it, the payload digests that its ID covers instead"
    )

    def compute_id(self) -> str:
        """Return the ID, which covers only the payload digests if there are any."""
        if self.payload_digests:
            return compute_change_id(self.identity.parent, self.identity.name, self.payload_digests)
        return self.identity.compute_id()
