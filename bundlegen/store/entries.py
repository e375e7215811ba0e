"""What the history of a cluster is written in: changes, withdrawals, and what receipts said. Pure.

``changes.jsonl`` is one JSON object a line and only grows: changes, withdrawals, and what receipts of the hosts said.
No secret is in it. A change made again has another line with the same number, which then counts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Annotated, Any, Final, Literal, TypeAlias, TypeVar

from pydantic import AwareDatetime, Field, TypeAdapter, ValidationError

from bundlegen import layout
from bundlegen.system.json_model import JsonModel

HISTORY_FORMAT: Final = 2
"""Of changes. 2: their specifications have fields that versions before 0.3 take for damage."""
FIRST_CHANGE_NUMBER: Final = 1

Sum: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
Name: TypeAlias = Annotated[str, Field(pattern=r"^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$")]
Word: TypeAlias = Annotated[str, Field(pattern=r"^[a-z][a-z-]{0,63}$")]
Number: TypeAlias = Annotated[int, Field(ge=FIRST_CHANGE_NUMBER, le=1_000_000)]
Issue: TypeAlias = Annotated[int, Field(ge=0, le=1_000_000)]
_Told = TypeVar("_Told")


class StoredMember(JsonModel):
    """A member and what it was born with, which etcd never looks at again and which therefore stays as it is."""

    name: Name
    address: str
    initial_cluster: str
    state: Literal["new", "existing"]


class NamedAddress(JsonModel):
    """A member by name and address."""

    name: Name
    address: str


class BundleChecksums(JsonModel):
    """The bundle of a host. ``files``: the SHA-256 of each file that it places, except keys and certificates; another
    bundlegen makes other bytes. Empty if that was not written down."""

    payload_digest: Sum
    sha256: Sum
    files: dict[str, Sum] = Field(default_factory=dict)


class Ticket(JsonModel):
    """What the record of a change prints as the user gave it, and nothing rests on."""

    id: str = ""
    reason: str = ""
    requester: str = ""
    window: str = Field(default="", description="when the change is to be carried out")


class Request(JsonModel):
    """What the user asked for beside the specification, so that the change can be made again.

    ``operation``: empty: what the specification leads to. ``hosts``: none: all. ``within``: only hosts with a
    certificate that ends in so many seconds. ``by``: the host that removes members whose hosts are gone. ``now``:
    another CA in one round. ``snapshot``: its SHA-256. ``split``: in bytes. ``signer``, ``signers``: whose signature
    images demand.
    """

    operation: str = ""
    hosts: tuple[str, ...] = ()
    within: int | None = None
    by: str = ""
    now: bool = False
    snapshot: str = Field(default="", pattern=r"^([0-9a-f]{64})?$")
    seal: bool = False
    base: bool = False
    shared_images: bool = False
    split: int | None = None
    extension: str = ""
    signed: bool = False
    signer: str = ""
    signers: tuple[str, ...] = ()
    ticket: Ticket = Field(default_factory=Ticket)


class HistoryHeader(JsonModel):
    """The first line of a history. So an empty file is always a lost history, never what a killed first build
    leaves."""

    entry: Literal["begun"] = "begun"
    format: Literal[1] = 1


class HistoryEntry(JsonModel):
    """One change. ``issues``: by host, the number of the issue of its certificates. ``hosts``: who got a bundle.
    ``token``: empty for the store's. ``cas``: those in force after it: hosts trust the first, the last one signs.
    ``sums``: the SHA-256 of its SHA256SUMS.
    """

    entry: Literal["change"] = "change"
    format: Literal[1, 2] = 1
    number: Number
    name: str
    operation: Word
    time: AwareDatetime
    bundlegen: str
    spec: dict[str, Any]
    request: Request = Field(alias="options")
    members_before: tuple[NamedAddress, ...]
    members: tuple[StoredMember, ...] = Field(min_length=1)
    cas: tuple[Sum, ...] = Field(min_length=1)
    issues: dict[Name, Issue]
    hosts: dict[Name, BundleChecksums] = Field(min_length=1)
    token: str = ""
    sums: str = Field(default="", pattern=r"^([0-9a-f]{64})?$")

    @property
    def control_planes(self) -> frozenset[str]:
        """The hosts by name whose API servers use it, as far as its specification names them."""
        return frozenset(each["name"] for each in self.spec.get("controlPlane", {}).get("hosts", ()))

    @property
    def members_by_name(self) -> Mapping[str, StoredMember]:
        """Its members by name."""
        return {member.name: member for member in self.members}

    def has_any_member(self, places: Iterable[tuple[str, str]]) -> bool:
        """Whether one of these names and addresses is a member's. Clusters of one name are told apart by that."""
        return not {(member.name, member.address) for member in self.members}.isdisjoint(places)

    @property
    def new_members(self) -> frozenset[str]:
        """The members that came with it."""
        return frozenset(member.name for member in self.members) - {place.name for place in self.members_before}


