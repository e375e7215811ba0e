"""The downtime of giving a control plane a new address, for the approval summary."""

from __future__ import annotations

import re
from collections.abc import Iterable

from bundlegen.record.formatting import join_with_and
from bundlegen.record.schema import ChangeRecord


def is_address_edited(name: str, edited_fields: Iterable[str]) -> bool:
    """Return whether the edited fields of a change include the address of the control plane ``name``."""
    pattern = re.compile(rf"controlPlane\.hosts\[\d+\]\.address \({re.escape(name)}\)")
    return any(map(pattern.fullmatch, edited_fields))


def list_moved_control_planes(change: ChangeRecord) -> list[str]:
    """Return the control planes that get a new address."""
    fields = [edit.field for edit in change.differences]
    return [host.name for host in change.control_plane_hosts if is_address_edited(host.name, fields)]


def describe_address_change(change: ChangeRecord) -> str:
    """Return the downtime of giving control planes new addresses, or an empty string if they all keep theirs."""
    if not (names := list_moved_control_planes(change)):
        return ""
    hosts, period = join_with_and(names), "from the change of address until the steps by hand are done"
    if len(change.control_planes) == 1:
        return f"THE KUBERNETES API IS UNAVAILABLE {period}."
    return f"The API server on {hosts} is unavailable {period}, and so is the API if the endpoint leads only there."
