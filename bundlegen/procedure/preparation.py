"""The steps before the first bundle runs: the hosts' prerequisites, the transfer of the files, and the checks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.addresses import API_SERVER_PORT
from bundlegen.procedure.outline import ANY_PART_NUMBER, BundleHost, Outline
from bundlegen.procedure.payload import describe_mirror
from bundlegen.procedure.steps import do_actions, do_at, do_on_hosts, run_bundles
from bundlegen.record import bundle_commands
from bundlegen.record.formatting import join_with_and
from bundlegen.record.procedure import Action, Step

_MAX_NAMED_PARTS: Final = 4
"""Above this number, the command that joins parts uses a glob instead of naming them."""


def prepare_machines(change: Outline, hosts: Sequence[BundleHost]) -> list[Step]:
    """Return the steps that list what each of these new machines must have before its bundle runs."""
    steps = []
    for role, noun in ((layout.ROLE_MEMBER, "etcd host"), (layout.ROLE_CONTROL_PLANE, "control plane")):
        if group := [host for host in hosts if host.role == role]:
            note = _describe_prerequisites(change, group[0])
            # An enrollment cannot look for images before the bundle has installed the runtime.
            is_done = change.has_host_keys and not (group[0].has_binaries and group[0].host_images)
            description = f"Prepare each new {noun}."
            steps += do_on_hosts(group, description, kind="prepare-hosts", note=note, parallel=True, optional=is_done)
            # An enrollment does not look for this program, so it remains to be done.
            if is_done and role == layout.ROLE_MEMBER and change.after_snapshot:
                description = f"Install your program `{change.after_snapshot}` on each new etcd host."
                steps += do_on_hosts(group, description, kind="prepare-hosts", parallel=True)
    return [*steps, *_admit_new_addresses(change, hosts)]


def _admit_new_addresses(change: Outline, hosts: Sequence[BundleHost]) -> list[Step]:
    """Return the step that opens the firewalls of the remaining members to new hosts.

    When those members were prepared, they were opened only to the hosts of that time.
    """
    known_addresses = {member.address for member in change.members_before}
    ports_by_role = {
        layout.ROLE_MEMBER: f"ports {change.client_port} and {change.peer_port}",
        layout.ROLE_CONTROL_PLANE: f"port {change.client_port}",
    }
    openings = []
    for role, ports in ports_by_role.items():
        if addresses := [host.address for host in hosts if host.role == role and host.address not in known_addresses]:
            openings.append(f"{ports} to {join_with_and(addresses)}")
    return do_on_hosts(
        [member for member in change.members if openings and change.was_member(member)],
        "If the firewalls of the existing members filter by source, admit the new addresses.",
        kind="prepare-hosts",
        note=f"Open TCP {', and '.join(openings)}.",
        parallel=True,
    )


def describe_software(change: Outline, host: BundleHost) -> str:
    """Describe what a new machine needs before its bundle runs, apart from open ports."""
    is_member = host.role == layout.ROLE_MEMBER
    needs = "It needs Linux with systemd, its address, and a correct clock."
    if host.has_binaries:
        needs += " The bundle installs kubelet and the container runtime."
    else:
        packages = ["kubelet", *["kubeadm"] * (change.uses_kubeadm or not is_member), *["kubectl"] * (not is_member)]
        needs += (
            f" Install {join_with_and(packages)} for Kubernetes {change.kubernetes_version}, and start containerd, or "
            "CRI-O with podman installed."
        )
    if host.host_images:
        images = join_with_and([f"`{image.partition('@')[0]}`" for image in host.host_images])
        needs += f" Pull {images} with `sudo ctr -n k8s.io images pull IMAGE` or, for CRI-O, `sudo podman pull IMAGE`."
        needs += describe_mirror(change, host)
    return needs


def _describe_prerequisites(change: Outline, host: BundleHost) -> str:
    needs = describe_software(change, host)
    if host.role == layout.ROLE_MEMBER:
        ports = describe_member_ports(change.client_port, change.peer_port)
        return f"{needs} Open {ports}.{describe_copy_program(change.after_snapshot)}"
    return (
        f"{needs} Enable IP forwarding, open TCP port {API_SERVER_PORT}, and allow connections to port "
        f"{change.client_port} of every member."
    )


def describe_copy_program(path: str | None) -> str:
    """Return the sentence about a new member's ``backup.afterSnapshot`` program, after a space, or an empty string."""
    return f" Make sure that your program that copies the snapshots is installed as `{path}`." if path else ""


def describe_member_ports(client_port: int, peer_port: int) -> str:
    """Describe the ports that a member's firewall must allow, and their sources."""
    return f"TCP port {client_port} to the members and the control planes, and port {peer_port} to the members"


def deliver_files(change: Outline) -> list[Step]:
    """Return the steps that bring the files to the hosts, and prove there that they are the right ones."""
    copies = [
        Action(host=host.name, address=host.address, copy_files=_list_files(change, host)) for host in change.hosts
    ]
    return [
        *do_at(
            "workstation",
            "Verify the files.",
            f"sha256sum -c --ignore-missing {layout.CHECKSUMS_FILE}",
            note="Each bundle must be reported as OK.",
            kind="verify-files",
            optional=True,
        ),
        *do_actions(copies, "Copy the change to a USB drive.", kind="copy-files", parallel=True),
        *_compare_with_approval(change),
        *fetch_unlock_codes(change),
        *_join_parts(change),
        *_prepare_signature_checks(change),
    ]


