"""The steps that commands give to an operator, and how they are printed for a person and for a program.

Every command states its steps as :class:`OperatorStep`. Two files store steps in formats of their own, from which these
are made: ``change.json`` (``record.procedure.Step``) and the history (``store.entries.StoredStep``).

A command that is printed can be pasted into bash or zsh as it is. Explanations have lines of their own, because
interactive zsh does not recognize ``#`` comments.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.system.invocation import Command
from bundlegen.system.prose import Remark

Place: TypeAlias = Literal["workstation", "host", "control-planes", "nodes"]
Proof: TypeAlias = Literal["typed", "store", "signature", "checksum", "either"]
"""How a person shows that a file is authentic: by a ``typed`` checksum, or by the signature of the ``store``.

With ``trust``, the others mean: with bundlegen-apply, without it, or as the host allows.
"""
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
        host_files: The files of the step that it reads from root's home directory. It finds the others next to itself.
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


@dataclass(frozen=True)
class OperatorStep:
    """One thing for the operator to do.

    A person reads ``lines`` and ``where``. A program uses the attributes from ``command`` on, and
    ``commands.recovery_visits`` derives a person's lines from those, so the lines do not count in a comparison.

    Attributes:
        description: The sentences that follow the step's number.
        lines: Complete commands, and the explanations between them, each of which is a ``Remark``.
        where: The machines, if the whole step happens there and its description does not name them.
        expected: The expected result, if it is printed.
        reason: For a step of an earlier change, why no receipt confirms it.
        command: The shell command, or None if only a person can do it, such as providing a machine.
        place: Where to run it. ``control-planes`` and ``nodes`` are machines that the specification does not list.
        target: The machine, if the place is ``host``. Commands run there as root, in root's home directory.
        exit_codes: The exit statuses of the command after which the operator continues.
        copy: The files to copy from the workstation to the host first.
        fetch: The files to copy from the host to the workstation afterward.
        files: All files that the command needs, including those that an earlier step has left on the host.
        run: The file that the command runs, if any.
        bundlegen_command: The words of ``command``, if it runs bundlegen.
        skip_test: The test that succeeds if ``command`` is not needed, if it may not be.
    """

    description: str
    lines: Sequence[str] = field(default=(), compare=False)
    where: str = field(default="", compare=False)
    _: KW_ONLY
    expected: str = ""
    reason: str = ""
    command: str | None = None
    place: Place = "workstation"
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


def format_step(number: int, step: OperatorStep) -> Iterator[str]:
    """Yield the lines of a step. Its commands are indented further than anything else."""
    if not step.where:
        yield f"{number}. {step.description}"
        yield from (str(line) if isinstance(line, Remark) else f"  {line}" for line in step.lines)
        return
    yield format_item(step.description, f"{number}. ")
    yield format_item(f"On {step.where}{':' if step.lines else '.'}", "  ")
    yield from (format_item(line, "  ") if isinstance(line, Remark) else f"    {line}" for line in step.lines)
    if step.expected:
        yield format_item(f"Expected: {step.expected}", "  ")


def format_steps(steps: Iterable[OperatorStep]) -> Iterator[str]:
    """Yield the lines of numbered steps, with an empty line before each."""
    for number, step in enumerate(steps, start=1):
        yield from ("", *format_step(number, step))


def format_item(text: str, prefix: str) -> Remark:
    """Return prose that a terminal wraps below its own beginning, instead of taking it for a command."""
    return Remark(prefix + text.replace("\n", "\n  "))


def describe_open_step(step: OperatorStep) -> str:
    """Return one line that names a step, and the command that does it."""
    line = f"on {step.where}: {step.description.removesuffix('.')} ({step.reason})."
    return f"{line} Run there: {step.command}" if step.command else line


class FetchOutput(TypedDict):
    """A file to copy from ``source`` on the host to ``destination`` on the workstation."""

    source: str
    destination: str


class StepOutput(TypedDict):
    """One step: copy the files in ``copy`` to /root on the host, run ``command`` there, and fetch ``fetch``.

    ``command`` is null if only a person can do the step. Continue only after one of ``exitCodes``. ``host`` and
    ``address`` are set if ``place`` is ``host``, but ``host`` is null for a machine that is no host of the cluster.
    """

    place: Place
    host: str | None
    address: str | None
    description: str
    copy: list[str]
    command: str | None
    expected: str
    exitCodes: list[int]
    fetch: list[FetchOutput]


class OpenStepOutput(TypedDict):
    """A required step without a receipt that confirms it.

    ``where`` has the names of the hosts, or words for machines that the specification does not list. ``command`` does
    the step and leaves a receipt, and is null if no command does.
    """

    where: str
    description: str
    reason: str
    command: str | None


def convert_step_to_json(step: OperatorStep) -> StepOutput:
    """Return a step as ``diagnose --json`` prints it."""
    return {
        "place": step.place,
        "host": step.target.name or None if step.target else None,
        "address": step.target.address if step.target else None,
        "description": step.description,
        "copy": [str(path) for path in step.copy],
        "command": step.full_command,
        "expected": step.expected,
        "exitCodes": list(step.exit_codes),
        "fetch": [{"source": item.source, "destination": str(item.destination)} for item in step.fetch],
    }


def convert_open_step_to_json(step: OperatorStep) -> OpenStepOutput:
    """Return a step as ``status --json`` and ``reconcile --json`` print it."""
    return {"where": step.where, "description": step.description, "reason": step.reason, "command": step.command}
