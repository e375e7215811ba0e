"""The numbered steps for applying a change, which are printed after a build.

Every indented line is one complete command that can be pasted into bash or zsh. Explanations go on unindented lines,
because interactive zsh does not recognize ``#`` comments.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.addresses import format_url_host
from bundlegen.change.build import BuildResult
from bundlegen.record import bundle_commands
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.snapshot.validation import DIGEST_PREFIX
from bundlegen.system.invocation import quote_path

_API_SERVER_MANIFEST: Final = "kube-apiserver.yaml"
_PARKING_DIR: Final = "/etc/kubernetes"
"""Where the API server's manifest is kept during a restore, so that kubelet stops the Pod."""


def format_next_steps(result: BuildResult, snapshot: str | None) -> list[str]:
    """Return the lines of the numbered steps that verify, copy and run a change's bundles.

    Args:
        result: The change that was built.
        snapshot: The value of ``--snapshot``, if it was given.
    """
    lines = []
    for number, (heading, *details) in enumerate(_list_steps(result, snapshot), start=1):
        lines += ["", f"{number}. {heading}", *details]
    return lines


def _list_steps(result: BuildResult, snapshot: str | None) -> Iterator[list[str]]:
    """Yield each step as a list of lines, the first of which is its heading."""
    record, operation = result.record, result.plan.operation
    yield ["Verify the files:", f"  (cd {quote_path(result.directory)} && sha256sum -c {layout.CHECKSUMS_FILE})"]
    yield [
        "Copy the files to the hosts, with scp or on a USB drive:",
        *(_format_scp(_list_host_files(record, host, result.directory), host) for host in record.hosts),
    ]
    unprepared_hosts = [host.name for host in record.hosts if not bundle_commands.is_signature_required(record, host)]
    previous_cluster = result.plan.previous_cluster
    trust = (previous_cluster and previous_cluster.trust) or result.plan.cluster.trust
    if trust is not None and unprepared_hosts:
        yield [
            "Write the trusted signing keys on the hosts that cannot verify a signature by themselves yet.",
            f"Or copy your allowed signers file to {bundle_commands.SIGNERS_FILE}, separately from the bundles.",
            *_format_host_commands(", ".join(unprepared_hosts), bundle_commands.format_signers_command(trust)),
        ]
    if record.moves_in and (record.control_planes or not record.snapshot):
        yield [
            "Follow the change record, which has the commands for the preflight checks, the move and the rollback:",
            f"  less {quote_path(result.directory / layout.RECORD_MARKDOWN)}",
        ]
        return
    if operation.restores_cluster:
        yield _build_snapshot_step(record, snapshot)
    has_old_members = operation.restores_cluster and not record.moves_in
    if has_old_members:
        yield _build_api_server_stop_step(record)
        yield _build_member_stop_step(record)

    confirmation = operation.confirmation_options.get(result.plan.ca_round, "")
    run_step = [operation.run_instructions]
    for host in record.hosts:
        options = confirmation if host.role == layout.ROLE_MEMBER else ""
        run_step += _format_host_commands(host.name, bundle_commands.format_run_command(record, host, options))
    yield run_step

    if has_old_members:
        yield _build_api_server_start_step(record)


def _list_host_files(record: ChangeRecord, host: RecordHost, directory: Path) -> list[Path]:
    """Return the files that a host needs: its bundle, any shared file, the checksums and their signature."""
    names = [host.bundle]
    if record.images is not None:
        names.append(record.images.file)
    if record.payload is not None and host.needs_shared_file and (directory / record.payload.file).exists():
        names.append(record.payload.file)
    names.append(layout.CHECKSUMS_FILE)
    if record.signed:
        names.append(layout.SIGNATURE_FILE)
    return [directory / name for name in names]


def _format_scp(files: Iterable[Path], host: RecordHost, remote_name: str = "") -> str:
    """Format the command that copies files to root's home directory on a host, optionally under another name."""
    # zsh would read the brackets around an unquoted IPv6 address as a glob.
    destination = shlex.quote(f"root@{format_url_host(host.address)}:{remote_name}")
    return f"  scp {' '.join(map(quote_path, files))} {destination}"


def _format_host_commands(host_name: str, *commands: str) -> list[str]:
    """Return the lines that tell the operator to run ``commands`` as root on a host."""
    return [f"On {host_name}, as root:", *(f"  {command}" for command in commands)]


def _build_snapshot_step(record: ChangeRecord, snapshot: str | None) -> list[str]:
    """Return the step that puts the snapshot next to each member's bundle."""
    if snapshot is None or snapshot.startswith(DIGEST_PREFIX):
        return [
            "Put the snapshot next to each member's bundle, under a name that ends in .db.",
            "A host that took this snapshot itself and still has it needs no copy. If the name of that file contains",
            "-scheduled, rename it, so that the backup timer does not delete it.",
            f"SHA-256 of the snapshot: {record.snapshot}",
        ]
    # The installer finds only files that end in .db. The checksum in the name protects other snapshots on the host.
    remote_name = f"restore-{record.snapshot[:12]}.db"
    return [
        "Copy the snapshot next to each member's bundle:",
        *(_format_scp([Path(snapshot)], host, remote_name) for host in record.member_hosts),
    ]


def _build_api_server_stop_step(record: ChangeRecord) -> list[str]:
    """Return the step that stops the API servers before a restore."""
    lines = ["Stop the API servers, if a Kubernetes cluster uses this etcd cluster."]
    for name in _list_control_planes(record):
        lines += _format_host_commands(name, f"mv {layout.STATIC_POD_DIR}/{_API_SERVER_MANIFEST} {_PARKING_DIR}/")
    return lines


def _build_member_stop_step(record: ChangeRecord) -> list[str]:
    """Return the step that stops the old members before a restore, and uninstalls those that leave the cluster."""
    lines = ["Stop ALL old members. If a host is down, make sure that it cannot come back with its old data."]
    old_members = {member.name for member in record.members_before}
    for host in record.member_hosts:
        if host.name in old_members:
            lines += _format_host_commands(host.name, bundle_commands.format_run_command(record, host, "stop"))
    for name in record.removed_members:
        lines += _format_host_commands(name, f"bash {layout.installed_script_path(record.cluster)} uninstall --no-etcd")
    if record.removed_members:
        lines.append("If an older installer rejects --no-etcd, omit that option.")
    return lines


def _build_api_server_start_step(record: ChangeRecord) -> list[str]:
    """Return the step that starts the API servers after a restore and restarts the components that cache their data."""
    lines = ["Start the API servers, one at a time, and restart the components that cache their data."]
    if not record.control_planes:
        lines.append("If the members' addresses changed, update the API servers first, as CHANGE.md describes.")
    for name in _list_control_planes(record):
        lines += _format_host_commands(
            name,
            f"mv {_PARKING_DIR}/{_API_SERVER_MANIFEST} {layout.STATIC_POD_DIR}/",
            "pkill -x 'kube-(controller|scheduler)'",
            "systemctl restart kubelet",
        )
    return [*lines, *_format_host_commands("every other Kubernetes node", "systemctl restart kubelet")]


def _list_control_planes(record: ChangeRecord) -> list[str]:
    """Return the names of the control planes, or a phrase that stands for all of them if none is specified."""
    return [host.name for host in record.control_planes] or ["every control plane"]
