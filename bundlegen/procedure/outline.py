"""The facts about a change on which its steps depend.

A plan has them before anything is built (:mod:`bundlegen.plan.procedure`). A change record has them too, so that
``verify`` can compute the steps again instead of trusting the commands in ``change.json``.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from bundlegen import layout
from bundlegen.addresses import format_url_host
from bundlegen.record import bundle_commands
from bundlegen.record.schema import ChangeRecord, RecordHost

ANY_PART_NUMBER: Final = "[0-9][0-9][0-9]"
"""The glob for the number in the name of a part. A plan names parts with it, because their count is not known yet."""


@dataclass(frozen=True)
class OutlineHost:
    """A member or a control plane."""

    name: str
    address: str


@dataclass(frozen=True, kw_only=True)
class BundleHost(OutlineHost):
    """A host that has a bundle in the change.

    Attributes:
        after: The latest earlier change that had a bundle for the host, or empty.
        required: The latest earlier change that the host must have run, or empty.
        has_verifier_receipt: Whether a receipt shows that the host has the command that verifies signatures.
        has_enrolled_verifier: Whether its enrollment shows that, with the signer of this change.
        has_binaries: Whether the host gets kubelet and containerd from its bundles.
        host_images: The images that the host needs and that its bundle does not name.
        needs_shared_file: Whether the bundle expects a binary or an image in a shared file.
        replaced_files: On a control plane, the files outside the PKI directory that differ from the previous change.
        parts: The names of the bundle's split or renamed copies.
    """

    role: layout.Role
    after: str
    required: str
    has_verifier_receipt: bool
    has_binaries: bool
    host_images: tuple[str, ...]
    needs_shared_file: bool
    replaced_files: frozenset[str]
    parts: tuple[str, ...] = ()
    has_enrolled_verifier: bool = False

    @property
    def bundle(self) -> str:
        """The file name of the bundle."""
        return layout.bundle_name(self.name)


@dataclass(frozen=True, kw_only=True)
class Outline:
    """A change, reduced to what its steps depend on.

    Attributes:
        snapshot: The SHA-256 of the snapshot to restore, if known.
        previous_kubernetes_version: The version before the change. For the first change, it is the same.
        etcd_repository: The repository of the etcd image.
        previous_etcd_tag: The tag of the etcd image before the change, or empty for the first change.
        hosts: The hosts that have a bundle, in order of execution.
        members_before: The members before the change, including former members that may still be running.
        endpoints: The client URLs of the members after the change.
        edited_fields: The fields of the specification that the change edits.
        uses_kubeadm: Whether kubeadm generates the members' static Pod manifests.
        previous_signer: The identity whose signature the hosts require before the change, or empty.
        next_signer: The identity whose signature the hosts require after the change, or empty.
        has_host_keys: Whether the hosts generate their keys, so that each has been checked by its enrollment.
        has_plain_keys: Whether the change directory may contain unencrypted private keys.
        control_planes_ready: In round 2 of a CA rotation, whether receipts show that every control plane has round 1.
        payload_file: The name of the shared payload file if the change directory has one, or empty.
        after_snapshot: The program that copies the scheduled snapshots off the hosts, or empty.
        asking_hosts: The hosts whose bundles will ask for their unlock codes.
        ca_key_leaves: The host that deletes its copy of the CA key, or empty.
        seals_snapshot: Whether the change directory has a sealed copy of the snapshot to restore.
        has_ticket: Whether the change has a ticket, in which an approver records its checksum.
    """

    cluster: str
    operation: str
    ca_round: str
    moves_in: bool
    snapshot: str
    kubernetes_version: str
    previous_kubernetes_version: str
    etcd_tag: str
    etcd_repository: str = ""
    previous_etcd_tag: str
    client_port: int
    peer_port: int
    data_dir: str
    hosts: tuple[BundleHost, ...]
    members_before: tuple[OutlineHost, ...]
    members: tuple[OutlineHost, ...]
    control_planes: tuple[OutlineHost, ...]
    endpoints: tuple[str, ...]
    edited_fields: frozenset[str]
    uses_kubeadm: bool
    previous_signer: str
    next_signer: str
    is_signed: bool
    has_host_keys: bool
    has_plain_keys: bool
    payload_file: str
    control_planes_ready: bool = False
    after_snapshot: str = ""
    asking_hosts: tuple[str, ...] = ()
    ca_key_leaves: str = ""
    seals_snapshot: bool = False
    has_ticket: bool = False

    @property
    def signer(self) -> str:
        """The identity that must sign this change, or an empty string if the site does not use signatures."""
        return self.previous_signer or self.next_signer

    @property
    def member_hosts(self) -> tuple[BundleHost, ...]:
        """The etcd hosts that have a bundle, including those that leave the cluster."""
        return tuple(host for host in self.hosts if host.role == layout.ROLE_MEMBER)

    @property
    def control_plane_hosts(self) -> tuple[BundleHost, ...]:
        """The control planes that have a bundle."""
        return tuple(host for host in self.hosts if host.role == layout.ROLE_CONTROL_PLANE)

    @property
    def removed_members(self) -> tuple[OutlineHost, ...]:
        """The previous members that are no longer members after the change."""
        remaining = {member.name for member in self.members}
        return tuple(member for member in self.members_before if member.name not in remaining)

    @property
    def previous_endpoints(self) -> tuple[str, ...]:
        """The client URLs of the members before the change."""
        return tuple(f"https://{format_url_host(member.address)}:{self.client_port}" for member in self.members_before)

    @property
    def has_new_endpoints(self) -> bool:
        """Whether the members have other addresses after the change than before."""
        return {member.address for member in self.members} != {member.address for member in self.members_before}

    @property
    def upgrades_packages(self) -> bool:
        """Whether the operator has to install a new kubelet and kubeadm on the members."""
        return "kubernetesVersion" in self.edited_fields and not all(host.has_binaries for host in self.member_hosts)

    def was_member(self, host: OutlineHost) -> bool:
        """Return whether a previous member had the name and the address of ``host``."""
        return OutlineHost(host.name, host.address) in self.members_before

    def has_verifier(self, host: BundleHost) -> bool:
        """Return whether the host verifies a signature by itself before it runs its bundle of this change.

        Only a host that has enrolled or has run an earlier change can do so.

        A member is assumed to have run the change that its bundle requires. A restore requires none because it may
        target new machines, so a host counts as the same machine if its name and address are those of a previous
        member. A control plane may have skipped any change, so only a receipt counts. Without a signer, nothing is
        assumed, because the command for a first bundle is as safe, and works on any machine.
        """
        if not self.signer:
            is_same_machine = bool(host.required) or host.role == layout.ROLE_CONTROL_PLANE
            return host.has_verifier_receipt and is_same_machine and self.operation != "restore"
        if host.has_enrolled_verifier:
            return True
        if not self.previous_signer:
            return False
        if host.role == layout.ROLE_CONTROL_PLANE:
            return host.has_verifier_receipt
        return bool(host.required) or (self.operation == "restore" and self.was_member(host))


def select_configuration_files(paths: frozenset[str]) -> frozenset[str]:
    """Return the paths outside the PKI directory, whose content a plan knows before any certificate is issued."""
    return frozenset(path for path in paths if not path.startswith(f"{layout.PKI_DIR}/"))


def outline_record(change: ChangeRecord) -> Outline:
    """Return the outline of a change that was built."""
    compared_hosts = change.compared_with.hosts if change.compared_with and change.after else ()
    replaced_files = {host.name: frozenset(file.path for file in host.files) for host in compared_hosts}
    old_values = {edit.field: edit.old for edit in change.differences}
    return Outline(
        cluster=change.cluster,
        operation=change.operation,
        ca_round=change.ca_round,
        control_planes_ready=change.control_planes_ready,
        moves_in=change.moves_in,
        snapshot=change.snapshot,
        kubernetes_version=change.kubernetes_version,
        previous_kubernetes_version=old_values.get("kubernetesVersion", change.kubernetes_version),
        etcd_tag=_extract_tag(change.etcd_image),
        etcd_repository=change.etcd_image.rpartition("/")[0],
        previous_etcd_tag=_extract_tag(change.etcd_image_before),
        client_port=change.ports.client,
        peer_port=change.ports.peer,
        data_dir=change.data_dir,
        hosts=tuple(_outline_host(host, replaced_files.get(host.name, frozenset())) for host in change.hosts),
        members_before=tuple(OutlineHost(member.name, member.address) for member in change.members_before),
        members=tuple(OutlineHost(member.name, member.address) for member in change.member_endpoints),
        control_planes=tuple(OutlineHost(host.name, host.address) for host in change.control_planes),
        endpoints=tuple(member.client_url for member in change.member_endpoints),
        edited_fields=frozenset(edit.field for edit in change.differences),
        uses_kubeadm=change.manifest == "kubeadm",
        previous_signer=bundle_commands.get_previous_signer(change) if change.after else "",
        next_signer=change.signer,
        is_signed=change.signed,
        has_host_keys=change.has_host_keys,
        has_plain_keys=not change.sealed and not change.has_host_keys,
        payload_file=change.payload.file if change.payload and not change.payload.omitted else "",
        after_snapshot=change.after_snapshot,
        asking_hosts=tuple(host.name for host in change.hosts if host.unlock_code == "needed"),
        ca_key_leaves=change.ca_key_leaves,
        seals_snapshot=change.sealed_snapshot is not None,
        has_ticket=bool(change.ticket.id),
    )


def _extract_tag(image: str) -> str:
    return image.rpartition("/")[2].partition(":")[2]


def _outline_host(host: RecordHost, replaced_files: frozenset[str]) -> BundleHost:
    is_control_plane = host.role == layout.ROLE_CONTROL_PLANE
    return BundleHost(
        host.name,
        host.address,
        role=host.role,
        after=host.after or "",
        required=host.required or "",
        has_verifier_receipt=host.has_verifier,
        has_enrolled_verifier=host.has_enrolled_verifier,
        has_binaries=any(file.path == layout.CONTAINERD_SERVICE for file in host.files),
        host_images=host.host_images,
        needs_shared_file=host.needs_shared_file,
        replaced_files=select_configuration_files(replaced_files) if is_control_plane else frozenset(),
        parts=tuple(part.name for part in host.parts),
    )
