"""A host's report, and what follows from it alone."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from pydantic import AwareDatetime, Field

from bundlegen.recovery.inputs.disk_facts import (
    DatabaseFile,
    HiddenData,
    MemberData,
    MisplacedPart,
    Snapshot,
    UnreadFile,
)
from bundlegen.recovery.inputs.etcd_facts import EtcdProcess, Peer
from bundlegen.recovery.inputs.values import (
    MAX_ITEMS,
    Address,
    Count,
    Hex,
    Name,
    PlainPath,
    Text,
    Version,
)
from bundlegen.recovery.inputs.verdicts import Check, FailedRun
from bundlegen.system.json_model import JsonModel

REPORT_FORMAT: Final = 1


class MachineIdentity(JsonModel):
    """The identity of the machine. A clone has the same ID and hostname as its original."""

    id: Hex = ""
    hostname: Text = ""
    addresses: tuple[Address, ...] = Field(default=(), max_length=MAX_ITEMS)


class Installation(JsonModel):
    """The installed bundle.

    Attributes:
        address: The address that the bundle was built for, which the machine may no longer have.
        ca_fingerprint: The SHA-256 fingerprint of the CA that the host trusts.
        ca_not_after: The expiry of that CA, in seconds since the epoch.
        not_before: The start of the validity of the bundle's certificates, in seconds since the epoch.
        not_after: The earliest expiry of an installed certificate, in seconds since the epoch.
        has_verifier: Whether the host has a bundlegen-apply that requires the signature of a person.
        signing_key: The public key of the store that has built the bundle, or empty.
        version: The version of bundlegen that built the bundle.
        has_same_installer: Whether its copy of the installer is the one that has written the report.
        etcd_image: The etcd image that the bundle was built for, if the report names it.
        token: The initial cluster token of a member, if the report names it.
        initial_cluster: Its ``--initial-cluster``, likewise.
        initial_state: Its ``--initial-cluster-state``, likewise.
    """

    host: Name
    address: Address
    change: Name
    change_id: Hex = ""
    payload_digest: Hex = ""
    sealed: bool = False
    ca_fingerprint: Hex = ""
    ca_not_after: Count = 0
    not_before: Count = 0
    not_after: Count = 0
    has_ca_key: bool = False
    has_verifier: bool = False
    signing_key: str = Field(default="", pattern=r"^[A-Za-z0-9+/=]{0,512}$")
    version: Version = ""
    has_same_installer: bool = False
    etcd_image: str = Field(default="", pattern=r"^[A-Za-z0-9._:/@+-]{0,512}$")
    token: str = Field(default="", pattern=r"^([A-Za-z0-9][A-Za-z0-9._-]{0,255})?$")
    initial_cluster: str = Field(default="", pattern=r"^[0-9a-z=:/.,\[\]-]*$", max_length=65536)
    initial_state: Literal["", "new", "existing"] = ""


class ApiServer(JsonModel):
    """The API server of a control plane.

    Attributes:
        is_parked: Whether its manifest was moved out of the manifest directory, as for a restore.
        has_outdated_ca: Whether the etcd CA file has changed since the API server read it at startup.
        etcd_addresses: The addresses of the members that it connects to.
    """

    is_parked: bool = False
    has_outdated_ca: bool = False
    etcd_addresses: tuple[Address, ...] = Field(default=(), max_length=MAX_ITEMS)


class Move(JsonModel):
    """The progress of a control plane's move from its old etcd to this cluster."""

    phase: Literal["pending", "stopped", "switched"]


