"""What ``change.json`` holds, as types: what a record is made as, the published schema, the check of one that is read.

Pure. A field with a default is younger than version 0.1, whose records lack it.
"""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

from pydantic import AwareDatetime, Field, PlainSerializer

from bundlegen import layout
from bundlegen.bundle.member import InitialClusterState
from bundlegen.pki.certinfo import CertInfo
from bundlegen.record.comparison import RecordComparison, RecordModel, Sha256Hex, SpecEdit
from bundlegen.store.entries import Ticket
from bundlegen.system.text import format_timestamp

CaRound: TypeAlias = Literal["", "1", "2", "now"]
Timestamp: TypeAlias = Annotated[
    AwareDatetime,
    PlainSerializer(format_timestamp, return_type=str, when_used="json"),
    Field(description="UTC, such as 2026-11-22T19:45:00Z"),
]


class RecordCertificate(RecordModel):
    """One certificate."""

    subject: str
    issuer: str
    serial: str = Field(description="hexadecimal")
    sans: tuple[str, ...] = Field(description="subject alternative names, as openssl prints them")
    usages: tuple[str, ...]
    ca: bool
    algorithm: str
    not_before: Timestamp
    not_after: Timestamp
    sha256_fingerprint: Sha256Hex = Field(alias="sha256Fingerprint", description="SHA-256 of the DER form, hexadecimal")

    @classmethod
    def from_cert_info(cls, info: CertInfo) -> RecordCertificate:
        """What is known of a certificate, as the record has it."""
        known = info._asdict()
        return RecordCertificate(ca=known.pop("is_ca"), sha256_fingerprint=known.pop("fingerprint"), **known)


class _AtPath(RecordModel):
    path: str = Field(description="where it is placed on the host")


class PlacedCertificate(RecordCertificate, _AtPath):
    """A certificate in a bundle."""


class RecordFile(RecordModel):
    """One file of a bundle."""

    path: str = Field(description="where it is placed on the host; relative: only carried")
    placed: bool
    mode: str = Field(pattern="^0[0-7]{3}$")
    owner: str
    size: int
    sha256: Sha256Hex
    secret: bool = Field(description="it holds a private key")
    what: str


class RecordPart(RecordModel):
    """One numbered part of a bundle, or the bundle under another name, for systems that limit attachments."""

    name: str
    size: int
    sha256: Sha256Hex


class SharedImages(RecordModel):
    """The file with the container images of all bundles, which is carried beside each of them."""

    file: str
    size: int
    sha256: Sha256Hex
    parts: tuple[RecordPart, ...] = Field(description="in the order in which they are joined; empty: not split")


class RecordBundle(RecordModel):
    """One bundle: the file, and what is in it."""

    bundle: str = Field(description="file name")
    size: int
    sha256: Sha256Hex
    payload_digest: Sha256Hex = Field(description="SHA-256 of the bundle's MANIFEST; receipts name the bundle by it")
    parts: tuple[RecordPart, ...] = Field(description="in the order in which they are joined; empty: not split")
    files: tuple[RecordFile, ...]


class RecordHostAddress(RecordModel):
    """A host by name and address."""

    name: str
    address: str


class RecordEndpoint(RecordHostAddress):
    """Who a member is and where it answers; a control plane answers as the API server, and no member connects to it."""

    client_url: str = Field(alias="clientURL")
    peer_url: str = Field(alias="peerURL")


class RecordMember(RecordEndpoint):
    """A member of the cluster, with what it was born with: etcd reads that when it starts for the first time only."""

    initial_cluster: str = Field(description="--initial-cluster")
    state: InitialClusterState = Field(description="--initial-cluster-state")


class _Dated(RecordModel):
    first_expiry: Timestamp


class RecordHost(RecordBundle, _Dated, RecordEndpoint):
    """One host that takes part, and its bundle."""

    certificates: tuple[PlacedCertificate, ...]
    role: layout.Role = layout.ROLE_MEMBER
    after: str | None = Field(
        default=None, description="the newest earlier change that had a bundle for this host; null: none"
    )
    required: str | None = Field(
        default=None, description="the newest earlier change that must have run here first; null: none"
    )
    after_ran: bool = Field(default=False, description="the store had a receipt of the run of that change")


class RecordPorts(RecordModel):
    """The ports of every member."""

    client: int
    peer: int
    metrics: int
    metrics_on: Literal["loopback", "address"] = Field("loopback", description="where the metrics port answers")


class RecordInstaller(RecordModel):
    """install.sh, the same in every bundle of a bundlegen version."""

    file: str
    sha256: Sha256Hex


