"""The table of allowed effects as shell code."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from bundlegen.bundle.effect_groups import EFFECT_GROUPS
from bundlegen.bundle.effect_table import EffectRow

TABLE_PART: Final = "allowed-effects"
GATE_FUNCTION: Final = "require_effect"


def render_allowed_effects(rows: Mapping[str, EffectRow]) -> str:
    """Return an installer's rows, and the groups that they name, as bash arrays with one line for each."""
    used = {group for row in rows.values() for group in row.groups.split()}
    actions = "".join(f'  ["{name}"]="{action}"\n' for name, action in EFFECT_GROUPS.items() if name in used)
    allowed = "".join(
        f"  # {row.subject}\n  ['{name}']='{' '.join(row.groups.split())}'\n" for name, row in rows.items()
    )
    return (
        "# The effects that each task and verb may use. Every function that changes a host or a cluster\n"
        f"# starts with a call of {GATE_FUNCTION}, which names its group.\n\n"
        f"declare -rA EFFECT_GROUPS=(\n{actions})\n\n"
        f"declare -rA ALLOWED_EFFECTS=(\n{allowed})\n"
    )
