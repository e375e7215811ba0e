"""The result of a diagnosis."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

Outcome: TypeAlias = Literal["healthy", "recoverable", "needs-input", "no-data"]
Strategy: TypeAlias = Literal["none", "repair", "replace", "restore"]
Place: TypeAlias = Literal["workstation", "host", "control-planes", "nodes"]


class Target(NamedTuple):
    """A machine. The name is empty if the machine is not a host of the cluster."""

    name: str
    address: str


class Fetch(NamedTuple):
    """A file to copy from a host to the workstation."""

    source: str
    destination: Path


@dataclass(frozen=True, kw_only=True)
class Step:
    """One thing for the operator to do.

    Attributes:
        place: Where to do it. ``control-planes`` and ``nodes`` are machines that the specification does not list.
        target: The machine, if the place is ``host``. Commands run there as root, in root's home directory.
        command: The shell command, or None if only a person can do it, such as providing a machine.
        expected: The expected result.
        exit_codes: The exit statuses of the command after which the operator continues.
        copy: The files to copy from the workstation to the host first.
        fetch: The files to copy from the host to the workstation afterward.
    """

    place: Place
    description: str
    command: str | None
    expected: str
    target: Target | None = None
    exit_codes: tuple[int, ...] = (0,)
    copy: tuple[Path, ...] = ()
    fetch: tuple[Fetch, ...] = ()


class Finding(NamedTuple):
    """Something that is wrong. ``host`` is empty if it concerns the cluster or the workstation."""

    host: str
    kind: str
    message: str


@dataclass(frozen=True, kw_only=True)
class Recovery:
    """The findings about a cluster, and the steps that make it healthy.

    Attributes:
        outcome: With ``needs-input``, the steps only lead to the next diagnosis.
        strategy: The most destructive kind of step.
        loss: The data that may be missing afterward, or None if no acknowledged write is lost.
        missing_reports: The hosts whose reports are needed.
        notes: Observations that need no step.
    """

    outcome: Outcome
    strategy: Strategy = "none"
    findings: tuple[Finding, ...] = ()
    steps: tuple[Step, ...] = ()
    loss: str | None = None
    missing_reports: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
