"""What a change changes: in the specification, on the hosts, and what that costs. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import TypeVar

from bundlegen import layout
from bundlegen.bundle.restart_effects import EFFECT_DESCRIPTIONS
from bundlegen.record.blocks import Block, BulletList, Paragraph, Table
from bundlegen.record.comparison import HostDifference, RecordComparison
from bundlegen.record.formatting import join_with_and, sanitize_text
from bundlegen.record.schema import ChangeRecord

NOTHING = "(none)"
_SUM = re.compile("[0-9a-f]{64}")
_Item = TypeVar("_Item")


def build_diff_blocks(change: ChangeRecord) -> tuple[Block, ...]:
    """Everything that is different from the change before, or from the one that was given to compare with."""
    return (*_edits(change), *(_compared(change.compared_with) if change.compared_with else ()))


def summarize_spec_edits(change: ChangeRecord, most: int = 6) -> tuple[str, ...]:
    """The differences of the specification, one a line; at most so many."""
    lines = [
        f"{sanitize_text(each.field)}: {sanitize_text(each.old) or NOTHING} → {sanitize_text(each.new) or NOTHING}"
        for each in change.differences
    ]
    more = len(lines) - most
    return (*lines[:most], *([f"and {more} more, see below"] if more > 0 else []))


def _edits(change: ChangeRecord) -> Iterator[Block]:
    if change.differences:
        rows = tuple(
            (sanitize_text(each.field), sanitize_text(each.old) or NOTHING, sanitize_text(each.new) or NOTHING)
            for each in change.differences
        )
        yield Table("What is different in the specification", ("Field", "Before", "After"), rows)


def _compared(found: RecordComparison) -> Iterator[Block]:
    """What is different on the hosts; what is the same on all of them, once."""
    if found.change is not None:
        yield Paragraph(f"Compared with the change {found.change}, as the store knows it.")
    elif found.sha256 is not None:
        yield Paragraph(f"Compared with the change whose `{layout.CHECKSUMS_FILE}` has the SHA-256 `{found.sha256}`.")
    hosts = [f"{name} is no member any more." for name in found.hosts_gone]
    hosts += [f"{name} is new." for name in found.hosts_added]
    if hosts:
        yield BulletList(tuple(hosts))
    changes = _everywhere((host.name, _in_short(host.changes)) for host in found.hosts)
    if changes:
        rows = tuple(
            (sanitize_text(each.what), _where(names, found), _shown(each.old), _shown(each.new))
            for each, names in changes
        )
        yield Table("What is different on the hosts", ("What", "On", "Before", "After"), rows)
        yield from _costs(found)
    elif not hosts:
        yield Paragraph("Nothing changes on any host.")


def _costs(found: RecordComparison) -> Iterator[Block]:
    files = _everywhere((host.name, host.files) for host in found.hosts)
    if files:
        rows = tuple(
            (f"`{each.path}`", _where(names, found), f"{EFFECT_DESCRIPTIONS[each.effect]}: {sanitize_text(each.why)}")
            for each, names in files
        )
        yield Table("Files that are replaced, and what that costs", ("File", "On", "Cost"), rows)
    yield Paragraph("Restarts that this needs:")
    restarts = _everywhere((host.name, (host.restarts,)) for host in found.hosts)
    yield BulletList(
        tuple(f"{join_with_and(names)}: {join_with_and(what) if what else 'none'}" for what, names in restarts)
    )


def _everywhere(found: Iterable[tuple[str, Iterable[_Item]]]) -> list[tuple[_Item, list[str]]]:
    """Each thing once, in the order in which it is met first, with the hosts that have it."""
    where: dict[_Item, list[str]] = {}
    for name, items in found:
        for item in items:
            where.setdefault(item, []).append(name)
    return list(where.items())


def _in_short(changes: Iterable[HostDifference]) -> Iterator[HostDifference]:
    """Without what nobody compares by eye: sums of keys, and when certificates begin, which their table says."""
    for each in changes:
        if each.what.endswith(", key"):
            yield each.model_copy(update={"old": "one key", "new": "another"})
        elif not each.what.endswith(", valid from"):
            yield each


def _shown(value: str) -> str:
    """A sum as everywhere in the record: whole, and as code."""
    return f"`{value}`" if _SUM.fullmatch(value) else sanitize_text(value) or NOTHING


def _where(names: list[str], found: RecordComparison) -> str:
    if len(found.hosts) < 2 or len(names) < len(found.hosts):
        return ", ".join(names)
    return "all that are in both" if found.hosts_gone or found.hosts_added else f"all {len(names)}"
