"""The approval summary, which is the first printed page of the change record and is also written as ``change.txt``.

It states each fact once, and omits what the change leaves as it is. The later sections describe the complete state.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from bundlegen.record import (
    bundle_commands,
    control_planes,
    diff_section,
    private_keys,
    root_code,
    snapshot_section,
    tables,
    versions,
)
from bundlegen.record.blocks import Block, BulletList, Paragraph, Table
from bundlegen.record.formatting import make_verbatim
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord

BLANK_FIELD: Final = "." * 40
"""A line to fill in by hand."""


def build_summary(change: ChangeRecord, narrative: Narrative) -> tuple[Block, ...]:
    """Build the approval summary. A row without a value is omitted."""
    rows = (
        ("Risk", root_code.extend_risk(change, narrative.risk)),
        ("Downtime", control_planes.summarize_downtime(change, narrative)),
        ("Restarts", _join(narrative.restarts, control_planes.summarize_restarts(change))),
        *snapshot_section.list_summary_rows(change),
        *root_code.list_summary_rows(change),
        *_list_ticket_rows(change),
        ("Duration and hosts", _summarize_hosts(change, narrative)),
        *versions.list_summary_rows(change),
        ("Certificates", _summarize_certificates(change)),
        ("Signature", _summarize_signature(change)),
        ("Control planes", _join(narrative.control_plane_requirements, control_planes.summarize_ownership(change))),
        ("Private keys", _summarize_keys(change)),
        *_list_fingerprint_rows(change),
        ("Rollback plan", _summarize_rollback(change, narrative)),
        ("If a host fails", _join(narrative.failure_handling, root_code.summarize_exceptions(change))),
    )
    spec_edits = diff_section.summarize_spec_edits(change)
    return (
        Paragraph(narrative.summary),
        *([BulletList(spec_edits)] if spec_edits else []),
        *snapshot_section.warn_about_snapshot(change),
        *private_keys.warn_about_plain_keys(change),
        Table("Change details", ("Item", "Details"), tuple((label, value) for label, value in rows if value)),
    )


def _join(*sentences: str) -> str:
    return " ".join(filter(None, sentences))


def _list_ticket_rows(change: ChangeRecord) -> Iterator[tuple[str, str]]:
    ticket = change.ticket
    yield "Reason", make_verbatim(ticket.reason) or BLANK_FIELD
    yield "Ticket", make_verbatim(ticket.id) or BLANK_FIELD
    yield "Requested by", make_verbatim(ticket.requester) or BLANK_FIELD
    yield "Change window", make_verbatim(ticket.window) or BLANK_FIELD
    command = f"bundlegen verify {'FILE.zip' if ticket.id else 'DIR'}"
    yield "Approval", f"{BLANK_FIELD} (name, date, and the checksum from `{command}`)"


def _summarize_hosts(change: ChangeRecord, narrative: Narrative) -> str:
    """State the time first, because ``change.txt`` shortens a long list of hosts from its end."""
    per_host = f" ({narrative.minutes_per_host} per host)" if len(change.hosts) > 1 else ""
    minutes = narrative.minutes_per_host * len(change.hosts)
    names = ", ".join(host.name for host in change.hosts)
    return f"Allow {minutes} minutes{per_host}, excluding file transfer, for {names}."


def _summarize_certificates(change: ChangeRecord) -> str:
    """State the expiry of the certificates that the change installs, unless that is the subject of its narrative."""
    if change.operation == "renew" or change.restore_test_of:
        return ""
    compared_hosts = change.compared_with.hosts if change.compared_with else ()
    replaces_certificates = any(file.path.endswith(".crt") for host in compared_hosts for file in host.files)
    if not (replaces_certificates or change.ca_round or change.sets_up_hosts):
        return ""
    return f"Valid until {tables.format_date(change.first_expiring_host.first_expiry)}."


def _summarize_keys(change: ChangeRecord) -> str:
    return _join(
        private_keys.summarize_private_keys(change),
        # With host keys, the first sentence has already ruled out the CA key.
        "" if change.has_host_keys else private_keys.summarize_ca_key(change),
        private_keys.summarize_key_copies(change),
        private_keys.summarize_key_reuse(change),
    )


def _summarize_rollback(change: ChangeRecord, narrative: Narrative) -> str:
    has_plain_rollback = any(step.bundle_verb for step in change.procedure.rollback) and not change.moves_in
    command = "Use each bundle's `rollback` command." if has_plain_rollback else ""
    return _join(command, narrative.rollback_plan, narrative.rollback_limit)


def _summarize_signature(change: ChangeRecord) -> str:
    signer = bundle_commands.get_signer(change)
    if not signer:
        return f"By the cluster's store{', and by a person' * change.signed}. See “Checksums and signature”."
    if change.signed:
        return make_verbatim(f"Signed by {signer}, as the hosts require.")
    return make_verbatim(f"None, although the hosts require a signature from {signer}.")


def _list_fingerprint_rows(change: ChangeRecord) -> Iterator[tuple[str, str]]:
    """Yield the summary rows that identify the CAs of a CA rotation."""
    if change.ca_round:
        yield "New CA SHA-256", f"`{change.ca.sha256_fingerprint}`"
        if len(change.cas) > 1:
            yield "Old CA SHA-256", f"`{change.cas[-1].sha256_fingerprint}`"
