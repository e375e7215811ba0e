"""The commands of the record, each just as it works, with what it says. Pure.

The lines expected are the installer's own words (``templates/install``); an end-to-end test runs every command as
printed on hosts and compares. ``…`` stands for what differs from run to run.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bundlegen import layout
from bundlegen.record import bundle_commands
from bundlegen.record.blocks import Block, BulletList, CommandBlock, Paragraph, Table, render_blocks
from bundlegen.record.formatting import join_with_and
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord, RecordHost, RecordPart
from bundlegen.system import text

IN_BUNDLE_DIRECTORY = "in the folder that holds the bundle"
_LISTED = 4


def on(hosts: Sequence[RecordHost]) -> str:
    """``On infra0``, ``On infra0, infra1 and infra2``: where a command is run, on one host after the other."""
    return f"On {join_with_and([host.name for host in hosts])}"


def format_checksum_command(names: Sequence[str]) -> str:
    """The command that compares just these files with SHA256SUMS.

    It fails for one that is not listed, or not there under its name: with ``--ignore-missing`` sha256sum passes over
    both.
    """
    dotted = [name.replace(".", r"\.") for name in names]
    return " && ".join(f"grep '  {name}$' {layout.CHECKSUMS_FILE} | sha256sum -c" for name in dotted)


def format_deferred_preflight_note(hosts: Sequence[str]) -> str:
    """What is to be said of hosts that are ready only when others have run their bundles."""
    if not hosts:
        return ""
    return f"But the preflight of {join_with_and(hosts)} passes only when the bundles before it have run: do it right then."


def format_next_host_message(host: RecordHost) -> str:
    """What a run says of the host that follows, while members are still missing."""
    return f"If it is not installed yet, run {host.bundle} on {host.name} ({host.address}) next. …"


def build_precheck_blocks(change: ChangeRecord, story: Narrative) -> tuple[Block, ...]:
    """On every host that takes part, before the first bundle is run: is it ours, and would it install?"""
    size = text.format_size(change.images.size) if change.images else ""
    signer = bundle_commands.get_previous_signer(change) or change.signer
    return (
        *story.preparation,
        *(_earlier(change) if story.preflight else ()),
        *render_blocks("carry", change=change, late_checks=story.late_checks, images_size=size, signer=signer),
        *(block for host in change.hosts for block in _checks(change, host, story)),
    )


def _checks(change: ChangeRecord, host: RecordHost, story: Narrative) -> Iterator[Block]:
    names = sorted([*([change.images.file] if change.images else []), host.bundle])
    if host.parts:
        yield _join(host.name, "bundle", host.bundle, host.parts)
    if change.images and change.images.parts:
        yield _join(host.name, "images", change.images.file, change.images.parts)
    yield CommandBlock(
        f"On {host.name}, {IN_BUNDLE_DIRECTORY}",
        format_checksum_command(names),
        ("…", *(line for name in names for line in (f"{name}: OK", "…"))),
    )
    if story.preflight:
        yield CommandBlock(
            f"On {host.name}, as root, {IN_BUNDLE_DIRECTORY}",
            bundle_commands.format_run_command(change, host, f"preflight {_option(host, story)}".rstrip()),
            ("…", "This host is ready for this bundle. Nothing was changed."),
        )


def _earlier(change: ChangeRecord) -> Iterator[Block]:
    """What must have run on the hosts; a receipt that is not at hand proves nothing either way."""
    hosts = [host for host in change.hosts if host.after]
    if not hosts:
        return
    yield Paragraph(
        "Each bundle looks on its host which changes ran there. It includes one that was skipped if it can, and "
        "refuses, untouched, if another bundle must be run first (exit code 11). Made for hosts on which this ran:"
    )
    rows = tuple((host.name, host.after or "none", host.required or "none") for host in hosts)
    yield Table("Changes before this one", ("Host", "Newest", "Must have run"), rows)
    unknown = [host.name for host in hosts if not host.after_ran]
    if unknown:
        yield Paragraph(
            f"No receipt says that it ran on {join_with_and(unknown)}. `bundlegen reconcile` with `--pki` takes receipts into "
            "the store."
        )


def build_execution_blocks(change: ChangeRecord, story: Narrative) -> tuple[Block, ...]:
    """The bundles, one host after the other, with what each run says."""
    rows = tuple(
        (str(number), host.name, f"`{host.address}`", f"`{host.bundle}`", story.on_host(host))
        for number, host in enumerate(change.hosts, start=1)
    )
    kept = (
        f"Quorum: {story.quorum_kept}",
        "Running a bundle a second time changes nothing and restarts nothing.",
        "A bundle refuses every machine but its own (exit code 10), and touches nothing there.",
    )
    return (
        Paragraph(story.order),
        BulletList(kept),
        Table("Order of execution", ("Step", "Host", "Address", "Bundle", "What happens there"), rows),
        *story.first,
        *render_blocks(
            "execution",
            change=change,
            here=IN_BUNDLE_DIRECTORY,
            run=lambda host: bundle_commands.format_run_command(change, host, _option(host, story)),
            says=story.says,
            healthy=format_healthy_message(change),
        ),
    )


def _option(host: RecordHost, story: Narrative) -> str:
    """What the operator confirms with the bundles of members."""
    return story.option if host.role == layout.ROLE_MEMBER else ""


def build_verification_blocks(change: ChangeRecord, story: Narrative) -> tuple[Block, ...]:
    """Is it done?"""
    staying = [host for host in change.member_hosts if host not in change.leaving_hosts]
    if not staying:
        return story.afterwards
    return (
        Paragraph("When the last bundle has run, every host must say this; the exit code is 0, or 14 if it is not so."),
        CommandBlock(
            f"{on(staying)}, as root",
            f"{layout.HEALTH_COMMAND} --cluster --wait 60",
            ("…", format_healthy_message(change)),
        ),
        *story.afterwards,
    )


def build_rollback_blocks(change: ChangeRecord, story: Narrative) -> tuple[Block, ...]:
    """How the change is taken back after success, in the reverse order."""
    hosts = change.hosts[::-1]
    before = {host.after: [each.name for each in hosts if each.after == host.after] for host in hosts}
    blocks = render_blocks(
        "way-back",
        change=change,
        story=story,
        here=IN_BUNDLE_DIRECTORY,
        undo=lambda host: bundle_commands.format_rollback_command(change, host),
        same_everywhere=not change.signer or all(bundle_commands.is_signature_required(change, host) for host in hosts),
        changes_before=before.items(),
        listed=join_with_and,
    )
    return (*blocks, BulletList(story.cannot_undo))


def format_healthy_message(change: ChangeRecord) -> str:
    """What the health command says of a cluster that is well."""
    return f"The cluster {change.cluster} is healthy: all members answer."


def _join(host: str, what: str, name: str, parts: tuple[RecordPart, ...]) -> CommandBlock:
    names = " ".join(part.name for part in parts)
    if len(parts) > _LISTED:
        # the shell puts what fits into the order of the numbers
        names = parts[0].name.replace(f"{name}.001", f"{name}.[0-9][0-9][0-9]")
    return CommandBlock(f"On {host}, in the folder that holds the parts of the {what}", f"cat {names} > {name}", ())
