"""The models of ``change.json``, used to write it, to validate it, and to publish its JSON schema.

Fields with a default were added after version 0.1 and are absent from that version's records.
"""

from __future__ import annotations

from typing import Annotated, Literal, Self, TypeAlias

from pydantic import Field, model_validator

from bundlegen import layout
from bundlegen.bundle.items import Place
from bundlegen.bundle.member import InitialClusterState
from bundlegen.pki.certinfo import CertInfo
from bundlegen.pki.signatures import KEY_PATTERN
from bundlegen.record.base_model import RecordModel, Sha256Hex, Timestamp, drop_retired_keys
from bundlegen.record.comparison import RecordComparison, SpecEdit
from bundlegen.record.previous import ChangeIdentity, PreviousChange
from bundlegen.record.procedure import Procedure
from bundlegen.store.entries import Ticket
from bundlegen.store.snapshots import RestoredSnapshot, SealedSnapshot

KeyReuse: TypeAlias = Literal["", "host", "workstation"]
CaRound: TypeAlias = Literal["", "1", "2", "now", "renewal"]
CodeUse: TypeAlias = Literal["", "needed", "remembered"]
UnitState: TypeAlias = Literal["enabled", "disabled", "manual"]


class RecordCertificate(RecordModel):
    """An X.509 certificate."""

    subject: str
    issuer: str
    serial: str = Field(description="the serial number, in hexadecimal")
    sans: tuple[str, ...] = Field(description="subject alternative names, as openssl prints them")
    usages: tuple[str, ...]
    ca: bool
    algorithm: str
    not_before: Timestamp
    not_after: Timestamp
    sha256_fingerprint: Sha256Hex = Field(
        alias="sha256Fingerprint", description="SHA-256 of the DER encoding, in hexadecimal"
    )

    @classmethod
    def from_cert_info(cls, info: CertInfo) -> RecordCertificate:
        """Convert parsed certificate details to the form used in the record."""
        fields = info._asdict()
        return RecordCertificate(ca=fields.pop("is_ca"), sha256_fingerprint=fields.pop("fingerprint"), **fields)


class _WithPath(RecordModel):
    path: str = Field(description="the path on the host")


class PlacedCertificate(RecordCertificate, _WithPath):
    """A certificate in a bundle, with its path on the host."""


class RecordFile(RecordModel):
    """A file in a bundle."""

    path: str = Field(description="the path on the host; a relative path is a file that is only in the bundle")
    placed: bool = Field(description="whether the file is installed on the host")
    mode: str = Field(pattern="^0[0-7]{3}$")
    owner: str
    size: int
    sha256: Sha256Hex
    secret: bool = Field(description="whether the file contains a private key")
    what: str = Field(description="a description of the file")


class RecordBinary(RecordModel):
    """A binary that the bundles install, such as kubelet."""

    name: str
    version: str = Field(description="the version, such as v1.34.3; empty if the file does not reveal it")
    architecture: str = Field(description="the architecture, as uname -m prints it")
    size: int
    sha256: Sha256Hex


class RecordPart(RecordModel):
    """A numbered part or a renamed copy of a file, for ticket systems that restrict attachments."""

    name: str
    size: int
    sha256: Sha256Hex


class RecordPayloadFile(RecordModel):
    """The file with all binaries and images, which thin bundles take them from. SHA256SUMS does not list it."""

    file: str
    size: int | None = Field(description="null if the workstation has never had all the items at once")
    sha256: Sha256Hex | None
    omitted: bool = Field(default=False, description="whether the build lacked the downloads, and did not write it")


class RecordImage(RecordModel):
    """A container image."""

    name: str
    id: str = Field(pattern=r"^sha256:[0-9a-f]{64}$", description="the digest of the image's configuration")


class RecordItem(RecordModel):
    """A binary or an image archive that a bundle names."""

    name: str
    size: int = Field(description="the uncompressed size")
    sha256: Sha256Hex = Field(description="SHA-256 of the uncompressed content")
    place: Place = Field(description="where the host should find it: in the bundle, in a shared file, or on the host")
    images: tuple[RecordImage, ...] = Field(default=(), description="the images in an archive; empty before 0.8")


