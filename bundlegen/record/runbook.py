"""The procedures of the change record: checks, implementation, verification and rollback.

The expected output quotes lines that the installer prints (``templates/install``). End-to-end tests run every command
as printed on real hosts and compare the output.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bundlegen import layout
from bundlegen.record import bundle_commands
from bundlegen.record.blocks import (
    IN_BUNDLE_DIRECTORY,
    WILDCARD,
    Block,
    BulletList,
    CommandBlock,
    Paragraph,
    Table,
    render_blocks,
)
from bundlegen.record.formatting import join_with_and
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord, RecordHost, RecordPart
from bundlegen.system import text

PREFLIGHT_PASSED_LINE = "This host is ready for this bundle. Nothing was changed."
INSTALLED_LINE = f"Installed. {WILDCARD}"
ROLLED_BACK_LINE = "Done: this host is as it was before."
_MAX_NAMED_PARTS = 4
"""Above this number, the command that joins parts uses a glob instead of naming them."""


def format_healthy_message(change: ChangeRecord) -> str:
    """Return the summary line that the health command prints for a healthy cluster."""
    return f"The cluster {change.cluster} is healthy: all members answer."


def build_precheck_blocks(change: ChangeRecord, narrative: Narrative) -> tuple[Block, ...]:
    """Build the steps before the first bundle runs: prepare, transfer the files, verify them, and run the preflight."""
    blocks = list(narrative.preparation_steps)
    if narrative.can_preflight_in_advance:
        blocks += _describe_prerequisites(change)
    blocks += render_blocks(
        "transfer",
        change=change,
        images_size=text.format_size(change.images.size) if change.images else "",
        signer=bundle_commands.get_signer(change),
        signers_file=bundle_commands.SIGNERS_FILE,
    )
    blocks += _build_join_steps(change)
    blocks += _build_checksum_step(change)
    if narrative.can_preflight_in_advance:
        blocks += _build_preflight_step(change, narrative)
    return tuple(blocks)


def build_execution_blocks(change: ChangeRecord, narrative: Narrative) -> tuple[Block, ...]:
    """Build the implementation plan: the order of the hosts, and the commands that run their bundles."""
    rows = tuple(
        (str(number), host.name, f"`{host.address}`", f"`{host.bundle}`", narrative.describe_host_action(host))
        for number, host in enumerate(change.hosts, start=1)
    )
    safeguards = (
        f"Quorum: {narrative.quorum_impact}",
        "Running a bundle a second time changes nothing and restarts nothing.",
        "On the wrong host, a bundle changes nothing and exits with status 10.",
    )
    return (
        Paragraph(narrative.run_order),
        BulletList(safeguards),
        Table("Hosts in order of execution", ("Order", "Host", "Address", "Bundle", "Action"), rows),
        *narrative.pre_install_steps,
        *render_blocks(
            "execution",
            change=change,
            control_plane_note=narrative.control_plane_note,
            run_command=lambda host: _format_install_command(change, host, narrative),
            expected_output=lambda host: _list_install_output(change, host, narrative),
        ),
    )


def build_verification_blocks(change: ChangeRecord, narrative: Narrative) -> tuple[Block, ...]:
    """Build the steps after the last bundle: the cluster health check, then the operation's follow-up steps."""
    leaving_hosts = change.leaving_hosts
    remaining_hosts = [host for host in change.member_hosts if host not in leaving_hosts]
    if not remaining_hosts:
        return narrative.post_install_steps
    command = f"{layout.HEALTH_COMMAND} --cluster --wait 60"
    expected_output = (WILDCARD, format_healthy_message(change))
    return (
        Paragraph(
            "After the last bundle has run, check the health of the cluster. The command exits with status 0 if the "
            "cluster is healthy, and with status 14 if it is not."
        ),
        *(CommandBlock("as root", command, expected_output, host.name) for host in remaining_hosts),
        *narrative.post_install_steps,
    )


def build_rollback_blocks(change: ChangeRecord, narrative: Narrative) -> tuple[Block, ...]:
    """Build the rollback plan for a change that has succeeded, with the hosts in reverse order."""
    hosts = change.hosts[::-1]
    hosts_by_previous_change: dict[str | None, list[RecordHost]] = {}
    for host in hosts:
        hosts_by_previous_change.setdefault(host.after, []).append(host)
    # If this change installs the apply command, the rollback command does not exist on a host that has not run it.
    works_before_install = not change.signer or all(
        bundle_commands.is_signature_required(change, host) for host in hosts
    )
    blocks = render_blocks(
        "rollback",
        change=change,
        narrative=narrative,
        rollback_command=lambda host: bundle_commands.format_rollback_command(change, host),
        rolled_back_line=ROLLED_BACK_LINE,
        works_before_install=works_before_install,
        hosts_by_previous_change=hosts_by_previous_change,
    )
    limits = (Paragraph("Limits of a rollback:"), BulletList(narrative.irreversible_effects))
    return (*blocks, *narrative.rollback_steps, *limits)