class WithdrawalEntry(JsonModel):
    """A change was taken back, before any host ran it."""

    entry: Literal["withdrawn"] = "withdrawn"
    format: Literal[1] = 1
    number: Number
    time: AwareDatetime


class ReceiptEntry(JsonModel):
    """What a host's receipt said of a run of its bundle.

    ``undone``: the changes that the run took back; none in a store that is older than the field: then the bundle's own.
    ``file_digest``: the SHA-256 of the whole receipt, which the next one names as ``previous_receipt_digest``.
    """

    entry: Literal["receipt"] = "receipt"
    format: Literal[1] = 1
    number: Number
    host: Name
    payload_digest: Sum
    verb: Word
    outcome: Word
    exit_code: int
    ended_at: AwareDatetime
    receipt_digest: Sum
    undone: tuple[Number, ...] = ()
    file_digest: str = Field(default="", pattern=r"^([0-9a-f]{64})?$")
    previous_receipt_digest: Sum | None = None

    def is_evidence_for(self, number: int) -> bool:
        """Whether the change ``number`` is on the host, or gone, by this run."""
        return number in (self.number, *self.undone) and not is_no_op_run(self.verb, self.outcome)


def is_no_op_run(verb: str, outcome: str) -> bool:
    """Whether a run left what was there: it failed and was taken back, only stopped etcd, or undid a repair alone."""
    return (verb, outcome) == ("install", "rolled-back") or outcome in ("stopped", "repair-undone")


def order_receipts(receipts: Iterable[_Told], link: Callable[[_Told], tuple[Any, str, str | None]]) -> list[_Told]:
    """Receipts by the host's clock, but each after the one that it follows: the clock may have been ahead. ``link``:
    its moment, its SHA-256, and that of the one before."""
    dated = sorted(receipts, key=lambda each: link(each)[0])
    # by the digest of those that have no place yet
    followers: dict[str, list[_Told]] = {link(each)[1]: [] for each in dated}
    ordered: list[_Told] = []
    for each in dated:
        previous = link(each)[2]
        if previous in followers:
            followers[previous].append(each)
            continue
        ready = [each]
        while ready:
            ordered.append(ready.pop(0))
            ready = followers.pop(link(ordered[-1])[1], []) + ready
    return ordered


HistoryLine: TypeAlias = HistoryEntry | WithdrawalEntry | ReceiptEntry


@cache
def _entry() -> TypeAdapter[HistoryLine | HistoryHeader]:
    return TypeAdapter(Annotated[HistoryLine | HistoryHeader, Field(discriminator="entry")])


def parse_history_line(line: bytes) -> HistoryLine | HistoryHeader | None:
    """The entry in a line; None for anything else. Also a change whose name is not that of its number."""
    try:
        entry = _entry().validate_json(line)
    except ValidationError:
        return None
    if isinstance(entry, HistoryEntry) and entry.name != layout.change_name(entry.number, entry.operation):
        return None
    return entry


def serialize_history_line(entry: HistoryLine | HistoryHeader) -> dict[str, Any]:
    """The entry as it is written."""
    return entry.model_dump(mode="json", by_alias=True)
