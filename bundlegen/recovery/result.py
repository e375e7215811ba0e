"""The result of a diagnosis."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Final, Literal, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.system.invocation import Command

HOST_DIR: Final = "/root"
"""Where a program puts the files of a step, and runs its command."""

Outcome: TypeAlias = Literal["healthy", "recoverable", "needs-input", "no-data"]
Strategy: TypeAlias = Literal["none", "repair", "replace", "restore"]
Place: TypeAlias = Literal["workstation", "host", "control-planes", "nodes"]
Proof: TypeAlias = Literal["none", "signature", "checksum", "either"]
"""How a person shows that a file is authentic: not at all, with bundlegen-apply, without it, or as the host allows."""
Purpose: TypeAlias = Literal["other", "report", "optional-check", "verify-script", "pack-receipts"]
"""What a step is for, if that matters to a person with a USB drive, who usually needs neither of the last two."""


class Target(NamedTuple):
    """A machine. The name is empty if the machine is not a host of the cluster."""

    name: str
    address: str


class Fetch(NamedTuple):
    """A file to copy from a host to the workstation."""

    source: str
    destination: Path


class FileRun(NamedTuple):
    """The run of a bundle or of report.run.

    Attributes:
        file: Its path on the workstation.
        command: The command that verifies and runs it.
        arguments: The verb and the options that a person has to type.
        writes_back: Whether it can leave its receipts, or the files that the step fetches, next to itself.
        leaves_receipt: Whether the store needs the host's receipts afterward.
        host_files: The files of the step that it reads from :data:`HOST_DIR`. It finds the others next to itself.
    """

    file: Path
    command: str
    arguments: str
    proof: Proof
    writes_back: bool
    leaves_receipt: bool = False
    host_files: tuple[Path, ...] = ()

    @property
    def is_script(self) -> bool:
        """Whether the file is report.run, and not a bundle."""
        return self.file.parent.name == layout.REPORT_DIR


@dataclass(frozen=True, kw_only=True)
class RecoveryStep:
    """One thing for the operator to do.

    Attributes:
        place: Where to do it. ``control-planes`` and ``nodes`` are machines that the specification does not list.
        target: The machine, if the place is ``host``. Commands run there as root, in root's home directory.
        command: The shell command, or None if only a person can do it, such as providing a machine.
        expected: The expected result.
        exit_codes: The exit statuses of the command after which the operator continues.
        copy: The files to copy from the workstation to the host first.
        fetch: The files to copy from the host to the workstation afterward.
        files: All files that the command needs, including those that an earlier step has left on the host.
        run: The file that the command runs, if any.
        bundlegen_command: The words of ``command``, if it runs bundlegen.
        skip_test: The test that succeeds if ``command`` is not needed, if it may not be.
    """

    place: Place
    description: str
    command: str | None
    expected: str
    target: Target | None = None
    exit_codes: tuple[int, ...] = (0,)
    copy: tuple[Path, ...] = ()
    fetch: tuple[Fetch, ...] = ()
    files: tuple[Path, ...] = ()
    run: FileRun | None = None
    bundlegen_command: Command | None = None
    purpose: Purpose = "other"
    skip_test: str = ""

    @property
    def full_command(self) -> str | None:
        """``command``, preceded by ``skip_test`` if there is one."""
        return f"{self.skip_test} || {{ {self.command}; }}" if self.skip_test else self.command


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
    downtime_step: RecoveryStep | None = None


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
    steps: tuple[RecoveryStep, ...] = ()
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
