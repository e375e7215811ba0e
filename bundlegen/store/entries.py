"""The entries of a cluster's history: changes, withdrawals, imported receipts and public keys.

``changes.jsonl`` is append-only, holds one JSON object per line and contains no secrets. Rebuilding a change appends a
line with the same number, which supersedes the earlier one. A *change* is what a number names, and a *build* is one
such line. An ``alias`` is the JSON key of an attribute, which existing stores have and which therefore never changes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Annotated, Any, Final, Literal, TypeAlias

from pydantic import AwareDatetime, Field
from pydantic.json_schema import SkipJsonSchema

from bundlegen.pki.signatures import KEY_PATTERN
from bundlegen.store.field_types import Sha256
from bundlegen.store.formats import HISTORY_FORMAT
from bundlegen.store.snapshots import RestoredSnapshot, SealedSnapshot
from bundlegen.store.stored_payload import StoredPayload
from bundlegen.system.json_model import JsonModel

FIRST_CHANGE_NUMBER: Final = 1
STEP_VERBS: Final = ("link", "apply-config")
"""The verbs that put an installed change into effect on a control plane, and that leave receipts of their own."""
FIRST_CODE: Final = 0
"""The number of a host's first unlock code. A later code has the number of the change that brought it."""
MAX_SUPERSEDED_NUMBER: Final = 100_000
"""The limit for the number in ``SUPERSEDES_FILE``, which comes from the hosts' reports."""
TOKEN_FILE: Final = "token"  # noqa: S105
"""The file with the hosts' initial cluster token in a store that ``diagnose`` is rebuilding after a loss."""
INHERITED_TOKEN_PATTERN: Final = "[A-Za-z0-9][A-Za-z0-9._-]{0,103}"  # noqa: S105
"""The tokens that a rebuilt store takes from the hosts. They leave room for the suffix of a restore."""
SUPERSEDES_FILE: Final = "supersedes"
"""The file that names the hosts' latest change in such a store. The first change records it."""
BOOTSTRAP_FILE: Final = "bootstrap"
"""The file with the hosts' bootstrap settings in such a store. Each line is ``NAME STATE INITIAL_CLUSTER``."""
ID_LENGTH: Final = 16
"""The number of hexadecimal digits in the ID of a change, and in a shortened checksum."""

ChangeId: TypeAlias = Annotated[str, Field(pattern=r"^([0-9a-f]{16})?$")]
HostName: TypeAlias = Annotated[str, Field(pattern=r"^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$")]
Keyword: TypeAlias = Annotated[str, Field(pattern=r"^[a-z][a-z-]{0,63}$")]
ChangeNumber: TypeAlias = Annotated[int, Field(ge=FIRST_CHANGE_NUMBER, le=1_000_000)]
CertGeneration: TypeAlias = Annotated[int, Field(ge=0, le=1_000_000)]
CodeNumber: TypeAlias = Annotated[int, Field(ge=FIRST_CODE, le=1_000_000)]
OptionalSha256: TypeAlias = Annotated[str, Field(pattern=r"^([0-9a-f]{64})?$")]
Feature: TypeAlias = Literal["encrypted-ca-key", "intermediate-ca", "renewed-ca"]
Protection: TypeAlias = Literal["sealing", "signature", "image-signer", "ca-key-encryption"]
StoredKeySet: TypeAlias = Annotated[
    dict[Keyword, Annotated[str, Field(pattern=r"^[A-Za-z0-9+/=]+$")]], Field(min_length=1)
]


class Quirk(Enum):
    """A property of a build that follows from the release that made it. ``migration`` derives these."""

    UNRECORDED_IMAGES = auto()
    """The history does not have its images, so its hosts may have any."""
    UNRECORDED_PREDECESSOR = auto()
    """If it replaces the CA of a store's first change at once, it may be the rebuild of a lost store."""
    UNSAFE_MAINTENANCE = auto()
    """Its installer's nightly maintenance can ruin a member."""
    NO_SAFE_MAINTENANCE = auto()
    """Its installer predates the repair of the nightly maintenance, so running it does not make a member safe."""
    OPTIONAL_PROTECTIONS = auto()
    """It has no default protections, only those that were asked for."""


