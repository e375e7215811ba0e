"""The compact encoding of a large cluster's members in the history.

Each member's ``initialCluster`` lists all members, so the plain encoding grows with the square of their number. The
compact encoding stores every distinct value once, in the table ``initialClusters``, and a member refers to a row by its
index. Members that join one after another have values that extend each other, so a row is a pair: the number of leading
characters that it shares with the previous row, and the remaining text.
"""

from __future__ import annotations

from typing import Any, Final

TABLE_KEY: Final = "initialClusters"
MAX_PLAIN_MEMBERS: Final = 9
"""Clusters up to this size keep the plain encoding, which is easier to read."""
_MEMBER_KEY: Final = "initialCluster"


def compact_members(entry: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON object of a change with its members in the compact encoding."""
    values = sorted({member[_MEMBER_KEY] for member in entry["members"]})
    rows = []
    previous = ""
    for value in values:
        shared_length = len(previous) if value.startswith(previous) else 0
        rows.append([shared_length, value[shared_length:]])
        previous = value
    indexes = {value: index for index, value in enumerate(values)}
    members = [{**member, _MEMBER_KEY: indexes[member[_MEMBER_KEY]]} for member in entry["members"]]
    return {**entry, "members": members, TABLE_KEY: rows}


def expand_members(entry: dict[str, Any]) -> dict[str, Any]:
    """Reverse :func:`compact_members`.

    Raises:
        ValueError: The table is malformed, or a member refers to a row that does not exist.
    """
    rows, members = entry.get(TABLE_KEY), entry.get("members")
    if not (rows and isinstance(rows, list) and isinstance(members, list)):
        raise ValueError(f"the member list or the {TABLE_KEY} table is missing")
    values = []
    previous = ""
    for row in rows:
        match row:
            case [int(shared_length), str(remainder)] if 0 <= shared_length <= len(previous):
                previous = previous[:shared_length] + remainder
                values.append(previous)
            case _:
                raise ValueError(f"a row of the {TABLE_KEY} table is malformed")
    expanded = []
    for member in members:
        index = member.get(_MEMBER_KEY) if isinstance(member, dict) else None
        if not isinstance(index, int) or not 0 <= index < len(values):
            raise ValueError(f"a member refers to a missing row of the {TABLE_KEY} table")
        expanded.append({**member, _MEMBER_KEY: values[index]})
    return {**entry, "members": expanded}
