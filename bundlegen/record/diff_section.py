"""The "What changes" section of the record: differences in the specification and on hosts, and their restarts."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import TypeVar

from bundlegen import layout
from bundlegen.bundle.restart_effects import EFFECT_DESCRIPTIONS
from bundlegen.record.blocks import Block, BulletList, Paragraph, Table
from bundlegen.record.comparison import HostDifference, RecordComparison
from bundlegen.record.difference_subject import CertificateField, SubjectKind, describe_difference, parse_subject
from bundlegen.record.formatting import join_with_and, make_verbatim
from bundlegen.record.schema import ChangeRecord

_NO_VALUE = "(none)"
_SHA256 = re.compile("[0-9a-f]{64}")
_ROUTINE_FIELDS = (None, CertificateField.KEY, CertificateField.VALID_FROM, CertificateField.EXPIRY)
"""What differs in every renewal. None stands for the serial number."""
_Item = TypeVar("_Item")


def build_diff_blocks(change: ChangeRecord) -> tuple[Block, ...]:
    """Describe the differences from the previous change, or from the change that the user chose to compare with."""
    blocks: list[Block] = []
    if change.differences:
        blocks.append(Table("Changes to the specification", ("Field", "Before", "After"), _list_spec_edits(change)))
    if change.compared_with:
        blocks += _describe_host_changes(change.compared_with)
    return tuple(blocks)


def summarize_spec_edits(change: ChangeRecord, limit: int = 6) -> tuple[str, ...]:
    """Return one line for each of the first ``limit`` specification edits, and a count of the remaining ones."""
    lines = [make_verbatim(f"{field}: {old} → {new}") for field, old, new in _list_spec_edits(change)]
    if len(lines) > limit:
        return (*lines[:limit], f"and {len(lines) - limit} more (see “What changes”)")
    return tuple(lines)


def _list_spec_edits(change: ChangeRecord) -> tuple[tuple[str, str, str], ...]:
    """Return the field, old value and new value of each specification edit, sanitized for display."""
    return tuple(
        (make_verbatim(edit.field), make_verbatim(edit.old) or _NO_VALUE, make_verbatim(edit.new) or _NO_VALUE)
        for edit in change.differences
    )


def _describe_host_changes(comparison: RecordComparison) -> Iterator[Block]:
    """Describe the differences on the hosts. A difference that several hosts share is listed once."""
    if comparison.change is not None:
        yield Paragraph(f"The baseline for this comparison is the earlier change `{comparison.change}`.")
    elif comparison.sha256 is not None:
        row = (f"`{layout.CHECKSUMS_FILE}`", f"`{comparison.sha256}`")
        yield Table("The earlier change that is the baseline for this comparison", ("File", "SHA-256"), (row,))
    membership_changes = [f"{name} is no longer a member." for name in comparison.hosts_gone]
    membership_changes += [f"{name} is new." for name in comparison.hosts_added]
    if membership_changes:
        yield BulletList(tuple(membership_changes))
    differences = _group_by_item((host.name, _simplify_differences(host.changes)) for host in comparison.hosts)
    if differences:
        rows = tuple(
            (make_verbatim(label), _format_hosts(names, comparison), _format_value(old), _format_value(new))
            for (label, old, new), names in differences.items()
        )
        yield Table("Changes on the hosts", ("Item", "Hosts", "Before", "After"), rows)
        yield from _describe_restarts(comparison)
    elif not membership_changes:
        yield Paragraph("Nothing changes on any host.")


def _describe_restarts(comparison: RecordComparison) -> Iterator[Block]:
    """Describe the effect of each replaced file, and list the restarts per host."""
    files = _group_by_item((host.name, host.files) for host in comparison.hosts)
    if files:
        rows = tuple(
            (
                f"`{file.path}`",
                _format_hosts(names, comparison),
                make_verbatim(f"{EFFECT_DESCRIPTIONS[file.effect]}: {file.why}"),
            )
            for file, names in files.items()
        )
        yield Table("Replaced files", ("File", "Hosts", "Effect"), rows)
    yield Paragraph("Restarts caused by the replaced files:")
    restarts = _group_by_item((host.name, (host.restarts,)) for host in comparison.hosts)
    yield BulletList(
        tuple(f"{join_with_and(names)}: {join_with_and(services) or 'none'}" for services, names in restarts.items())
    )


def _group_by_item(items_by_name: Iterable[tuple[str, Iterable[_Item]]]) -> dict[_Item, list[str]]:
    """Map each distinct item to the names that have it, in order of first appearance."""
    names_by_item: dict[_Item, list[str]] = {}
    for name, items in items_by_name:
        for item in items:
            names_by_item.setdefault(item, []).append(name)
    return names_by_item


def _simplify_differences(differences: Iterable[HostDifference]) -> Iterator[tuple[str, str, str]]:
    """Yield the label, old value and new value of each difference to show.

    The certificates that are reissued alike share a row. Nobody compares serial numbers or key fingerprints by eye, and
    the certificate tables show the start dates.
    """
    reissued: dict[str, dict[CertificateField | None, HostDifference]] = {}
    others = []
    for difference in differences:
        kind, name, field = parse_subject(difference)
        if kind is SubjectKind.CERTIFICATE and field in _ROUTINE_FIELDS and difference.old and difference.new:
            reissued.setdefault(name, {})[field] = difference
        else:
            others.append(describe_difference(difference))
    groups = _group_by_item((name, [_describe_reissue(fields)]) for name, fields in reissued.items())
    for (old, new), names in groups.items():
        yield f"{'certificates' if names[1:] else 'certificate'} {', '.join(names)}", old, new
    yield from others


def _describe_reissue(fields: Mapping[CertificateField | None, HostDifference]) -> tuple[str, str]:
    old, new = (
        ("previous key", "new key")
        if CertificateField.KEY in fields
        else ("previous certificate", "reissued for the same key")
    )
    if expiry := fields.get(CertificateField.EXPIRY):
        return f"{old}, valid until {expiry.old[:10]}", f"{new}, valid until {expiry.new[:10]}"
    return old, new


def _format_value(value: str) -> str:
    """Format a table cell. Checksums appear in full and as code, as they do everywhere in the record."""
    return f"`{value}`" if _SHA256.fullmatch(value) else make_verbatim(value) or _NO_VALUE


def _format_hosts(names: list[str], comparison: RecordComparison) -> str:
    """List the host names, or abbreviate them if they are all of the compared hosts."""
    if len(comparison.hosts) < 2 or len(names) < len(comparison.hosts):
        return ", ".join(names)
    return "all hosts in both changes" if comparison.hosts_gone or comparison.hosts_added else f"all {len(names)}"
