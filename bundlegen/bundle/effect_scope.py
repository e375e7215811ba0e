"""The rows of the table of allowed effects under which a bundle can run.

The installer decides on the host (``facts/task.sh`` and ``operations/task_choice.sh``). This is the workstation's
forecast, which ``tests/shell/test_task_choice_tables.py`` compares with those decisions.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from bundlegen import layout

_TASK_OF_CHANGED_MEMBER: Final = {"add": "join", "replace": "replace", "remove": "leave"}
_TASK_OF_CA_ROUND: Final = {"1": "renew", "2": "trust", "renewal": "trust", "now": "trust_now"}
_ROWS_INSTEAD_OF_TASK: Final = {
    "configure": ("revive", "create"),
    "upgrade": ("revive", "create"),
    "trust": ("trust_now", "create"),
    "trust_now": ("create",),
    "join": ("revive", "configure", "create"),
    "replace": ("move", "configure", "create"),
    "adopt": ("revive", "create"),
    "renew": ("revive", "configure", "create"),
    "remove-lost": ("revive", "configure", "create"),
}
_RECOVERY_ROWS: Final = ("repair", "resume", "rollback")


class EffectScope(NamedTuple):
    """The rows under which a bundle can run.

    Attributes:
        planned: Those for a host that is as the change expects it, starting with the task.
        exceptional: The further ones for a host that is down, damaged or uninstalled, or has an interrupted run.
    """

    planned: tuple[str, ...]
    exceptional: tuple[str, ...]


def select_member_task(operation: str, ca_round: str, *, is_changed_member: bool, removes_members: bool) -> str:
    """Return the row of a member's part in an operation.

    Args:
        operation: The operation of the change.
        ca_round: The round of a CA rotation, or an empty string.
        is_changed_member: Whether the operation adds, replaces or removes this member.
        removes_members: Whether this host removes any member.
    """
    if operation not in _TASK_OF_CHANGED_MEMBER:
        return _TASK_OF_CA_ROUND.get(ca_round, operation)
    if is_changed_member:
        return _TASK_OF_CHANGED_MEMBER[operation]
    return "remove-lost" if removes_members else "renew"


def get_member_scope(task: str) -> EffectScope:
    """Return the scope of a member's bundle, given the result of :func:`select_member_task`."""
    companions = {"leave": ("rollback",), "restore": ("prepare", "stop")}.get(task, ())
    recovery = (row for row in _RECOVERY_ROWS if row not in companions)
    return EffectScope((task, *companions, "install", "start"), (*_ROWS_INSTEAD_OF_TASK.get(task, ()), *recovery))


def get_control_plane_scope(*, moves_in: bool) -> EffectScope:
    """Return the scope of a control plane's bundle."""
    return EffectScope((*(("switch", "stop") if moves_in else ()), "install", "start"), _RECOVERY_ROWS)


def get_bundle_scope(conf: Mapping[str, str]) -> EffectScope:
    """Return the scope of the bundle that has this ``bundle.conf``."""
    if conf["KIND"] == layout.KIND_BASE:
        return EffectScope(("bake", "firstboot", "start"), ("rollback",))
    if conf["KIND"] == layout.ROLE_CONTROL_PLANE:
        return get_control_plane_scope(moves_in=conf["MOVES_IN"] == "yes")
    operation, host, removed = conf["OPERATION"], conf["HOST"], conf["REMOVES"].split()
    is_new = f"{host}={conf['ADDRESS']}" not in conf["MEMBERS_BEFORE"].split()
    is_changed = is_new if operation == "add" else host in (conf["REPLACED"], *removed)
    return get_member_scope(
        select_member_task(operation, conf["CA_ROUND"], is_changed_member=is_changed, removes_members=bool(removed))
    )
