"""The result of a diagnosis."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Literal, NamedTuple, TypeAlias

from bundlegen.steps import OperatorStep, Target

HOST_DIR: Final = "/root"
"""Where a program puts the files of a step, and runs its command."""

Outcome: TypeAlias = Literal["healthy", "recoverable", "needs-input", "no-data"]
Strategy: TypeAlias = Literal["none", "repair", "replace", "restore"]


class Finding(NamedTuple):
    """Something that is wrong. ``host`` is empty if it concerns the cluster or the workstation.

    The text leaves out a finding that ``is_consequence`` of another one.
    """

    host: str
    kind: str
    message: str
    is_consequence: bool = False


class Answer(NamedTuple):
    """The answer to a question about the cluster, and a clause that explains it."""

    value: Literal["yes", "no", "unknown"]
    detail: str = ""


class MachineRow(NamedTuple):
    """A machine, its installed change, and a description of each copy of the data that matters."""

    target: Target
    state: str
    change: str = ""
    data: tuple[str, ...] = ()


class Overview(NamedTuple):
    """The answers with which a diagnosis starts. Only the text numbers ``downtime_step``, as it adds other steps."""

    serving: Answer = Answer("unknown")
    downtime: Answer = Answer("unknown")
    data_at_risk: Answer = Answer("unknown")
    unfinished_change: Answer = Answer("unknown")
    machines: tuple[MachineRow, ...] = ()
    downtime_step: OperatorStep | None = None


@dataclass(frozen=True)
class NoLoss:
    """The claim that the steps keep every acknowledged write. ``basis`` is its evidence and its assumptions."""

    basis: tuple[str, ...]


@dataclass(frozen=True)
class KnownLoss:
    """The claim that the steps give up the writes that ``description`` names."""

    description: str
    basis: tuple[str, ...] = ()


@dataclass(frozen=True)
class UnknownLoss:
    """The admission that the evidence does not show what is lost. ``description`` says what would settle it."""

    description: str
    basis: tuple[str, ...] = ()


Loss: TypeAlias = NoLoss | KnownLoss | UnknownLoss


class GivenUpData(NamedTuple):
    """Data that the cluster no longer uses after the steps. ``description`` says what it is and where it is kept."""

    target: Target
    description: str


class SetAsideFile(NamedTuple):
    """A file that the diagnosis does not rely on. ``reason`` is a clause that starts with "it"."""

    name: str
    reason: str


class NoPlanError(Exception):
    """No step is known to be both safe and useful. The message is complete sentences that say why."""


@dataclass(frozen=True, kw_only=True)
class Recovery:
    """The findings about a cluster, and the steps that make it healthy.

    Attributes:
        outcome: With ``needs-input``, the steps only lead to the next diagnosis or save data, and give nothing up.
        strategy: The most destructive kind of step.
        loss: What is missing afterward. The outcomes ``recoverable`` and ``no-data`` require it.
        as_of: When the oldest report in use was written, or None if that is unknown.
        missing_reports: The hosts whose reports are needed.
        notes: Observations that need no step.
        has_warnings: Whether the cluster is healthy, but a note is about a problem, such as an edited file.
    """

    outcome: Outcome
    overview: Overview = field(default_factory=Overview)
    strategy: Strategy = "none"
    findings: tuple[Finding, ...] = ()
    steps: tuple[OperatorStep, ...] = ()
    loss: Loss | None = None
    given_up: tuple[GivenUpData, ...] = ()
    as_of: datetime | None = None
    unused_files: tuple[SetAsideFile, ...] = ()
    missing_reports: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    has_warnings: bool = False

    def __post_init__(self) -> None:
        if self.outcome in ("recoverable", "no-data") and self.loss is None:
            raise ValueError(f"the outcome {self.outcome} needs a claim about the loss")
