"""The facts in a host's report, which is untrusted input."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Annotated, Final, Literal, TypeAlias

from pydantic import AfterValidator, AwareDatetime, Field

from bundlegen.system.json_model import JsonModel
from bundlegen.system.text import sanitize_line

REPORT_FORMAT: Final = 1
_MAX_ITEMS: Final = 2000

_Name: TypeAlias = Annotated[str, Field(pattern=r"^([a-z0-9][a-z0-9.-]{0,252})?$")]
_Address: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-fA-F.:]+$"), AfterValidator(lambda a: str(ip_address(a)))]
_Hex: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{0,64}$")]
_Count: TypeAlias = Annotated[int, Field(ge=0, lt=2**64)]
_Path: TypeAlias = Annotated[str, Field(pattern=r"^(/[A-Za-z0-9._@+/-]{0,1000})?$")]
_Text: TypeAlias = Annotated[str, AfterValidator(lambda text: sanitize_line(text[:1000]))]


class MachineIdentity(JsonModel):
    """The identity of the machine. A clone has the same ID and hostname as its original."""

    id: _Hex = ""
    hostname: _Text = ""
    addresses: tuple[_Address, ...] = Field(default=(), max_length=_MAX_ITEMS)


class Installation(JsonModel):
    """The installed bundle.

    Attributes:
        address: The address that the bundle was built for, which the machine may no longer have.
        ca_fingerprint: The SHA-256 fingerprint of the CA that the host trusts.
        ca_not_after: The expiry of that CA, in seconds since the epoch.
        not_before: The start of the validity of the bundle's certificates, in seconds since the epoch.
        not_after: The earliest expiry of an installed certificate, in seconds since the epoch.
        has_verifier: Whether the host has bundlegen-apply, which verifies signatures.
    """

    host: _Name
    address: _Address
    change: _Name
    ca_fingerprint: _Hex = ""
    ca_not_after: _Count = 0
    not_before: _Count = 0
    not_after: _Count = 0
    has_ca_key: bool = False
    has_verifier: bool = False


class MemberData(JsonModel):
    """The etcd data on disk.

    Attributes:
        term: The Raft term of the last entry in the WAL, or 0 if it could not be read.
        index: The Raft index of that entry, or 0.
        is_set_aside: Whether the data is not in the data directory, because an uninstall has moved it aside.
    """

    member_id: _Hex
    cluster_id: _Hex
    term: _Count = 0
    index: _Count = 0
    is_set_aside: bool = False
    database_bytes: _Count = 0
    quota_bytes: _Count = 0


class ListedMember(JsonModel):
    """An entry in etcd's member list."""

    id: _Hex
    address: _Address
    has_started: bool = True
    is_learner: bool = False


class Alarm(JsonModel):
    """An active etcd alarm, and the member that raised it."""

    type: Annotated[str, Field(pattern=r"^[A-Z]{1,20}$")]
    member_id: _Hex = ""


class EtcdProcess(JsonModel):
    """The etcd process on the machine.

    Attributes:
        fatal_error: The message with which etcd last exited, if it does not respond.
        is_data_damaged: Whether that message means that the data cannot be used again.
    """

    is_running: bool = False
    has_leader: bool = False
    members: tuple[ListedMember, ...] = Field(default=(), max_length=_MAX_ITEMS)
    alarms: tuple[Alarm, ...] = Field(default=(), max_length=_MAX_ITEMS)
    fatal_error: _Text = ""
    is_data_damaged: bool = False


class Peer(JsonModel):
    """A member's address, as seen from the machine.

    Attributes:
        is_reachable: Whether the peer port accepts connections.
        hash: The hash of the member's data. It is set only if it can be compared with the others in the report.
    """

    address: _Address
    is_reachable: bool = False
    is_healthy: bool = False
    hash: _Hex = ""


class Snapshot(JsonModel):
    """A snapshot on the machine, and the time at which it was written, in seconds since the epoch."""

    path: _Path
    taken_at: Annotated[int, Field(ge=0, lt=2**34)]


class ApiServer(JsonModel):
    """The API server of a control plane.

    Attributes:
        is_parked: Whether its manifest was moved out of the manifest directory, as for a restore.
        etcd_addresses: The addresses of the members that it connects to.
    """

    is_parked: bool = False
    etcd_addresses: tuple[_Address, ...] = Field(default=(), max_length=_MAX_ITEMS)


class Check(JsonModel):
    """A verdict of bundlegen-health."""

    name: _Name
    verdict: Literal["ok", "warning", "failed"]
    text: _Text = ""
    hint: _Text = ""

    @property
    def quotation(self) -> str:
        """The text and the host's own remedy. A hint that leads to a diagnosis is left out, because this is one."""
        has_remedy = self.hint and "bundlegen diagnose" not in self.hint
        return f'"{self.text}". The host advises: "{self.hint}"' if has_remedy else f'"{self.text}".'


class Report(JsonModel):
    """The machine-readable part of a report.

    Attributes:
        host: The host that the machine was taken for, by its address, its installation or ``--host``. May be empty.
        interrupted_change: The change whose run has not finished, if any.
        uninstalled_change: The change that was installed last, if the machine has been uninstalled since.
        key_ids: The SHA-256 checksums of the public halves of the private keys that the machine holds.
        has_payload: Whether the machine has the binaries and the images that it needs.
        missing_mount: The mount point of the data disk, if /etc/fstab lists it and it is not mounted.
        recorded_data: The member that has run on the machine, according to bundlegen-guard's record.
    """

    format: Annotated[int, Field(ge=1)]
    cluster: _Name
    host: _Name = ""
    created_at: AwareDatetime
    machine: MachineIdentity
    installed: Installation | None = None
    interrupted_change: _Name = ""
    uninstalled_change: _Name = ""
    key_ids: frozenset[_Hex] = Field(default=frozenset(), max_length=_MAX_ITEMS)
    has_payload: bool = False
    is_kubelet_active: bool = False
    missing_mount: _Path = ""
    data: MemberData | None = None
    recorded_data: MemberData | None = None
    etcd: EtcdProcess = Field(default_factory=EtcdProcess)
    peers: tuple[Peer, ...] = Field(default=(), max_length=_MAX_ITEMS)
    snapshots: tuple[Snapshot, ...] = Field(default=(), max_length=_MAX_ITEMS)
    api_server: ApiServer | None = None
    checks: tuple[Check, ...] = Field(default=(), max_length=_MAX_ITEMS)

    @property
    def label(self) -> str:
        """A description of the machine for messages."""
        return f"the machine at {self.machine.addresses[0]}" if self.machine.addresses else "a machine without address"

    def has_failed(self, *names: str) -> bool:
        """Return whether any of the named checks has failed."""
        return any(check.name in names and check.verdict == "failed" for check in self.checks)
