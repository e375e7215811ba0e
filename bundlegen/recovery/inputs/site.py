"""The workstation's facts about a cluster: the planner's input besides the reports."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from bundlegen import layout
from bundlegen.bundle.member import compute_member_ids
from bundlegen.kubernetes import parse_etcd_version
from bundlegen.record.bundle_commands import format_installed_command
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import Trust
from bundlegen.store.history import History


class BundleFacts(NamedTuple):
    """One host's bundle of a change.

    Attributes:
        expiry: When its first certificate expires, or None for a bundle that has yet to be built.
        key_ids: The IDs of the private keys that the host must hold. Empty if the bundle carries its keys.
        exists: Whether the file is in the output directory.
    """

    expiry: datetime | None = None
    key_ids: frozenset[str] = frozenset()
    exists: bool = True


class CaState(Enum):
    """Whether the active CA can issue certificates."""

    VALID = auto()
    RENEWED = auto()
    """``pki.ca`` holds a renewed certificate for the same key, and the previous one has not expired."""
    REPLACED = auto()
    """``pki.ca`` holds another CA, or a renewed certificate for one that has expired."""
    ENDING = auto()
    """It has expired, or would expire before a new certificate."""


class ChangeDetails(NamedTuple):
    """The facts about a change that only its plan and its certificates show.

    Attributes:
        bundles: The bundles by host.
        ca_round: For a CA rotation, ``1``, ``2``, ``now`` or ``renewal``.
        ca_state: The state of its CA, compared with ``pki.ca``.
        etcd_version: The major and minor version of its etcd, or zeros if the image tag does not show them.
        payload_id: A value that is the same for changes with the same binaries and images.
        edited_fields: The fields of the specification that it changes, apart from the identity of a member.
        ca_key_host: The host that has the CA key after the change, if any.
        signed_for: The keys of which one has signed it. A change that replaces the keys is signed with a previous one.
    """

    bundles: Mapping[str, BundleFacts]
    ca_round: str = ""
    ca_state: CaState = CaState.VALID
    etcd_version: tuple[int, int] = (0, 0)
    payload_id: str = ""
    edited_fields: tuple[str, ...] = ()
    ca_key_host: str | None = None
    signed_for: Trust | None = None


@dataclass(frozen=True, kw_only=True, eq=False)
class Change:
    """A change in the history, or one that the recovery will build.

    Attributes:
        hosts: The hosts that have a bundle.
        members: The addresses of the members after the change, by name.
        load_details: Returns the other facts. That is slow, and a diagnosis needs them for only a few changes.
        code_numbers: The number of the unlock code of each host whose bundle needs one.
        remembers_codes: Whether a host has its code after the run.
        cluster_id: The ID that etcd has after the change, in hexadecimal. Empty for an adopted cluster.
        joining: The members that the change adds or replaces.
        confirmed_hosts: The hosts whose imported receipts show that they have completed it.
        touched_hosts: The hosts that may have any part of it, even from a run that failed.
        built_at: When it was built, or None if it has yet to be.
        moves_in: Whether it starts the cluster from the snapshot of another one.
    """

    number: int
    operation: str
    hosts: frozenset[str]
    members: Mapping[str, str]
    load_details: Callable[[], ChangeDetails]
    code_numbers: Mapping[str, int] = field(default_factory=dict)
    remembers_codes: bool = True
    cluster_id: str = ""
    joining: frozenset[str] = frozenset()
    confirmed_hosts: frozenset[str] = frozenset()
    touched_hosts: frozenset[str] = frozenset()
    built_at: datetime | None = None
    moves_in: bool = False

    @cached_property
    def details(self) -> ChangeDetails:
        """The result of ``load_details``."""
        return self.load_details()

    @property
    def ca_round(self) -> str:
        """The round of a CA rotation. Any other change has none, and its details stay unread."""
        return self.details.ca_round if self.operation == "rotate-ca" else ""

    @property
    def name(self) -> str:
        """The name of the change directory."""
        return layout.change_name(self.number, self.operation)

    def describe_proof_of_start(self) -> str:
        """Return what a report must show for the change to count as started. A restore's ``stop`` is not enough."""
        return "a member that it has restored" if self.operation == "restore" else "that a host has completed it"


class SourceText(NamedTuple):
    """The position of a value or an item in the specification file. ``text`` is empty for a range of whole lines."""

    first_line: int
    last_line: int
    text: str = ""


class EnrollmentFile(NamedTuple):
    """An enrollment file on the workstation, with the host and the IDs of the keys that it names."""

    path: Path
    host: str
    key_ids: frozenset[str]