class StoredMember(JsonModel):
    """A member and its bootstrap settings, which etcd reads only once and which therefore never change."""

    name: HostName
    address: str
    initial_cluster: str
    state: Literal["new", "existing"]


class NamedAddress(JsonModel):
    """The name and address of a member."""

    name: HostName
    address: str


class BundleChecksums(JsonModel):
    """The checksums of one host's bundle.

    Attributes:
        files: The SHA-256 checksum of each installed file except keys and certificates. They are recorded because
            another version of bundlegen may render different bytes. Older entries have none.
    """

    payload_digest: Sha256
    sha256: Sha256
    files: dict[str, Sha256] = Field(default_factory=dict)


class Ticket(JsonModel):
    """Change ticket details, which the change record prints verbatim and which affect nothing else."""

    id: str = ""
    reason: str = ""
    requester: str = ""
    window: str = Field(default="", description="The maintenance window.")


class Request(JsonModel):
    """The command-line options of a change, recorded so that the change can be rebuilt.

    Attributes:
        operation: The explicitly requested operation. If empty, it follows from the specification.
        hosts: The selected hosts. If empty, all hosts are selected.
        within: Select only hosts with a certificate that expires within this many seconds.
        by: The host that removes members whose machines no longer exist.
        now: Whether to rotate the CA in a single round.
        snapshot: The SHA-256 checksum of the snapshot to restore.
        split: The maximum size of a bundle part, in bytes.
        signer: The principal whose signature golden images require.
        signers: The allowed_signers lines for that principal.
        replace: Whether ``--replace`` was given. Only the planner reads this, and it is never recorded.
        new: Whether ``--new`` was given. It is never recorded either.
    """

    operation: str = ""
    hosts: tuple[str, ...] = ()
    within: int | None = None
    by: str = ""
    now: bool = False
    snapshot: OptionalSha256 = ""
    seal: bool = False
    base: bool = False
    thin: bool = False
    embed_payload: bool = False
    split: int | None = None
    extension: str = ""
    signed: bool = False
    signer: str = ""
    signers: tuple[str, ...] = ()
    ticket: Ticket = Field(default_factory=Ticket)
    replace: bool = Field(default=False, exclude=True)
    new: bool = Field(default=False, exclude=True)


class EarlierBuild(JsonModel):
    """A build of a change by another version of bundlegen. The attributes are those of :class:`HistoryEntry`."""

    bundlegen: str
    request: Request = Field(alias="options")
    hosts: dict[HostName, BundleChecksums] = Field(min_length=1)
    checksums_digest: OptionalSha256 = Field(default="", alias="sums")
    quirks: SkipJsonSchema[frozenset[Quirk]] = Field(default=frozenset(), exclude=True)


class _Line(JsonModel):
    """The fields of every line."""

    entry: str
    format: int = Field(default=HISTORY_FORMAT, ge=1, le=HISTORY_FORMAT)


class HistoryHeader(_Line):
    """The first line of a history. It ensures that an empty file always means a lost history.

    Attributes:
        inherited: Whether the hosts already have a first change, which no history or change directory describes.
    """

    entry: Literal["begun"] = "begun"
    inherited: bool = False


class FeatureEntry(_Line):
    """A note that the store has begun to use a feature. Only ``encrypted-ca-key`` has an effect."""

    entry: Literal["feature"] = "feature"
    name: Feature


class StoredStep(JsonModel):
    """A step that a change requires besides the install of its bundles, on one host or on machines without names.

    Attributes:
        where: The name of the host, or the words for the machines.
        command: The command, if the step has one that leaves a receipt.
        verb: The verb in that receipt, or empty.
        outcome: The outcome in it that confirms the step.
    """

    where: str
    description: str
    command: str = ""
    verb: str = ""
    outcome: str = ""


