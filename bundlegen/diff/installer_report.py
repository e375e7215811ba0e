"""The output of ``bundlegen diff`` for two installers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NotRequired

from typing_extensions import TypedDict

from bundlegen import __version__, layout
from bundlegen.bundle.effect_gate import TABLE_PART
from bundlegen.diff.effect_table import GroupChange, ScriptTable, compare_groups, read_script_table
from bundlegen.diff.installer import (
    EFFECTS_LAYER,
    InstallerPair,
    PartChange,
    PartStatus,
    compare_installers,
    split_installer,
)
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


class GroupChangeOutput(TypedDict):
    """The groups of effects that a task, a verb or a function has gained and lost."""

    name: str
    added: list[str]
    removed: list[str]


class InstallerDiffOutput(TypedDict):
    """The differences between two installers. A version is null if the script is that of no known release.

    ``notCompared`` has the scripts that only one side contains. ``allowedEffects`` has the changed rows of the table of
    allowed effects, and ``effectGroups`` the functions whose groups have changed. Both are null unless both installers
    have that table.
    """

    role: str | None
    oldVersion: str | None
    newVersion: str | None
    allowedEffects: list[GroupChangeOutput] | None
    effectGroups: list[GroupChangeOutput] | None
    changes: list[PartChangeOutput]
    notCompared: list[str]


def installer_diff_to_json(pair: InstallerPair, *, with_lines: bool) -> InstallerDiffOutput:
    """Return one item of ``installers`` in the output of ``bundlegen diff --json``."""
    old, new = _read_tables(pair)
    is_comparable = bool(old.rows and new.rows)
    return {
        "role": pair.role or None,
        "oldVersion": pair.old_version or None,
        "newVersion": pair.new_version or None,
        "allowedEffects": _groups_to_json(compare_groups(old.rows, new.rows)) if is_comparable else None,
        "effectGroups": _groups_to_json(compare_groups(old.functions, new.functions)) if is_comparable else None,
        "changes": [_change_to_json(change, with_lines=with_lines) for change in compare_installers(pair)],
        "notCompared": [*pair.scripts_only_in_old, *pair.scripts_only_in_new],
    }


def _read_tables(pair: InstallerPair) -> tuple[ScriptTable, ScriptTable]:
    shared = pair.old_scripts.keys() & pair.new_scripts.keys()
    old, new = (
        read_script_table(split_installer({name: scripts[name] for name in shared}))
        for scripts in (pair.old_scripts, pair.new_scripts)
    )
    return old, new


def _groups_to_json(changes: Sequence[GroupChange]) -> list[GroupChangeOutput]:
    return [{"name": name, "added": list(added), "removed": list(removed)} for name, added, removed in changes]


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
    title = f"Installer{f' of the {pair.role}' if pair.role else ''}"
    if not pair.old_scripts or not pair.new_scripts:
        side, release = ("old", old) if pair.old_scripts else ("new", new)
        yield f"{title}: not compared, because only the {side} side has one ({release})."
        return
    yield f"{title}, from {old} to {new}:"
    yield from _list_table_changes(*_read_tables(pair))
    changes = compare_installers(pair)
    yield from _list_uncompared(pair, changes)
    yield from _list_changes(changes, with_lines=with_lines)
    if with_lines:
        # The old release may not have had these scripts at all, so an approver has to be able to read them.
        for name in pair.scripts_only_in_new:
            yield from ("", f"{name} (only in the new bundle):")
            yield from (f" {line}" for line in pair.new_scripts[name].decode("utf-8", "backslashreplace").splitlines())
    elif changes or pair.scripts_only_in_new:
        yield from ("", "To see the changed lines, add --lines.")


def _list_table_changes(old: ScriptTable, new: ScriptTable) -> Iterator[str]:
    if not old.rows or not new.rows:
        if old.rows or new.rows:
            side = "OLD" if old.rows else "new"
            yield f"  Allowed effects: only the {side} installer limits what each task and verb may do."
        return
    rows, functions = compare_groups(old.rows, new.rows), compare_groups(old.functions, new.functions)
    yield f"  Allowed effects:{'' if rows or functions else ' unchanged'}"
    for row in rows:
        yield from (f"    {row.name} can now {new.actions.get(group, '?')} ({group})" for group in row.added)
        yield from (f"    {row.name} can no longer {old.actions.get(group, '?')} ({group})" for group in row.removed)
    for function in functions:
        yield from (f"    {function.name}() joins the group {group}" for group in function.added)
        yield from (f"    {function.name}() leaves the group {group}" for group in function.removed)


def _list_uncompared(pair: InstallerPair, changes: Sequence[PartChange]) -> Iterator[str]:
    for side, names in (("old", pair.scripts_only_in_old), ("new", pair.scripts_only_in_new)):
        if names:
            yield f"  Not compared, because only the {side} bundle has them: {', '.join(names)}"
    if not pair.role:
        yield "  Not compared: the other scripts that run as root. To include them, compare the bundles."
    sides = (("added", pair.old_scripts, pair.old_version), ("removed", pair.new_scripts, pair.new_version))
    for status, scripts, version in sides:
        is_unseen = pair.role != "control planes" and layout.IMAGE_SCRIPT not in scripts and version != __version__
        if is_unseen and any(change.status == status for change in changes):
            direction = "from" if status == "added" else "into"
            yield f"  An item that is listed as {status} may only have moved {direction} {layout.IMAGE_SCRIPT}."


def _list_changes(changes: Sequence[PartChange], *, with_lines: bool) -> Iterator[str]:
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


def _describe_layer(change: PartChange) -> str:
    if change.layer == TABLE_PART:
        return "limits what each task and verb may do"
    if change.layer == EFFECTS_LAYER:
        return "makes the changes to a host"
    return "can change a host" if change.can_change_host else "only reads"


def _summarize(changes: Sequence[PartChange]) -> str:
    added, removed = (sum(change.count_lines(sign) for change in changes) for sign in ("+", "-"))
    return f"{pluralize(len(changes), 'item')}, +{added} -{removed} lines"
