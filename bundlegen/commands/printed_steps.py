"""The steps that a command prints for a person, and their one layout.

A command that is printed can be pasted into bash or zsh as it is. Explanations have lines of their own, because
interactive zsh does not recognize ``#`` comments.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from bundlegen.system.prose import Remark


@dataclass(frozen=True)
class PrintedStep:
    """One thing for the operator to do.

    Attributes:
        description: The sentences that follow the step's number.
        lines: Complete commands, and the explanations between them, each of which is a ``Remark``.
        where: The machines, if the whole step happens there and its description does not name them.
        expected: The expected result, if it is printed.
    """

    description: str
    lines: Sequence[str] = ()
    where: str = ""
    expected: str = ""


def format_step(number: int, step: PrintedStep) -> Iterator[str]:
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


def format_steps(steps: Iterable[PrintedStep]) -> Iterator[str]:
    """Yield the lines of numbered steps, with an empty line before each."""
    for number, step in enumerate(steps, start=1):
        yield from ("", *format_step(number, step))


def format_item(text: str, prefix: str) -> Remark:
    """Return prose that a terminal wraps below its own beginning, instead of taking it for a command."""
    return Remark(prefix + text.replace("\n", "\n  "))