class ChangeRecord(RecordModel):
    """The record of one bundlegen change (change.json)."""

    format: Literal[1]
    cluster: str
    change: str
    operation: str = layout.FIRST_CHANGE
    number: int = 1
    after: str | None = Field(default=None, description="the change before this one; null: this is the first")
    kubernetes_version: str
    manifest: Literal["kubeadm", "rendered"]
    etcd_image: str
    ca_key_host: str | None = Field(description="the host whose bundle carries the CA's key; null: none")
    ports: RecordPorts
    data_dir: str
    issued_at: Timestamp = Field(description="when the newest of the certificates was issued")
    signed: bool = Field(description="SHA256SUMS.sig signs SHA256SUMS")
    sealed: bool = Field(description="the keys in the bundles are encrypted")
    ca: RecordCertificate = Field(description="the CA that the certificates in these bundles are signed by")
    cas: tuple[RecordCertificate, ...] = Field(
        default=(), description="those in force, the one that signs first, the one that hosts trust last; empty: ca"
    )
    ca_round: CaRound = Field(default="", description="of another CA; now: all at once; empty: it stays")
    snapshot: str = Field(
        default="", pattern=r"^([0-9a-f]{64})?$", description="SHA-256 of the one that the cluster begins with"
    )
    ticket: Ticket = Field(default_factory=Ticket, description="what the user says of the change")
    signer: str = Field(default="", description="whose signature hosts demand of bundles; empty: nobody's")
    members_before: tuple[RecordMember, ...] = Field(default=(), description="empty: there was no cluster")
    members: tuple[RecordMember, ...] = Field(
        default=(), description="of the cluster afterwards; empty: the hosts, all new"
    )
    control_planes: tuple[RecordHostAddress, ...] = Field(
        default=(), description="the hosts whose API servers use the cluster, where the specification names them"
    )
    differences: tuple[SpecEdit, ...] = Field(default=(), description="in the specification, from the change before")
    installer: RecordInstaller
    hosts: tuple[RecordHost, ...] = Field(min_length=1, description="that take part, in the order of execution")
    base: RecordBundle | None = Field(
        default=None, description="the bundle for images that hosts share, with no key and no identity; null: none made"
    )
    images: SharedImages | None = Field(
        default=None, description="null: the bundles hold their images themselves, or bring none"
    )
    compared_with: RecordComparison | None = Field(description="null: no previous change was given")
    versions: dict[str, str]

    @property
    def transfer_files(self) -> tuple[RecordPart, ...]:
        """Every file that is carried: the bundles, the images of all, then the parts of each."""
        bundles = [*self.hosts, *([self.base] if self.base else [])]
        images = [self.images] if self.images else []
        return (
            *(RecordPart(name=each.bundle, size=each.size, sha256=each.sha256) for each in bundles),
            *(RecordPart(name=each.file, size=each.size, sha256=each.sha256) for each in images),
            *(part for each in bundles for part in each.parts),
            *(part for each in images for part in each.parts),
        )

    @property
    def member_endpoints(self) -> tuple[RecordEndpoint, ...]:
        """Every member afterwards."""
        return self.members or self.hosts

    @property
    def member_hosts(self) -> tuple[RecordHost, ...]:
        """The hosts that take part and are members, or leave."""
        return tuple(host for host in self.hosts if host.role == layout.ROLE_MEMBER)

    @property
    def control_plane_hosts(self) -> tuple[RecordHost, ...]:
        """The control planes that take part."""
        return tuple(host for host in self.hosts if host.role == layout.ROLE_CONTROL_PLANE)

    @property
    def added_members(self) -> tuple[str, ...]:
        """The hosts that become members, in the order in which they do."""
        known = {each.name for each in self.members_before}
        return tuple(host.name for host in self.member_hosts if host.name not in known)

    @property
    def removed_members(self) -> tuple[str, ...]:
        """The members of before that are none afterwards, in order."""
        stay = {each.name for each in self.member_endpoints}
        return tuple(each.name for each in self.members_before if each.name not in stay)

    @property
    def leaving_hosts(self) -> tuple[RecordHost, ...]:
        """Those of them that have a bundle of their own."""
        removed = self.removed_members
        return tuple(host for host in self.hosts if host.name in removed)

    @property
    def first_expiring_host(self) -> RecordHost:
        """Of the hosts that take part, the one with the first certificate to expire. One that leaves does not count."""
        removed = self.removed_members
        stay = [host for host in self.hosts if host.name not in removed]
        return min(stay or self.hosts, key=lambda host: host.first_expiry)