class Report(JsonModel):
    """The machine-readable part of a report.

    Attributes:
        file: The name of the file on the workstation. It is not part of the report.
        created_at: When the report was written, by the machine's clock.
        requested_at: When report.run was built, by the workstation's clock. None if the report has another source.
        host: The host that the machine was taken for, by its address, its installation or ``--host``. May be empty.
        interrupted_change: The change whose run has not finished, if any.
        uninstalled_change: The change that was installed last, if the machine has been uninstalled since.
        is_rejoining: Whether ``rejoin`` has begun and not finished. It keeps the Pod manifest elsewhere meanwhile.
        was_restart_tried: Whether a recent step stopped an etcd that did not serve, and none was seen serving since.
        key_ids: The SHA-256 checksums of the public halves of the private keys that the machine holds.
        verifier: If nothing is installed, the checksum of the signer and the keys that its bundlegen-apply trusts.
        has_payload: Whether the machine has the binaries and the images that it needs.
        data_mount: The mount point of the file system that holds the data directory now, if that exists.
        missing_mount: The mount point of the data disk, if /etc/fstab lists it and it is not mounted.
        missing_mounts: All such mount points that the installation depends on.
        recorded_data: The member that has run on the machine, and the index that it has reached while it served.
        other_data: The data that someone has moved or copied to another directory.
        lone_wal: The WAL in its place, if the database file is missing or empty.
        misplaced_wal: If the member's WAL is missing, the newest directory elsewhere that holds a WAL with its ID.
        misplaced_database: The most advanced database file outside any data directory that lists the member.
        other_snapshot: The newest intact snapshot on a control plane. It may be that of any cluster.
    """

    format: Annotated[int, Field(ge=1)]
    bundlegen_version: Version = ""
    file: str = ""
    cluster: Name
    host: Name = ""
    created_at: AwareDatetime
    requested_at: AwareDatetime | None = None
    machine: MachineIdentity
    installed: Installation | None = None
    interrupted_change: Name = ""
    uninstalled_change: Name = ""
    is_rejoining: bool = False
    was_restart_tried: bool = False
    key_ids: frozenset[Hex] = Field(default=frozenset(), max_length=MAX_ITEMS)
    verifier: Hex = ""
    has_payload: bool = False
    is_kubelet_active: bool = False
    masked_units: tuple[Literal["containerd.service", "crio.service", "kubelet.service"], ...] = ()
    data_mount: Text = ""
    missing_mount: PlainPath = ""
    missing_mounts: tuple[PlainPath, ...] = Field(default=(), max_length=MAX_ITEMS)
    data: MemberData | None = None
    database: DatabaseFile | None = None
    recorded_data: MemberData | None = None
    other_data: tuple[MemberData, ...] = Field(default=(), max_length=MAX_ITEMS)
    lone_wal: MemberData | None = None
    misplaced_wal: MisplacedPart | None = None
    misplaced_database: MisplacedPart | None = None
    hidden_data: HiddenData | None = None
    etcd: EtcdProcess = Field(default_factory=EtcdProcess)
    peers: tuple[Peer, ...] = Field(default=(), max_length=MAX_ITEMS)
    snapshots: tuple[Snapshot, ...] = Field(default=(), max_length=MAX_ITEMS)
    other_snapshot: Snapshot | None = None
    archives: tuple[UnreadFile, ...] = Field(default=(), max_length=MAX_ITEMS)
    api_server: ApiServer | None = None
    move: Move | None = None
    checks: tuple[Check, ...] = Field(default=(), max_length=MAX_ITEMS)
    failed_runs: tuple[FailedRun, ...] = Field(default=(), max_length=MAX_ITEMS)

    @property
    def label(self) -> str:
        """A description of the machine for messages."""
        return f"the machine at {self.machine.addresses[0]}" if self.machine.addresses else "a machine without address"

    @property
    def position(self) -> tuple[int, int]:
        """The Raft term and index of the data, or zeros if they are unknown."""
        return (0, 0) if self.data is None else self.data.position

    @property
    def has_outdated_wal(self) -> bool:
        """Whether the WAL ends before entries that the database has applied. etcd then skips new entries silently."""
        data, database = self.data, self.database
        if data is None or database is None or data.is_set_aside or database.is_set_aside:
            return False
        return 0 < data.index < database.applied_index

    @property
    def is_healthy(self) -> bool:
        """Whether the member has answered a read from its own host."""
        return any(peer.is_healthy and peer.address in self.machine.addresses for peer in self.peers)

    @property
    def follows_leader(self) -> bool:
        """Whether the member has answered a request that goes through Raft.

        An alarm makes every member unhealthy, but the request that lists the alarms is one of those. An alarm that the
        host knows only from the metrics port has the member ID 0.
        """
        return self.is_healthy or any(alarm.member_id not in ("", "0") for alarm in self.etcd.alarms)

    @property
    def has_answered_read(self) -> bool:
        """Whether this report shows that the member has completed a request that needs the leader.

        ``has_leader`` does not show that, because it stays true on a member whose disk has stalled. The check member
        reads on the metrics port first, so it finds a TLS error only after a read has succeeded.
        """
        checks = (check for check in self.checks if check.name == "member")
        return self.follows_leader or any(check.verdict == "ok" or check.code == "tls-error" for check in checks)

    @property
    def has_read_timeout(self) -> bool:
        """Whether the member claims a leader, and its host has waited for a read in vain.

        For a member that has a leader, the check network fails with its own code only in that case.
        """
        has_timeout = any((check.code, check.verdict) == ("network", "failed") for check in self.checks)
        return self.etcd.has_leader and has_timeout and self.has_failed("member") and not self.has_answered_read

    @property
    def has_outdated_database(self) -> bool:
        """Whether etcd has stopped, and would not start on its database. A running one may be writing to it."""
        return self.data is not None and self.data.is_database_outdated and not self.etcd.is_running

    @property
    def has_usable_wal(self) -> bool:
        """Whether nothing shows that etcd cannot replay the machine's WAL."""
        is_damaged = self.etcd.is_data_damaged and not self.disagrees_with_peer
        is_damaged |= self.has_outdated_database
        is_damaged |= any(run.code == "unreadable-data" for run in self.list_failed_runs("snapshot"))
        return self.data is not None and not (self.data.is_wal_damaged or is_damaged or self.has_outdated_wal)

    @property
    def has_lost_wal(self) -> bool:
        """Whether it is the WAL, and not the database, that keeps the data from being used."""
        is_named = self.etcd.error_class == "wal" or bool(self.list_failed_runs("snapshot"))
        return is_named or self.data is None or self.data.is_wal_damaged or self.has_outdated_wal

    @property
    def is_database_unread(self) -> bool:
        """Whether a database is all that the machine has, and was not read because a crashing etcd wrote to it."""
        return self.database is not None and self.database.was_changing and not self.has_usable_wal

    @property
    def has_data_only_in_process(self) -> bool:
        """Whether etcd runs on files that were deleted or replaced, so that its data is gone once it exits."""
        if self.data is None:
            return self.etcd.has_leader or (self.etcd.is_running and bool(self.etcd.members and self.recorded_data))
        return self.has_code("replaced-data")

    @property
    def disagrees_with_peer(self) -> bool:
        """Whether etcd is down because its data differs from another member's. Either may have the wrong data."""
        return self.etcd.error_class == "inconsistent" or self.was_stopped_as_diverged

    @property
    def was_stopped_as_diverged(self) -> bool:
        """Whether a bundle has stopped the member, because its data differs from that of other members."""
        return any((check.name, check.code) == ("data", "diverged") for check in self.checks)

    @property
    def is_behind_record(self) -> bool:
        """Whether the member has served with more data than it has now."""
        data, record = self.data, self.recorded_data
        if data and record and data.member_id == record.member_id and not self.etcd.has_leader:
            return 0 < data.index < record.index or self.has_failed("past")
        return self.has_failed("past")

    @property
    def edited_files(self) -> list[str]:
        """The installed files that the health check reports as modified."""
        return [path for check in self.checks for path in check.edited_paths]

    @property
    def unmounted(self) -> list[str]:
        """The mount points that are missing, with each one before those below it."""
        data_disk = [self.missing_mount] if self.data is None else []
        return sorted({*self.missing_mounts, *data_disk} - {""})

    @property
    def current_failures(self) -> list[FailedRun]:
        """The failed runs, except those from before a time of service that has ended. They had another cause."""
        return [run for run in self.failed_runs if self.etcd.has_leader or not run.has_served_since]

    @property
    def has_file_problem(self) -> bool:
        """Whether installed files are missing or modified, or a run that replaces them has not finished."""
        return bool(self.find_problem("files")) or any(
            map(self.has_code, ("unfinished-install", "unfinished-rollback"))
        )

    def has_code(self, code: str) -> bool:
        """Return whether a check has found the problem with this code."""
        return any(check.code == code for check in self.checks)

    def find_problem(self, name: str) -> Check | None:
        """Return the first warning or failure of the named check."""
        return next((check for check in self.checks if check.name == name and check.verdict != "ok"), None)

    def list_failed_runs(self, verb: str, operation: str = "") -> list[FailedRun]:
        """Return the failed runs of ``verb``, with any bundle or only with those of one operation."""
        runs = (run for run in self.current_failures if run.verb == verb)
        return [run for run in runs if operation in ("", run.change.lstrip("0123456789-"))]

    def has_tried(self, verb: str, operation: str = "") -> bool:
        """Return whether such a run has failed although the checks let it start."""
        return any(not run.is_refusal for run in self.list_failed_runs(verb, operation))

    def has_failed(self, *names: str) -> bool:
        """Return whether any of the named checks has failed."""
        return any(check.name in names and check.verdict == "failed" for check in self.checks)
