"""The structure of the change record: its sections, in the order in which a change board reads them.

The document depends only on ``change.json``. Markdown and HTML are both rendered from it, so they state the same facts,
and rendering them again gives the same bytes. For that reason the record never reads the clock: its current date is the
time at which its newest certificate was issued.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from bundlegen import layout
from bundlegen.record import (
    bundle_commands,
    control_planes,
    diagrams,
    diff_section,
    private_keys,
    runbook,
    snapshot_section,
    tables,
    versions,
)
from bundlegen.record.blocks import Block, Document, DocumentSection, Paragraph, Table, render_blocks
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord
from bundlegen.record.summary import build_summary
from bundlegen.system import text

REMINDER_DAYS: Final = (60, 14)
"""How many days before the earliest certificate expiry the calendar shows a reminder."""


def build_document(change: ChangeRecord, narrative: Narrative) -> Document:
    """Assemble all sections of the change record."""
    if change.restore_test_of:
        return _build_restore_test_document(change, narrative)
    sections = [
        DocumentSection("summary", "Approval summary", build_summary(change, narrative)),
        *_build_diff_section(change),
        *_build_snapshot_section(change),
        *runbook.build_sections(change, narrative),
        DocumentSection("cluster", "Cluster topology", _build_topology(change)),
        DocumentSection("certificates", "Certificates", _build_certificates(change)),
        DocumentSection("files", "Files per host", _build_files(change)),
        *_build_base_section(change),
        DocumentSection("secrets", "Secrets", private_keys.build_secrets_blocks(change)),
        DocumentSection("checksums", "Checksums and signature", _build_checksums(change)),
        DocumentSection("versions", "Versions", _build_versions(change)),
    ]
    return Document(f"Change “{change.change}” for {_name_cluster(change.cluster)}", tuple(sections))


def _build_restore_test_document(change: ChangeRecord, narrative: Narrative) -> Document:
    """Assemble the record of a restore test. It omits what matters only for a cluster that stays."""
    sections = (
        DocumentSection("summary", "Approval summary", build_summary(change, narrative)),
        *_build_snapshot_section(change),
        *runbook.build_sections(change, narrative),
        DocumentSection("checksums", "Checksums and signature", _build_checksums(change)),
        DocumentSection("versions", "Versions", _build_versions(change)),
    )
    return Document(f"Restore test for {_name_cluster(change.restore_test_of)}", sections)


def _name_cluster(name: str) -> str:
    return "the etcd cluster" if name == "etcd" else f"etcd cluster {name}"


def _build_diff_section(change: ChangeRecord) -> Iterator[DocumentSection]:
    """Yield the "What changes" section, unless there is no earlier change to compare with."""
    blocks = diff_section.build_diff_blocks(change)
    if blocks:
        yield DocumentSection("changes", "What changes", blocks)


def _build_snapshot_section(change: ChangeRecord) -> Iterator[DocumentSection]:
    """Yield the section on the snapshot of a restore, if its contents are known."""
    if change.snapshot_summary is not None:
        blocks = snapshot_section.build_snapshot_blocks(change.snapshot_summary)
        yield DocumentSection("snapshot", "Snapshot contents", tuple(blocks))


def _build_topology(change: ChangeRecord) -> tuple[Block, ...]:
    return (
        diagrams.draw_cluster_diagram(change),
        tables.build_members_table(change),
        tables.build_connections_table(change),
    )


def _build_certificates(change: ChangeRecord) -> tuple[Block, ...]:
    """Build the validity timeline, the renewal advice and the certificate tables."""
    expiry = change.first_expiring_host.first_expiry
    reminder_dates = " and ".join(tables.format_date(expiry - timedelta(days=days)) for days in REMINDER_DAYS)
    advice = (
        f"Renew the certificates before {tables.format_date(expiry)} with `bundlegen renew cluster.yaml`. Import "
        f"`{layout.RECORD_CALENDAR}` into your calendar to get reminders {REMINDER_DAYS[0]} and {REMINDER_DAYS[1]} "
        f"days before the certificates expire. The reminders are on {reminder_dates}."
    )
    if {member.name for member in change.member_endpoints} - {host.name for host in change.hosts}:
        advice += " Certificates on hosts outside this change may expire earlier. Check them with `bundlegen status`."
    return (diagrams.draw_validity_timeline(change), Paragraph(advice), *tables.build_certificate_tables(change))


def _build_files(change: ChangeRecord) -> tuple[Block, ...]:
    return (
        *render_blocks("files", change=change, has_other_edits=control_planes.has_steps_besides_bundles(change)),
        *tables.build_host_file_tables(change),
        *tables.build_generated_file_tables(change),
    )


def _build_base_section(change: ChangeRecord) -> Iterator[DocumentSection]:
    """Yield the section on golden images if the change has a base bundle."""
    if change.base is not None:
        signer = bundle_commands.get_signer(change)
        command = bundle_commands.format_bundle_command(change.base.bundle, "bake", signer=signer)
        blocks = render_blocks("base", bundle=change.base, signer=signer, bake_command=command)
        caption = f"Files in {change.base.bundle} ({text.format_size(change.base.size)})"
        table = tables.build_file_table(caption, change.base.files)
        yield DocumentSection("base", "Base bundle for golden images", (*blocks, table))


def _build_checksums(change: ChangeRecord) -> tuple[Block, ...]:
    """Build the checksum table and the commands that prove that the files are the approved ones."""
    rows = tuple((f"`{file.name}`", str(file.size), f"`{file.sha256}`") for file in change.transfer_files)
    return (Table("Files to transfer", ("File", "Bytes", "SHA-256"), rows), *render_blocks("checksums", change=change))


def _build_versions(change: ChangeRecord) -> tuple[Block, ...]:
    """Build the table of software versions and the note on the installer and the total size."""
    rows = (
        ("Kubernetes", change.kubernetes_version),
        ("etcd image", f"`{change.etcd_image}`"),
        *change.versions.items(),
        (f"`{change.installer.file}` (SHA-256)", f"`{change.installer.sha256}`"),
    )
    bundle = "member's bundle" if change.control_plane_hosts else "bundle"
    note = (
        f"`{change.installer.file}` is identical in every {bundle} built by bundlegen {change.versions['bundlegen']}, "
        "so you can review it once and recognize it by its checksum. "
    )
    if change.control_plane_hosts:
        note += "The control planes have an installer of their own, whose checksum is under “Files per host”. "
    note += f"The total size of the bundles is {text.format_size(sum(host.size for host in change.hosts))}."
    table = Table("Software used in this change", ("Component", "Version"), rows)
    return (
        table,
        Paragraph(note),
        *_build_binaries(change),
        *_build_images(change),
        *_build_payload_notes(change),
        *versions.build_support_blocks(change),
    )


def _build_binaries(change: ChangeRecord) -> Iterator[Block]:
    """Yield the table of the binaries, if bundlegen installs them."""
    if not change.binaries:
        return
    rows = tuple((f"`{file.name}`", file.version or "unknown", f"`{file.sha256}`") for file in change.binaries)
    caption = f"Binaries in {layout.BINARIES_DIR} ({change.binaries[0].architecture})"
    yield Table(caption, ("Binary", "Version", "SHA-256"), rows)


def _build_images(change: ChangeRecord) -> Iterator[Block]:
    """Yield the table of the container images. Unlike the checksum of its archive, a registry knows an image's ID."""
    images = (image for host in change.hosts for item in host.items for image in item.images)
    if rows := tuple(dict.fromkeys((f"`{image.name}`", f"`{image.id}`") for image in images)):
        yield Table("Container images", ("Image", "ID (the digest of its configuration)"), rows)


