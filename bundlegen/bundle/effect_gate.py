"""The table of allowed effects as shell code, and the line in each effect that enforces it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from bundlegen.bundle.effect_groups import EFFECT_GROUPS
from bundlegen.bundle.effect_table import EffectRow

TABLE_PART: Final = "allowed-effects"
GATE_FUNCTION: Final = "require_effect"

_FUNCTION_START: Final = re.compile(r"^(\w+)\(\) \{$", re.MULTILINE)


def insert_gates(parts: Mapping[str, str]) -> dict[str, str]:
    """Return the parts of an installer, in which each function of a group starts by asking for that group."""
    groups_by_function: dict[str, list[str]] = {}
    for name, group in EFFECT_GROUPS.items():
        for function in group.functions.split():
            groups_by_function.setdefault(function, []).append(name)

    def add_gate(start: re.Match[str]) -> str:
        groups = groups_by_function.get(start[1])
        return f"{start[0]}\n  {GATE_FUNCTION} {' '.join(groups)}" if groups else start[0]

    return {
        name: _FUNCTION_START.sub(add_gate, text) if name.startswith("effects/") else text
        for name, text in parts.items()
    }


def render_allowed_effects(rows: Mapping[str, EffectRow]) -> str:
    """Return an installer's rows, and the groups that they name, as bash arrays with one line for each."""
    used = {group for row in rows.values() for group in row.groups.split()}
    actions = "".join(f'  ["{name}"]="{group.action}"\n' for name, group in EFFECT_GROUPS.items() if name in used)
    allowed = "".join(
        f"  # {row.subject}\n  ['{name}']='{' '.join(row.groups.split())}'\n" for name, row in rows.items()
    )
    return (
        "# The effects that each task and verb may use. Every function that changes a host or a cluster\n"
        f"# starts with a call of {GATE_FUNCTION}, which names its group.\n\n"
        f"declare -rA EFFECT_GROUPS=(\n{actions})\n\n"
        f"declare -rA ALLOWED_EFFECTS=(\n{allowed})\n"
    )
