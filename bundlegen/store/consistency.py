"""Detection of history entries that are well-formed but that no build can have written, such as after a manual edit."""

from __future__ import annotations

import re
from typing import Any, Final

from bundlegen.spec.signers import SIGNER_PATTERN
from bundlegen.store.entries import HistoryEntry, Request

_ADDRESS: Final = re.compile(r"[0-9A-Fa-f.:]+")
_MAX_YEAR: Final = 9700
"""The latest year to which any validity period can be added without exceeding the range of dates."""


def find_inconsistency(change: HistoryEntry) -> str:
    """Return a description of what is wrong with ``change``, or an empty string.

    The recorded specification is fully validated only where it is used, because that is slow for a long history.
    """
    if problem := _check_host_lists(change) or _check_options(change.request):
        return problem
    addresses = {member.address for member in change.members} | {member.address for member in change.members_before}
    if not all(map(_ADDRESS.fullmatch, addresses)):
        return "a member's address is invalid"
    if not all(map(_is_safe_value, {change.token, *(member.initial_cluster for member in change.members)})):
        return "token or initialCluster contains an invalid character"
    if change.time.year > _MAX_YEAR:
        return "time is out of range"
    return ""


def _check_host_lists(change: HistoryEntry) -> str:
    """Check that the specification, the members and the bundles refer to the same hosts."""
    control_planes = _list_host_names(change.spec.get("controlPlane", {}))
    spec_members = _list_host_names(change.spec)
    if control_planes is None or spec_members is None:
        return "a list of hosts in spec is malformed"
    members = [member.name for member in change.members]
    if spec_members and sorted(spec_members) != sorted(members):
        return "members and spec.hosts list different hosts"
    known_hosts = {*members, *control_planes, *(member.name for member in change.members_before)}
    pki = change.spec.get("pki")
    has_host_keys = isinstance(pki, dict) and pki.get("keys") == "host"
    if change.public_keys.keys() != ({*members, *control_planes} if has_host_keys else set()):
        return "publicKeys and spec list different hosts"
    if unknown_hosts := change.hosts.keys() - known_hosts:
        return f"it has a bundle for {min(unknown_hosts)}, which is not a host of the cluster"
    return ""


def _list_host_names(section: Any) -> list[str] | None:
    """Return the names in the ``hosts`` list of a section of the specification, or None if it is malformed."""
    hosts = section.get("hosts", []) if isinstance(section, dict) else None
    if not isinstance(hosts, list):
        return None
    names = [host["name"] for host in hosts if isinstance(host, dict) and isinstance(host.get("name"), str)]
    return names if len(names) == len(hosts) else None


def _check_options(request: Request) -> str:
    """Check the recorded options that a rebuild uses without validating them again."""
    if request.split is not None and request.split < 1:
        return "options.split is not a positive number"
    if request.signer and not re.fullmatch(SIGNER_PATTERN, request.signer):
        return "options.signer is invalid"
    return ""


def _is_safe_value(text: str) -> bool:
    """Return whether bundle.conf can hold ``text``."""
    return text.isprintable() and "'" not in text and "\\" not in text