class RecordBundle(RecordModel):
    """A bundle file and its contents."""

    bundle: str = Field(description="the file name")
    size: int
    sha256: Sha256Hex
    payload_digest: Sha256Hex = Field(description="SHA-256 of the bundle's MANIFEST, which identifies it in receipts")
    parts: tuple[RecordPart, ...] = Field(description="the parts in order; empty if the file is not split")
    files: tuple[RecordFile, ...]
    items: tuple[RecordItem, ...] = Field(default=(), description="the binaries and images that the host needs")
    missing_images: tuple[str, ...] = Field(
        default=(), description="the images that a host without a container runtime needs, but that no item contains"
    )

    @property
    def carries_binaries(self) -> bool:
        """Whether the bundle brings new binaries to its host, embedded or from the shared payload file."""
        return any(item.name in layout.BINARY_FIELDS and item.place != "host" for item in self.items)

    @property
    def needs_shared_file(self) -> bool:
        """Whether the bundle expects an item in a shared file."""
        return any(item.place == "file" for item in self.items)


class RecordHostAddress(RecordModel):
    """The name and address of a host."""

    name: str
    address: str


class RecordEndpoint(RecordHostAddress):
    """A host and its URLs. For a control plane, the client URL is the API server's and the peer URL is empty."""

    client_url: str = Field(alias="clientURL")
    peer_url: str = Field(alias="peerURL")


class RecordMember(RecordEndpoint):
    """A cluster member and its bootstrap settings, which etcd reads only at its first start."""

    initial_cluster: str = Field(description="the value of etcd's --initial-cluster")
    state: InitialClusterState = Field(description="the value of etcd's --initial-cluster-state")


class _WithExpiry(RecordModel):
    first_expiry: Timestamp


class RecordHost(RecordBundle, _WithExpiry, RecordEndpoint):
    """A host that takes part in the change, and its bundle."""

    _drop_retired_keys = drop_retired_keys("hasShortCommand", "hasEnrolledShortCommand")

    certificates: tuple[PlacedCertificate, ...]
    role: layout.Role = layout.ROLE_MEMBER
    after: str | None = Field(
        default=None, description="the latest earlier change that had a bundle for this host, or null"
    )
    required: str | None = Field(
        default=None, description="the latest earlier change that this host must run first, or null"
    )
    after_ran: bool = Field(
        default=False, description="whether the store had this host's receipt for the change named in after"
    )
    earlier_payload_digests: tuple[Sha256Hex, ...] = Field(
        default=(),
        description="the payload digests of the equivalent bundles that other versions of bundlegen built for this "
        "change; their receipts are valid too",
    )
    key_fingerprint: str = Field(
        default="", description="the fingerprint of the certified keys if the host generated them, or empty"
    )
    key_reuse: KeyReuse = Field(
        default="",
        description="with pki.keys: host, host if an earlier change certified the same keys, workstation if they were "
        "generated there and were in earlier bundles, or empty if they are new",
    )
    has_verifier: bool = Field(
        default=False, description="whether a receipt shows that the host has the command that verifies signatures"
    )
    has_enrolled_verifier: bool = Field(
        default=False, description="whether the enrollment that this change uses shows that the host can verify it"
    )
    earlier_installers: tuple[Annotated[str, Field(pattern=r"^[0-9A-Za-z.+-]+$")], ...] = Field(
        default=(), description="the versions of bundlegen whose installer the host may have; empty before 0.9"
    )
    host_images: tuple[str, ...] = Field(
        default=(), description="the images that the host must already have, because its bundle does not name them"
    )
    unlock_code: CodeUse = Field(
        default="",
        description="needed if the host will ask for its unlock code, remembered if it should have it from an earlier "
        "change, or empty if nothing is sealed for it, and before 0.11",
    )
    unlock_code_number: int = Field(
        default=0, ge=0, description="the number of the change that brought that code, or 0 for the host's first one"
    )


class RecordPorts(RecordModel):
    """The ports that every member listens on."""

    client: int
    peer: int
    metrics: int
    metrics_on: Literal["loopback", "address", "everywhere"] = Field(
        "loopback", description="where the metrics port listens"
    )


class RecordInstaller(RecordModel):
    """The installer script, which is identical in all bundles built by one version of bundlegen."""

    file: str
    sha256: Sha256Hex


class RecordUnit(RecordModel):
    """A systemd service or timer that runs as root after the change."""

    name: str
    roles: tuple[layout.Role, ...] = Field(description="the kinds of host that get it")
    state: UnitState = Field(description="manual: it is installed disabled, and then stays as an operator sets it")
    schedule: str = Field(description="the OnCalendar value of a timer; empty for a service")


class EarlierSecrets(RecordModel):
    """The earlier changes whose bundles contain keys that work until the CA is rotated."""

    readable_keys: tuple[str, ...] = Field(description="the changes with private keys that are not sealed")
    ca_key: tuple[str, ...] = Field(description="the changes with the CA key, whether it is sealed or not")


