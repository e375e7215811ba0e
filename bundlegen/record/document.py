"""The record as a document: what a change board asks, in the order it asks. Pure.

Everything here follows from ``change.json``, so that Markdown and HTML, which are both made from this, cannot differ in
a fact, and so that making them again gives the same bytes. The record's "today" is the moment its newest certificate
was issued: it comes from the store, not from a clock.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from bundlegen import layout
from bundlegen.record import diagrams, diff_section, runbook, tables
from bundlegen.record.blocks import Block, BulletList, Document, DocumentSection, Paragraph, Table, render_blocks
from bundlegen.record.formatting import sanitize_text
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord
from bundlegen.system import text

REMINDER_DAYS: Final = (60, 14)
"""Days before the first expiry on which the calendar reminds."""
BLANK_FIELD: Final = "." * 40
_CHECKED: Final = (
    "Each bundle checks its host and the cluster before it touches anything, and etcd's health at its end. When all "
    f"have run, `{layout.HEALTH_COMMAND} --cluster` says on every host:"
)


def build_document(change: ChangeRecord, story: Narrative) -> Document:
    """The whole record of ``change``; ``story`` is that of its operation."""
    sections = [
        DocumentSection("summary", "Summary", _summary(change, story)),
        *_changes(change),
        DocumentSection("before", "Checks beforehand", runbook.build_precheck_blocks(change, story)),
        DocumentSection("execution", "Execution, host by host", runbook.build_execution_blocks(change, story)),
        DocumentSection("after", "Verification afterwards", runbook.build_verification_blocks(change, story)),
        DocumentSection("rollback", "Rollback", runbook.build_rollback_blocks(change, story)),
        DocumentSection(
            "cluster",
            "The cluster",
            (
                diagrams.draw_cluster_diagram(change),
                tables.build_members_table(change),
                tables.build_connections_table(change),
            ),
        ),
        DocumentSection("certificates", "Certificates", _certificates(change)),
        DocumentSection("files", "Files per host", tables.build_host_file_tables(change)),
        *_base(change),
        DocumentSection("secrets", "Where secrets are, and are not", _secrets(change)),
        DocumentSection("checksums", "Checksums and signature", _checksums(change)),
        DocumentSection("versions", "Versions", _versions(change)),
    ]
    return Document(f"Change {change.change} of etcd cluster {change.cluster}", tuple(sections))


def _summary(change: ChangeRecord, story: Narrative) -> tuple[Block, ...]:
    """All that is needed to decide: it fits on the first page, and is a file of its own as well."""
    edits, ticket = diff_section.summarize_spec_edits(change), change.ticket
    minutes = story.minutes * len(change.hosts)
    undo = "Each bundle has a `rollback`, which takes back what it did on its host." if story.undone_by_bundle else ""
    rows = (
        ("Why", sanitize_text(ticket.reason) or BLANK_FIELD),
        ("Ticket", sanitize_text(ticket.id) or BLANK_FIELD),
        ("Requested by", sanitize_text(ticket.requester) or BLANK_FIELD),
        ("Approved by, on", BLANK_FIELD),
        ("Window", sanitize_text(ticket.window) or BLANK_FIELD),
        ("Duration", f"{minutes} minutes are enough, {story.minutes} for each host, once the files are there."),
        ("Hosts", ", ".join(host.name for host in change.hosts)),
        ("Risk", story.risk),
        ("Restarts", story.restarts),
        ("Not available", story.downtime),
        ("Checked by", f"{_CHECKED} “{runbook.format_healthy_message(change)}”"),
        ("Way back", " ".join(filter(None, (undo, story.way_back, story.way_back_ends)))),
        ("If a host fails", story.if_it_fails),
    )
    return (
        Paragraph(story.summary),
        *([BulletList(edits)] if edits else []),
        Table("What a decision needs", ("Question", "Answer"), rows),
    )


def _certificates(change: ChangeRecord) -> tuple[Block, ...]:
    first = change.first_expiring_host.first_expiry
    idle = {each.name for each in change.member_endpoints} - {host.name for host in change.hosts}
    others = " Hosts that take no part in this change may be due earlier: `bundlegen status`." if idle else ""
    reminders = " and ".join(tables.format_date(first - timedelta(days=days)) for days in REMINDER_DAYS)
    return (
        diagrams.draw_validity_timeline(change),
        Paragraph(
            f"Renew before {tables.format_date(first)}, with `bundlegen renew SPEC`. `{layout.RECORD_CALENDAR}` puts "
            f"reminders on {reminders} ({REMINDER_DAYS[0]} and {REMINDER_DAYS[1]} days ahead) and the expiry itself into a "
            f"calendar.{others}"
        ),
        *tables.build_certificate_tables(change),
    )


def _changes(change: ChangeRecord) -> Iterator[DocumentSection]:
    changes = diff_section.build_diff_blocks(change)
    if changes:
        yield DocumentSection("changes", "What changes", changes)


def _base(change: ChangeRecord) -> Iterator[DocumentSection]:
    """What an image is made with."""
    if change.base is not None:
        files = f"Files of {change.base.bundle} ({text.format_size(change.base.size)})"
        blocks = render_blocks("base", bundle=change.base, images=change.images, here=runbook.IN_BUNDLE_DIRECTORY)
        table = tables.build_file_table(files, change.base.files)
        yield DocumentSection("base", "The image that hosts share", (*blocks, table))


def _secrets(change: ChangeRecord) -> tuple[Block, ...]:
    keys = [(host, [file for file in host.files if file.secret]) for host in change.hosts]
    return (
        *render_blocks("secrets", change=change),
        Table(
            "Private keys per bundle",
            ("Bundle", "Number", "Files"),
            tuple(
                (f"`{host.bundle}`", str(len(files)), ", ".join(f"`{file.path}`" for file in files))
                for host, files in keys
            ),
            bulky=True,
        ),
    )


def _checksums(change: ChangeRecord) -> tuple[Block, ...]:
    """How the files are known to be the ones that were approved."""
    rows = tuple((f"`{each.name}`", str(each.size), f"`{each.sha256}`") for each in change.transfer_files)
    caption = "SHA-256 of what is carried" if change.images else "SHA-256 of the bundles"
    return (Table(caption, ("File", "Bytes", "SHA-256"), rows), *render_blocks("checksums", change=change))


def _versions(change: ChangeRecord) -> tuple[Block, ...]:
    rows = [
        ("Kubernetes", change.kubernetes_version),
        ("etcd image", f"`{change.etcd_image}`"),
        *((name, version) for name, version in change.versions.items()),
        (f"`{change.installer.file}`, SHA-256", f"`{change.installer.sha256}`"),
    ]
    sizes = sum(host.size for host in change.hosts)
    images = (
        f", `{change.images.file}`, which all of them need, {text.format_size(change.images.size)}"
        if change.images
        else ""
    )
    return (
        Table("What had a part in this change", ("What", "Version"), tuple(rows)),
        Paragraph(
            f"`{change.installer.file}` is the same in every bundle of bundlegen {change.versions['bundlegen']}: "
            f"reviewed once, known by its hash. The bundles are {text.format_size(sizes)} together{images}."
        ),
    )