@dataclass(frozen=True, kw_only=True)
class Site:
    """The specification, the store and the output directory of a cluster.

    Attributes:
        cluster: The specification as it is written now, with the defaults and the binaries that a build would use.
        spec: The path of the specification file.
        store: The path of the store, which may not exist.
        output: The directory that contains the change directories.
        changes: The active changes, oldest first. Empty if the store is lost or has a conflict.
        history: The history that ``changes`` summarizes.
        withdrawn: The names of the withdrawn changes.
        has_store: Whether anything exists at the path of the store.
        ca_state: The state of the CA that a new store would start with.
        ca_problem: Why a build could not use the CA, such as a missing file or a wrong passphrase. Empty if it could.
        ca_dirs: The fingerprint of every CA that the store knows, and its directory if the store has its key.
        external_ca: The fingerprint of the CA in ``pki.ca``, if there is one and it can be read.
        unbuilt_edits: The edits to the specification since the latest change, apart from the identity of a member.
        enrolled_key_ids: The key IDs of each host's enrollment that no change has used yet.
        next_key_ids: The key IDs of each host's next keys from a receipt, which a renewal prefers to its current ones.
        exposed_hosts: The hosts whose current keys were in a bundle or stolen, so that a new CA must not certify them.
        names_etcd_tag: Whether the specification file sets ``etcd.imageTag``, which otherwise follows from the store.
        can_append_etcd: Whether a line that is appended to that file can add the section ``etcd``.
        lost_codes: The hosts whose latest bundle needs an unlock code that the store has lost.
        signing_keys: The public keys with which the store can sign.
        store_conflict: The evidence in the store against its own history, with the ways out on further lines.
        output_conflict: The description of changes in ``output`` that the store lacks, and the command that moves them.
        sources: The position of each member's list item (``""``), ``address`` and ``machineID``, by host and field.
        can_write_payload: Whether the workstation still has the binaries and images, in any form.
        report_paths: The reports and directories on the command line.
        enrollment_files: The unused enrollment files that came with the reports.
        snapshot: The snapshot that the operator has offered.
        is_snapshot_foreign: Whether that snapshot is known to be another cluster's.
        accepts_loss: Whether the operator gives up data that the reports show, and that the steps do not keep.
        is_passphrase_lost: Whether the operator has declared the passphrase of the CA key lost.
        encrypts_ca_key: Whether the operator has a passphrase for the CA key, so that a new store should use it.
    """

    cluster: Cluster
    spec: Path
    store: Path
    output: Path
    now: datetime
    changes: tuple[Change, ...] = ()
    history: History = field(default_factory=History)
    withdrawn: frozenset[str] = frozenset()
    has_store: bool = True
    signing_keys: frozenset[str] = frozenset()
    ca_state: CaState = CaState.VALID
    ca_problem: str = ""
    ca_dirs: Mapping[str, Path | None] = field(default_factory=dict)
    external_ca: str = ""
    unbuilt_edits: tuple[str, ...] = ()
    enrolled_key_ids: Mapping[str, frozenset[str]] = field(default_factory=dict)
    next_key_ids: Mapping[str, frozenset[str]] = field(default_factory=dict)
    exposed_hosts: frozenset[str] = frozenset()
    names_etcd_tag: bool = True
    can_append_etcd: bool = False
    lost_codes: frozenset[str] = frozenset()
    store_conflict: str = ""
    output_conflict: tuple[str, str] | None = None
    sources: Mapping[tuple[str, str], SourceText] = field(default_factory=dict)
    can_write_payload: bool = True
    report_paths: tuple[Path, ...] = ()
    enrollment_files: tuple[EnrollmentFile, ...] = ()
    snapshot: Path | None = None
    is_snapshot_foreign: bool = False
    accepts_loss: bool = False
    is_passphrase_lost: bool = False
    encrypts_ca_key: bool = False

    @property
    def has_payload(self) -> bool:
        """Whether bundlegen provides the hosts' binaries or images."""
        return self.cluster.binaries is not None or bool(self.cluster.images)

    @cached_property
    def host_by_address(self) -> Mapping[str, str]:
        """The name that belongs to each address in the history or the specification."""
        earlier = {address: name for change in self.changes for name, address in change.members.items()}
        return earlier | {host.address: host.name for host in self.cluster.all_hosts}

    @property
    def snapshot_command(self) -> str:
        """The command that saves a member's data."""
        return self.format_verb_command("snapshot")

    def format_verb_command(self, *words: str) -> str:
        """Return the command that runs a verb of the installer's copy on any member."""
        has_verifier = self.history.latest is not None and bool(self.history.latest.spec.get("trust"))
        return format_installed_command(self.cluster.name, *words, has_verifier=has_verifier)

    @cached_property
    def cluster_generations(self) -> Mapping[str, int]:
        """The number of the last change of each cluster ID in the history. A restore starts a new cluster."""
        return {change.cluster_id: change.number for change in self.changes if change.cluster_id}


def get_etcd_version(cluster: Cluster) -> tuple[int, int]:
    """Return the major and minor version of a specification's etcd, or zeros if the image tag does not show them."""
    return (parse_etcd_version(cluster.etcd_tag) or (0, 0, 0))[:2]


def compute_cluster_id(initial_cluster: str, token: str) -> str:
    """Return the ID that etcd gives to a new cluster, in hexadecimal (etcd api/membership, genID)."""
    member_ids = compute_member_ids(initial_cluster, token)
    return f"{int.from_bytes(hashlib.sha1(b''.join(member_ids), usedforsecurity=False).digest()[:8]):x}"
