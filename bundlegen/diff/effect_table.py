"""The table of allowed effects as an installer contains it, and the differences between two such tables. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from bundlegen.bundle.effect_gate import GATE_FUNCTION
from bundlegen.diff.shell_script import ScriptPart

_ENTRY: Final = re.compile(r"""  \[["']?([\w-]+)["']?\]=["'](.*)["']""")
_GATE: Final = re.compile(rf"  {GATE_FUNCTION} ([\w -]+)")


class ScriptTable(NamedTuple):
    """An installer's table. It is empty before release 0.10.

    Attributes:
        actions: What the functions of each group do.
        rows: The groups that each row allows.
        functions: The groups of each function that starts by asking for one.
    """

    actions: Mapping[str, str]
    rows: Mapping[str, tuple[str, ...]]
    functions: Mapping[str, tuple[str, ...]]


class GroupChange(NamedTuple):
    """The groups that a row or a function has gained and lost."""

    name: str
    added: tuple[str, ...]
    removed: tuple[str, ...]


def read_script_table(parts: Iterable[ScriptPart]) -> ScriptTable:
    """Return the table that the parts of an installer define."""
    arrays: dict[str, dict[str, str]] = {"EFFECT_GROUPS": {}, "ALLOWED_EFFECTS": {}}
    functions = {}
    for part in parts:
        if part.kind == "variable" and part.name in arrays:
            arrays[part.name] |= {entry[1]: entry[2] for entry in map(_ENTRY.fullmatch, part.code) if entry}
        elif part.kind == "function" and len(part.code) > 1 and (gate := _GATE.fullmatch(part.code[1])):
            functions[part.name] = tuple(gate[1].split())
    rows = {name: tuple(groups.split()) for name, groups in arrays["ALLOWED_EFFECTS"].items()}
    return ScriptTable(arrays["EFFECT_GROUPS"], rows, functions)


def compare_groups(old: Mapping[str, tuple[str, ...]], new: Mapping[str, tuple[str, ...]]) -> list[GroupChange]:
    """Return the rows or the functions whose groups differ."""
    changes = []
    for name in {**new, **old}:
        before, after = old.get(name, ()), new.get(name, ())
        added = tuple(group for group in after if group not in before)
        removed = tuple(group for group in before if group not in after)
        if added or removed:
            changes.append(GroupChange(name, added, removed))
    return changes
