"""The output of ``bundlegen diff`` for two installers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NotRequired

from typing_extensions import TypedDict

from bundlegen.diff.installer import EFFECTS_LAYER, InstallerPair, PartChange, PartStatus, compare_installers
from bundlegen.diff.shell_script import PartKind
from bundlegen.system.text import pluralize, sanitize_line


class PartChangeOutput(TypedDict):
    """A function, a variable or the other lines of a source file. ``lines`` is present with ``--lines``."""

    layer: str
    canChangeHost: bool
    name: str
    kind: PartKind
    status: PartStatus
    addedLines: int
    removedLines: int
    lines: NotRequired[list[str]]


class InstallerDiffOutput(TypedDict):
    """The differences between two installers. A version is null if the script is that of no known release.

    ``notCompared`` has the scripts that only the old bundle contains.
    """

    role: str | None
    oldVersion: str | None
    newVersion: str | None
    changes: list[PartChangeOutput]
    notCompared: list[str]


def installer_diff_to_json(pair: InstallerPair, *, with_lines: bool) -> InstallerDiffOutput:
    """Return one item of ``installers`` in the output of ``bundlegen diff --json``."""
    return {
        "role": pair.role or None,
        "oldVersion": pair.old_version or None,
        "newVersion": pair.new_version or None,
        "changes": [_change_to_json(change, with_lines=with_lines) for change in compare_installers(pair)],
        "notCompared": pair.uncompared_scripts,
    }


def _change_to_json(change: PartChange, *, with_lines: bool) -> PartChangeOutput:
    output: PartChangeOutput = {
        "layer": change.layer,
        "canChangeHost": change.can_change_host,
        "name": change.name,
        "kind": change.kind,
        "status": change.status,
        "addedLines": change.count_lines("+"),
        "removedLines": change.count_lines("-"),
    }
    return {**output, "lines": list(change.lines)} if with_lines else output


def format_installer_diff(pair: InstallerPair, *, with_lines: bool) -> str:
    """Return the changed parts by layer. Those that differ only in their comments are listed only with their lines."""
    return "\n".join(map(sanitize_line, _list_lines(pair, with_lines=with_lines)))


def _list_lines(pair: InstallerPair, *, with_lines: bool) -> Iterator[str]:
    old, new = (
        f"bundlegen {version}" if version else "an UNKNOWN script" for version in (pair.old_version, pair.new_version)
    )
    yield f"Installer{f' of the {pair.role}' if pair.role else ''}, from {old} to {new}:"
    if pair.uncompared_scripts:
        yield f"  Not compared, because only the old bundle has them: {', '.join(pair.uncompared_scripts)}"
    changes = compare_installers(pair)
    if not changes:
        yield "  Only blank lines, the table of contents or the order of the parts differ."
        return
    in_code = [change for change in changes if change.status != "comments"]
    host_changing = [change for change in in_code if change.can_change_host]
    yield f"  In layers that can change a host: {_summarize(host_changing)}"
    yield f"  In layers that only read: {_summarize([change for change in in_code if not change.can_change_host])}"
    yield f"  Only in comments: {_summarize([change for change in changes if change.status == 'comments'])}"
    for layer, group in groupby(changes if with_lines else in_code, key=lambda change: change.layer):
        layer_changes = list(group)
        yield ""
        yield f"{layer} ({_describe_layer(layer_changes[0])}): {_summarize(layer_changes)}"
        for change in layer_changes:
            name = f"{change.name}()" if change.kind == "function" else change.name
            yield f"  {change.status:<8} {name} +{change.count_lines('+')} -{change.count_lines('-')}"
            if with_lines:
                yield from (*change.lines, "")
    if not with_lines:
        yield from ("", "To see the changed lines, add --lines.")


def _describe_layer(change: PartChange) -> str:
    if change.layer == EFFECTS_LAYER:
        return "makes the changes to a host"
    return "can change a host" if change.can_change_host else "only reads"


def _summarize(changes: Sequence[PartChange]) -> str:
    added, removed = (sum(change.count_lines(sign) for change in changes) for sign in ("+", "-"))
    return f"{pluralize(len(changes), 'item')}, +{added} -{removed} lines"