def _build_payload_notes(change: ChangeRecord) -> Iterator[Block]:
    """Yield the notes on where the hosts get their binaries and images."""
    if not any(host.items for host in change.hosts):
        return
    embedded = {
        host.name: ", ".join(f"`{item.name}`" for item in host.items if item.place == "bundle") for host in change.hosts
    }
    for names in filter(None, dict.fromkeys(embedded.values())):
        hosts = [host for host, host_names in embedded.items() if host_names == names]
        subject = "Every bundle embeds" if len(hosts) == len(embedded) else f"The bundles of {', '.join(hosts)} embed"
        yield Paragraph(f"{subject} {names}.")
    if change.payload is not None and change.payload.size is not None and not change.payload.omitted:
        yield Paragraph(
            f"The host bundles are thin. The binaries and images are in `{change.payload.file}` "
            f"({text.format_size(change.payload.size)}, SHA-256 `{change.payload.sha256}`), which contains no secrets."
        )
    elif not any(embedded.values()):
        yield Paragraph("The host bundles name their binaries and images by checksum, and embed none of them.")
    if missing := dict.fromkeys(f"`{name}`" for host in change.hosts for name in host.missing_images):
        yield Paragraph(
            f"These images are missing from the payload: {', '.join(missing)}. A host that does not have them already "
            "cannot start etcd."
        )