def _describe_prerequisites(change: ChangeRecord) -> Iterator[Block]:
    """List the earlier changes that each bundle expects on its host, and the hosts without a receipt for them."""
    hosts = [host for host in change.hosts if host.after]
    if not hosts:
        return
    yield Paragraph(
        "Each bundle checks which earlier changes have run on its host. If the host skipped a change, the bundle "
        "also applies that change, where possible. If that is not possible, the bundle reports which bundle must run "
        "first, changes nothing and exits with status 11."
    )
    rows = tuple((host.name, host.after or "none", host.required or "none") for host in hosts)
    yield Table("Earlier changes", ("Host", "Previous change", "Required change"), rows)
    unconfirmed = [host.name for host in hosts if not host.after_ran]
    if unconfirmed:
        yield Paragraph(
            f"Receipts (records of a run) for the previous change are missing for {join_with_and(unconfirmed)}. The "
            "change may have run anyway: bundlegen knows only about receipts that you import with "
            "`bundlegen reconcile --pki`."
        )


def _build_join_steps(change: ChangeRecord) -> Iterator[Block]:
    """Yield the steps that reassemble split or renamed files on the hosts."""
    where = "in the directory that contains the parts"
    split_hosts = [host for host in change.hosts if host.parts]
    if split_hosts:
        yield Paragraph("Reassemble the bundle from its parts.")
        for host in split_hosts:
            yield CommandBlock(where, _format_join_command(host.bundle, host.parts), (), host.name)
    if change.images and change.images.parts:
        yield Paragraph("Reassemble the image archive from its parts.")
        command = _format_join_command(change.images.file, change.images.parts)
        yield from (CommandBlock(where, command, (), host.name) for host in change.hosts)


def _format_join_command(name: str, parts: Sequence[RecordPart]) -> str:
    """Return the command that concatenates the parts into the file ``name``."""
    if len(parts) > _MAX_NAMED_PARTS:
        # The shell sorts the matches of a glob, which puts the parts in numerical order.
        sources = parts[0].name.replace(f"{name}.001", f"{name}.[0-9][0-9][0-9]")
    else:
        sources = " ".join(part.name for part in parts)
    return f"cat {sources} > {name}"


def _build_checksum_step(change: ChangeRecord) -> Iterator[Block]:
    """Yield the step that verifies the transferred files on each host."""
    shared_files = [change.images.file] if change.images else []
    expected_output = (f"{WILDCARD}{layout.BUNDLE_SUFFIX}: OK", *(f"{name}: OK" for name in shared_files))
    yield Paragraph("Verify the checksums.")
    for host in change.hosts:
        command = bundle_commands.format_checksum_command([host.bundle, *shared_files])
        yield CommandBlock(IN_BUNDLE_DIRECTORY, command, expected_output, host.name)


def _build_preflight_step(change: ChangeRecord, narrative: Narrative) -> Iterator[Block]:
    """Yield the step that runs each bundle's preflight checks."""
    yield Paragraph(f"Run the preflight checks. {narrative.deferred_preflight_note}".rstrip())
    for host in change.hosts:
        arguments = f"preflight {_get_option(host, narrative)}".rstrip()
        command = bundle_commands.format_run_command(change, host, arguments)
        yield CommandBlock(f"as root, {IN_BUNDLE_DIRECTORY}", command, (WILDCARD, PREFLIGHT_PASSED_LINE), host.name)


def _get_option(host: RecordHost, narrative: Narrative) -> str:
    """Return the confirmation option for the host's bundle. Control plane bundles take none."""
    return narrative.confirmation_option if host.role == layout.ROLE_MEMBER else ""


def _format_install_command(change: ChangeRecord, host: RecordHost, narrative: Narrative) -> str:
    """Return the command that installs the host's bundle."""
    options = (narrative.confirmation_option, narrative.install_option) if host.role == layout.ROLE_MEMBER else ()
    return bundle_commands.format_run_command(change, host, " ".join(filter(None, options)))


def _list_install_output(change: ChangeRecord, host: RecordHost, narrative: Narrative) -> tuple[str, ...]:
    """Return the output to expect when the host runs its bundle."""
    if host in change.leaving_hosts:
        return (WILDCARD, ROLLED_BACK_LINE)
    health_summary = narrative.health_summaries.get(host.name, format_healthy_message(change))
    if health_summary == WILDCARD:
        return (WILDCARD, INSTALLED_LINE)
    return (WILDCARD, health_summary, INSTALLED_LINE)