class HistoryEntry(_Line):
    """One change in the history.

    Attributes:
        number: Its place in the history. A withdrawn change keeps its number.
        bundlegen: The version that made this build.
        spec: The specification after the change, in the form of ``spec.canonical``.
        cas: The fingerprints of the active CAs after the change. Hosts trust the first, and the last one signs.
        cert_generations: For each host, a counter that rises whenever it is to get new certificates.
        hosts: The hosts that received a bundle, with its checksums.
        token: The initial cluster token. If empty, the store's token applies.
        checksums_digest: The SHA-256 checksum of the change's SHA256SUMS file, which an approver signs off.
        earlier_builds: The builds that this one regenerates from the same keys and certificates, oldest first.
        public_keys: The certified keys of each host, if hosts generate their own keys.
        payload: The image archives, and what each bundle embeds. None without binaries and images.
        restore_revision: The revision at which a restore starts the cluster, or 0.
        moves_in: Whether the change creates the cluster from a snapshot of another etcd, such as a stacked one.
        id: The identity of the change, which all its builds share; see ``lineage``.
        has_computed_id: Whether ``migration`` has computed the ID, which the bundles and receipts therefore lack.
        parent: The ID of the change that it was built on.
        certificates: The checksums of the certificate files that the ID covers. Empty before 0.12.
        receipts: The shortened digests of the receipts that were imported between the previous change and its first
            build. A rebuild is planned from those alone, even after a merge has put others above it.
        supersedes: In a rebuilt store, the highest number of a change that the hosts had from the earlier store.
        lapsed_protections: The protections that the cluster had or required, and that this build lacks.
        tools: The versions of Python and zlib that the change record names.
        further_steps: The steps besides the installs that the change needs to be complete.
        snapshot_summary: What the snapshot of a restore contains. None if no build had the file.
        sealed_snapshot: The sealed copy of that snapshot. None if it travels in the clear.
        code_numbers: Which of its unlock codes each host needs; see ``FIRST_CODE``. Empty if nothing is sealed.
        hosts_forget_codes: Whether the hosts may have run a build of 0.10 or earlier, which asks for its code every
            time instead of keeping it on the host.
        signing_keys: The store's public keys that sign it, of which its hosts keep the last. Empty before 0.12.
        quirks: What follows from the release that built it. This is never recorded.
    """

    entry: Literal["change"] = "change"
    number: ChangeNumber
    name: str
    operation: Keyword
    time: AwareDatetime
    bundlegen: str
    spec: dict[str, Any]
    request: Request = Field(alias="options")
    members_before: tuple[NamedAddress, ...]
    members: tuple[StoredMember, ...] = Field(min_length=1)
    cas: tuple[Sha256, ...] = Field(min_length=1)
    cert_generations: dict[HostName, CertGeneration] = Field(alias="issues")
    hosts: dict[HostName, BundleChecksums] = Field(min_length=1)
    token: str = ""
    checksums_digest: OptionalSha256 = Field(default="", alias="sums")
    earlier_builds: tuple[EarlierBuild, ...] = ()
    public_keys: dict[HostName, StoredKeySet] = Field(default_factory=dict)
    payload: StoredPayload | None = None
    restore_revision: int = Field(default=0, ge=0, lt=10**18)
    moves_in: bool = False
    id: ChangeId = ""
    has_computed_id: bool = False
    parent: ChangeId = ""
    certificates: tuple[Sha256, ...] = ()
    receipts: tuple[str, ...] = ()
    supersedes: int = Field(default=0, ge=0, le=MAX_SUPERSEDED_NUMBER)
    lapsed_protections: tuple[Protection, ...] = ()
    tools: dict[str, str] = Field(default_factory=dict)
    further_steps: tuple[StoredStep, ...] = ()
    snapshot_summary: RestoredSnapshot | None = None
    sealed_snapshot: SealedSnapshot | None = None
    code_numbers: dict[HostName, CodeNumber] = Field(default_factory=dict, alias="codes")
    hosts_forget_codes: bool = Field(default=False, alias="forgetsCodes")
    signing_keys: tuple[Annotated[str, Field(pattern=f"^{KEY_PATTERN}$")], ...] = ()
    quirks: SkipJsonSchema[frozenset[Quirk]] = Field(default=frozenset(), exclude=True)

    @property
    def signing_key(self) -> str:
        """The store's public key that the bundles leave on their hosts, or an empty string."""
        return self.signing_keys[-1] if self.signing_keys else ""

    @property
    def remembered_codes(self) -> Mapping[str, int]:
        """The items of ``code_numbers`` that the hosts still have after they have run the change."""
        return {} if self.hosts_forget_codes else self.code_numbers

    @property
    def control_planes(self) -> frozenset[str]:
        """The names of the control planes in the change's specification."""
        return frozenset(host["name"] for host in self.spec.get("controlPlane", {}).get("hosts", ()))

    @property
    def members_by_name(self) -> Mapping[str, StoredMember]:
        """The members after the change, by name."""
        return {member.name: member for member in self.members}

    def has_any_member(self, members: Iterable[tuple[str, str]]) -> bool:
        """Return whether any of the (name, address) pairs is a member.

        This distinguishes clusters that have the same name.
        """
        return not {(member.name, member.address) for member in self.members}.isdisjoint(members)

    @property
    def new_members(self) -> frozenset[str]:
        """The names of the members that the change added."""
        return frozenset(member.name for member in self.members) - {previous.name for previous in self.members_before}


