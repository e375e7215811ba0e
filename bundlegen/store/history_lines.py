"""The conversion between the entries of a history and its lines of JSON."""

from __future__ import annotations

from functools import cache
from typing import Annotated, Any, get_args

from pydantic import Field, TypeAdapter
from pydantic_core import from_json

from bundlegen import layout
from bundlegen.store.compact_members import MAX_PLAIN_MEMBERS, TABLE_KEY, compact_members, expand_members
from bundlegen.store.entries import Feature, HistoryEntry, HistoryLine, HistoryNote, StoredMember
from bundlegen.store.formats import HISTORY_FORMAT, is_newer_version


class CompactMember(StoredMember):
    """A member whose ``initialCluster`` is an index into the change's ``initialClusters`` table."""

    initial_cluster: int  # type: ignore[assignment]


class CompactHistoryEntry(HistoryEntry):
    """A large cluster's change as it is written to the history.

    A row of ``initialClusters`` holds the number of leading characters to take from the previous row's value, and the
    text to append to them.
    """

    members: tuple[CompactMember, ...] = Field(min_length=1)
    initial_clusters: tuple[tuple[int, str], ...]


def parse_history_line(line: bytes) -> HistoryLine | HistoryNote | None:
    """Parse a line in any known format. Return None if it is invalid or a change's name and number disagree."""
    try:
        data = from_json(line)
        if not isinstance(data, dict) or data.pop("format", 1) not in range(1, HISTORY_FORMAT + 1):
            return None
        entry = _get_line_adapter().validate_python(expand_members(data) if TABLE_KEY in data else data)
    except ValueError:
        return None
    if isinstance(entry, HistoryEntry) and entry.name != layout.change_name(entry.number, entry.operation):
        return None
    return entry


def is_newer_line(line: bytes) -> bool:
    """Return whether a newer bundlegen wrote a line that this version cannot use.

    The evidence is its format number, its version, or a kind of entry or a feature that this version does not know.
    """
    try:
        data = from_json(line)
    except ValueError:
        return False
    if not isinstance(data, dict):
        return False
    number, kind, name = data.get("format"), data.get("entry"), data.get("name")
    if (isinstance(number, int) and number > HISTORY_FORMAT) or is_newer_version(data.get("bundlegen")):
        return True
    if kind == "feature":
        return isinstance(name, str) and name not in get_args(Feature)
    known_kinds = [model.model_fields["entry"].default for model in get_args(HistoryLine | HistoryNote)]
    return isinstance(kind, str) and kind not in known_kinds


def serialize_history_line(entry: HistoryLine | HistoryNote) -> dict[str, Any]:
    """Convert an entry to the JSON object that is written to the history."""
    data = entry.model_dump(mode="json", by_alias=True)
    is_large = isinstance(entry, HistoryEntry) and len(entry.members) > MAX_PLAIN_MEMBERS
    return compact_members(data) if is_large else data


@cache
def _get_line_adapter() -> TypeAdapter[HistoryLine | HistoryNote]:
    return TypeAdapter(Annotated[HistoryLine | HistoryNote, Field(discriminator="entry")])
