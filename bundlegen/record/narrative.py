"""What a change board is told that depends on the operation: short texts, which the document arranges. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from bundlegen.record.blocks import Block
from bundlegen.record.schema import RecordHost


class Narrative(NamedTuple):
    """The texts of one change.

    ``summary``: what it does, and how. ``risk``: low, medium or high, and why. ``order``: in which order the bundles
    are run. ``on_host``: what happens on a host, in a few words. ``way_back``: who takes the change back after success,
    and how; ``way_back_ends``: until when; ``cannot_undo``: what stays nevertheless.

    ``preparation``: what is done before the checks. ``preflight``: whether that can pass before the first bundle runs;
    ``late_checks``: a sentence on hosts where it passes only later. ``first``: commands before the bundles run.
    ``option``: what the operator confirms with each bundle. ``says``: by host, what its run says at the end, where
    that is not that all members are healthy. ``afterwards``: what is done when the last bundle has run.
    ``minutes``: how long a host takes at most, as a rule. ``undone_by_bundle``, ``undone_by_copy``: whether the bundle,
    and the copy that it leaves on its host, take the change back.
    """

    summary: str
    risk: str
    downtime: str
    restarts: str
    quorum_kept: str
    if_it_fails: str
    order: str
    on_host: Callable[[RecordHost], str]
    way_back: str
    cannot_undo: tuple[str, ...]
    preparation: tuple[Block, ...] = ()
    preflight: bool = True
    late_checks: str = ""
    first: tuple[Block, ...] = ()
    option: str = ""
    says: Mapping[str, str] = MappingProxyType({})
    afterwards: tuple[Block, ...] = ()
    minutes: int = 2
    undone_by_bundle: bool = True
    undone_by_copy: bool = True
    way_back_ends: str = ""