def _compare_with_approval(change: Outline) -> list[Step]:
    """Return the step that proves the files on the drive to be those of the ticket, if there is one."""
    description = "Compare the drive with the approved checksum."
    note = "Replace APPROVED with the checksum in the ticket. Continue only if the command prints it."
    return do_at("workstation", description, kind="verify-approval", note=note) if change.has_ticket else []


def fetch_unlock_codes(change: Outline) -> list[Step]:
    """Return the step that gets the codes that bundles will ask for. Its command depends on the workstation."""
    if not change.asking_hosts:
        return []
    return do_at("workstation", describe_code_step(change.asking_hosts), kind="unlock-codes")


def describe_code_step(hosts: Sequence[str]) -> str:
    """Return the description of the step that gets the unlock codes of ``hosts``."""
    if len(hosts) == 1:
        return f"Get the unlock code that {hosts[0]} will ask for, and keep it off the drive."
    return f"Get the unlock codes that {join_with_and(hosts)} will ask for, and keep them off the drive."


def _list_files(change: Outline, host: BundleHost) -> tuple[str, ...]:
    """Return the files that a host needs: its bundle, any shared file, the checksums and their signature."""
    names = [
        *(host.parts or [host.bundle]),
        change.payload_file if host.needs_shared_file else "",
        layout.SEALED_SNAPSHOT_FILE if change.seals_snapshot and host.role == layout.ROLE_MEMBER else "",
        layout.CHECKSUMS_FILE,
        layout.SIGNATURE_FILE if change.is_signed else "",
        layout.STORE_SIGNATURE_FILE,
    ]
    return tuple(filter(None, names))


def _join_parts(change: Outline) -> list[Step]:
    """Return the steps that reassemble split or renamed files on the hosts."""
    is_split = any(_is_split(host.parts) for host in change.hosts)
    return do_on_hosts(
        [host for host in change.hosts if host.parts],
        "Reassemble the bundle from its parts." if is_split else "Restore the bundle's file name.",
        lambda host: _format_join_command(host.bundle, host.parts),
        kind="join-parts",
        parallel=True,
    )


def _is_split(parts: Sequence[str]) -> bool:
    return len(parts) > 1 or any(ANY_PART_NUMBER in part for part in parts)


def _format_join_command(name: str, parts: Sequence[str]) -> str:
    """Return the command that concatenates the parts into the file ``name``."""
    if len(parts) > _MAX_NAMED_PARTS:
        # The shell sorts the matches of a glob, which puts the parts in numerical order.
        return f"cat {parts[0].replace(f'{name}.001', f'{name}.{ANY_PART_NUMBER}')} > {name}"
    return f"cat {' '.join(parts)} > {name}"


def _prepare_signature_checks(change: Outline) -> list[Step]:
    """Return the steps for the hosts that require a signature, but do not have the command that verifies it yet.

    The keys are not part of the steps, because a forged change would name the forger's.
    """
    hosts = [host for host in change.hosts if change.signer and not change.has_verifier(host)]
    return [
        *do_on_hosts(
            hosts,
            "Put the trusted signing keys on the hosts that cannot verify a signature by themselves yet.",
            kind="trust-signers",
            note=f"They belong in `{bundle_commands.SIGNERS_FILE}`. Deliver them separately from the bundles.",
            parallel=True,
        ),
        *do_on_hosts(
            hosts,
            "Write the script that verifies the signature before it runs a bundle.",
            bundle_commands.format_runner_command(change.signer),
            kind="write-verifier",
            parallel=True,
        ),
    ]


def copy_snapshot(change: Outline, name: str = "") -> list[Step]:
    """Return the step that puts a snapshot next to each member's bundle.

    Without ``name``, that is the snapshot which the bundles were built for. If the change has a sealed copy of it, the
    step is only a way out.
    """
    description = "Copy the snapshot next to each member's bundle."
    if name:
        note = "The file contains all Secrets, so protect it like a private key."
    else:
        # The installer finds only files that end in .db. The checksum protects other snapshots on the host.
        name = f"restore-{change.snapshot[:12]}.db"
        note = (
            "Any name that ends in `.db` works. A host that took this snapshot itself and still has it needs no copy. "
            "If the name of that file contains `-scheduled`, rename it, so that the backup timer does not delete it."
        )
    if change.seals_snapshot:
        description = "Copy the plain snapshot next to the bundles, if the sealed one cannot be used."
        note = (
            "A member accepts it under any name that ends in `.db`. With host keys, it then needs no unlock code. The "
            "file contains all Secrets, so delete it from the drive afterward."
        )
    actions = [Action(host=host.name, address=host.address, copy_snapshot=name) for host in change.member_hosts]
    is_optional = change.seals_snapshot
    return do_actions(actions, description, kind="copy-snapshot", note=note, parallel=True, optional=is_optional)


def run_preflight(change: Outline, hosts: Sequence[BundleHost], *options: str, note: str = "") -> list[Step]:
    """Return the step that runs the preflight checks on the hosts where they can pass before any bundle has run."""
    if len(hosts) < len(change.hosts):
        note += " On the other hosts, the checks depend on the earlier bundles. Each bundle runs them before it starts."
    description = "Run the preflight checks, which change nothing."
    # Once the first host has begun an immediate CA rotation, a refusal on another host prolongs the downtime.
    is_optional = change.ca_round != "now"
    return run_bundles(change, hosts, description, "preflight", *options, note=note.strip(), optional=is_optional)