class WithdrawalEntry(_Line):
    """The withdrawal of a change."""

    entry: Literal["withdrawn"] = "withdrawn"
    number: ChangeNumber
    time: AwareDatetime


class ReceiptEntry(_Line):
    """The result of running a bundle on a host, imported from a receipt.

    Attributes:
        undone: The changes that the run rolled back. Older entries omit this, which means the bundle's own change.
        file_digest: The SHA-256 checksum of the receipt file. The next receipt has it as ``previous_receipt_digest``.
        change_id: The ID of the change, or empty if the bundle had none.
        operator: The user behind sudo, or empty.
        health: What the health check of an install found, or empty.
        is_configured: Whether an install has left the host with the bundle's settings and versions, which a renewal
            may not. None if the receipt does not show it, or was imported before 0.13.
    """

    entry: Literal["receipt"] = "receipt"
    number: ChangeNumber
    host: HostName
    payload_digest: Sha256
    verb: Keyword
    outcome: Keyword
    exit_code: int
    ended_at: AwareDatetime
    receipt_digest: Sha256
    undone: tuple[ChangeNumber, ...] = ()
    file_digest: OptionalSha256 = ""
    previous_receipt_digest: Sha256 | None = None
    change_id: ChangeId = ""
    operator: str = ""
    health: str = ""
    is_configured: bool | None = None

    def get_chain_link(self) -> tuple[float, str, str | None]:
        """Return what ``order_receipts`` sorts by."""
        return self.ended_at.timestamp(), self.file_digest, self.previous_receipt_digest

    def is_evidence_for(self, number: int) -> bool:
        """Return whether this run installed or rolled back change ``number``."""
        return number in (self.number, *self.undone) and not is_no_op_run(self.verb, self.outcome)


class HostKeysEntry(_Line):
    """Public keys that a host has generated and offered for certification.

    Attributes:
        time: When they were imported.
        public_keys: The keys by certificate name, each as a DER SubjectPublicKeyInfo in Base64.
        signed_by: For the next keys in a receipt, the host's public key that signed them. Empty for an enrollment.
        verifier: The checksum of the signature verifier that the enrollment installed, if any.
        after_change: The highest change number above this line. It follows from the position, and is never recorded.
    """

    entry: Literal["keys"] = "keys"
    host: HostName
    time: AwareDatetime
    public_keys: StoredKeySet
    signed_by: str = ""
    verifier: OptionalSha256 = ""
    after_change: SkipJsonSchema[int] = Field(default=0, exclude=True)


class StolenKeysEntry(_Line):
    """A note that someone else may have every key of a host that appears above this line."""

    entry: Literal["stolen"] = "stolen"
    host: HostName
    time: AwareDatetime


def is_no_op_run(verb: str, outcome: str) -> bool:
    """Return whether a run left the installed change as it was.

    That is the case if an install was refused or rolled back, if the host was only prepared or etcd only stopped, or if
    only a repair was rolled back. It is also true of the steps that follow an install.
    """
    is_failed_install = (verb, outcome) == ("install", "rolled-back")
    return verb in ("prepare", *STEP_VERBS) or is_failed_install or outcome in ("refused", "stopped", "repair-undone")


HistoryLine: TypeAlias = HistoryEntry | WithdrawalEntry | ReceiptEntry
HistoryNote: TypeAlias = HistoryHeader | HostKeysEntry | StolenKeysEntry | FeatureEntry
"""A line that describes the store instead of a change."""