class ChangeRecord(RecordModel):
    """The record of one bundlegen change (change.json)."""

    format: Literal[1]
    cluster: str
    change: str
    operation: str = layout.FIRST_CHANGE
    number: int = 1
    after: str | None = Field(default=None, description="the previous change; null for the first change")
    kubernetes_version: str
    manifest: Literal["kubeadm", "rendered"]
    etcd_image: str
    etcd_image_before: str = Field(
        default="", description="the etcd image before the change; empty for the first change, and before 0.10"
    )
    ca_key_host: str | None = Field(description="the host whose bundle contains the CA key, or null")
    ca_key_leaves: str = Field(
        default="", description="the host that deletes its copy of the CA key, which no rollback puts back, or empty"
    )
    earlier_secrets: EarlierSecrets | None = Field(
        default=None,
        description="in a change that starts sealing or takes the CA key off a host, the earlier changes that contain "
        "valid keys; otherwise null",
    )
    ports: RecordPorts
    data_dir: str
    issued_at: Timestamp = Field(description="when the newest certificate was issued")
    signed: bool = Field(description="whether SHA256SUMS has a signature in SHA256SUMS.sig")
    signing_keys: tuple[Annotated[str, Field(pattern=f"^{KEY_PATTERN}$")], ...] = Field(
        default=(), description="the store's keys in SHA256SUMS.store.sig, of which the hosts keep the last one"
    )
    change_id: str = Field(
        default="",
        pattern=r"^([0-9a-f]{16})?$",
        description="the identity of the change, which covers its content and its predecessor; empty before 0.7",
    )
    sealed: bool = Field(description="whether the private keys in the bundles are encrypted")
    key_origin: Literal["workstation", "host"] = Field(
        default="workstation", description="the value of pki.keys; with host, no bundle contains a private key"
    )
    ca: RecordCertificate = Field(description="the CA that signed the certificates in these bundles")
    cas: tuple[RecordCertificate, ...] = Field(
        default=(), description="the active CAs: the signing CA first, the CA that hosts trust last; if empty, see ca"
    )
    ca_round: CaRound = Field(
        default="",
        description="the round of a CA rotation; now for a single-round rotation; renewal for a renewed certificate "
        "with the same key; empty if the CA is unchanged",
    )
    control_planes_ready: bool = Field(
        default=False, description="in round 2, whether receipts showed that every control plane has round 1"
    )
    snapshot: str = Field(
        default="", pattern=r"^([0-9a-f]{64})?$", description="SHA-256 of the snapshot to restore, if known"
    )
    snapshot_summary: RestoredSnapshot | None = Field(
        default=None, description="what that snapshot contains; null if no build had the file, and before 0.9"
    )
    sealed_snapshot: SealedSnapshot | None = Field(
        default=None,
        description="the sealed copy of that snapshot, which SHA256SUMS does not list; null if it travels in the "
        "clear, and before 0.11",
    )
    moves_in: bool = Field(
        default=False, description="whether the change starts a new cluster from the snapshot of another one"
    )
    restore_test_of: str = Field(
        default="", description="in a restore test on a spare machine, the name of the real cluster; otherwise empty"
    )
    tested_key_count: int | None = Field(
        default=None,
        description="in a restore test, the number of keys that its bundle must find; null if the snapshot could not "
        "be read, and before 0.11",
    )
    ticket: Ticket = Field(default_factory=Ticket, description="the ticket details that the user provided")
    signer: str = Field(default="", description="the signer that hosts require, or empty if they require none")
    members_before: tuple[RecordMember, ...] = Field(
        default=(), description="the members before the change; empty for a new cluster"
    )
    members: tuple[RecordMember, ...] = Field(
        default=(), description="the members after the change; if empty, the hosts are the founding members"
    )
    control_planes: tuple[RecordHostAddress, ...] = Field(
        default=(), description="the control planes that use the cluster, if the specification lists them"
    )
    differences: tuple[SpecEdit, ...] = Field(
        default=(), description="the specification edits since the previous change"
    )
    installer: RecordInstaller
    hosts: tuple[RecordHost, ...] = Field(
        min_length=1, description="the hosts that have a bundle, in order of execution"
    )
    base: RecordBundle | None = Field(
        default=None, description="the base bundle for golden images, which has no keys or host identity, or null"
    )
    payload: RecordPayloadFile | None = Field(
        default=None, description="the shared payload file if the change was built with --thin, or null"
    )
    binaries: tuple[RecordBinary, ...] = Field(
        default=(), description="the binaries on the hosts after the change; empty if the hosts have their own"
    )
    after_snapshot: str = Field(
        default="", description="the program that the members run as root after each scheduled snapshot, or empty"
    )
    units: tuple[RecordUnit, ...] = Field(default=(), description="the services and timers; empty before 0.9")
    compared_with: RecordComparison | None = Field(description="the differences from an earlier change, or null")
    identity: ChangeIdentity | None = Field(default=None, description="what changeId covers; null before 0.12")
    previous: PreviousChange | None = Field(default=None, description="null for a first change, and before 0.12")
    versions: dict[str, str]
    procedure: Procedure = Field(default_factory=Procedure, description="the steps; versions before 0.6 recorded none")
    _drop_retired_keys = drop_retired_keys("images", "lapsedProtections")

    @model_validator(mode="after")
    def _recognize_earlier_move_in(self) -> Self:
        """Derive ``movesIn`` for the records of version 0.5, which could move a cluster in but lack the field."""
        if "moves_in" not in self.model_fields_set and self.operation == "restore" and not self.members_before:
            return self.model_copy(update={"moves_in": True})
        return self

    @model_validator(mode="after")
    def _check_restore_test(self) -> Self:
        """Keep the record of a real change from passing as a harmless test. ``verify`` compares the other fields."""
        if self.restore_test_of:
            has_test_name = self.cluster == layout.name_restore_test(self.restore_test_of)
            if not (has_test_name and self.moves_in and len(self.hosts) == 1):
                raise ValueError("restoreTestOf is set, but the change is not a restore test")
        return self

    @property
    def transfer_files(self) -> tuple[RecordPart, ...]:
        """All files to transfer: the bundles, and then their parts."""
        bundles = [*self.hosts, *([self.base] if self.base else [])]
        return (
            *(RecordPart(name=bundle.bundle, size=bundle.size, sha256=bundle.sha256) for bundle in bundles),
            *(part for bundle in bundles for part in bundle.parts),
        )

    @property
    def has_host_keys(self) -> bool:
        """Whether the hosts generate their own private keys."""
        return self.key_origin == "host"

    @property
    def sets_up_hosts(self) -> bool:
        """Whether the change may install a new machine."""
        return self.operation in ("replace", "restore") or any(host.after is None for host in self.hosts)

    def edits_any(self, *sections: str) -> bool:
        """Return whether the change edits one of these top-level fields of the specification, or a part of one."""
        return any(edit.field.partition(".")[0] in sections for edit in self.differences)

    @property
    def member_endpoints(self) -> tuple[RecordEndpoint, ...]:
        """All members of the cluster after the change."""
        return self.members or self.hosts

    @property
    def member_hosts(self) -> tuple[RecordHost, ...]:
        """The etcd hosts that have a bundle in this change, including those that leave the cluster."""
        return tuple(host for host in self.hosts if host.role == layout.ROLE_MEMBER)

    @property
    def control_plane_hosts(self) -> tuple[RecordHost, ...]:
        """The control planes that have a bundle in this change."""
        return tuple(host for host in self.hosts if host.role == layout.ROLE_CONTROL_PLANE)

    @property
    def control_planes_have_binaries(self) -> bool:
        """Whether the control planes get kubelet and containerd from their bundles."""
        return any(file.path == layout.CONTAINERD_SERVICE for host in self.control_plane_hosts for file in host.files)

    @property
    def added_members(self) -> tuple[str, ...]:
        """The names of the new members, in the order in which they join."""
        previous_names = {member.name for member in self.members_before}
        return tuple(host.name for host in self.member_hosts if host.name not in previous_names)

    @property
    def removed_members(self) -> tuple[str, ...]:
        """The names of the previous members that are no longer members after the change."""
        remaining_names = {member.name for member in self.member_endpoints}
        return tuple(member.name for member in self.members_before if member.name not in remaining_names)

    @property
    def leaving_hosts(self) -> tuple[RecordHost, ...]:
        """The removed members that have a bundle in this change."""
        removed = self.removed_members
        return tuple(host for host in self.hosts if host.name in removed)

    @property
    def first_expiring_host(self) -> RecordHost:
        """The host in this change whose certificate expires first, ignoring hosts that leave the cluster."""
        removed = self.removed_members
        remaining = [host for host in self.hosts if host.name not in removed]
        return min(remaining or self.hosts, key=lambda host: host.first_expiry)
