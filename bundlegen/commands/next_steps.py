"""The procedure of a change, as the terminal shows it after a build.

Every indented line is one complete command that can be pasted into bash or zsh. Explanations go on unindented lines,
because interactive zsh does not recognize ``#`` comments.
"""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.addresses import format_url_host
from bundlegen.change.build import BuildResult
from bundlegen.plan.request import DIGEST_PREFIX
from bundlegen.record import bundle_commands
from bundlegen.record.procedure import PLACE_NAMES, Action, Step
from bundlegen.system.invocation import quote_path

_WIDTH: Final = 100


def format_next_steps(result: BuildResult, snapshot: str | None) -> list[str]:
    """Return the lines of the numbered steps that carry out a change.

    Args:
        result: The change that was built.
        snapshot: The value of ``--snapshot``, if it was given.
    """
    procedure = result.record.procedure
    lines = []
    for number, step in enumerate(procedure.steps, start=1):
        lines += ["", f"{number}. {step.description}"]
        lines += textwrap.wrap(step.note, _WIDTH, break_long_words=False, break_on_hyphens=False)
        lines += _format_copies(step, result, snapshot)
        lines += _format_commands(step, result)
        lines += (
            f"  scp {_format_remote_path(action, name)} ." for action in step.actions for name in action.fetch_files
        )
    contents = "the expected output, a rehearsal" if procedure.rehearsal else "the expected output"
    record_file = quote_path(result.directory / layout.RECORD_MARKDOWN)
    return [*lines, "", f"The change record also has {contents} and the rollback plan:", f"  less {record_file}"]


def _format_copies(step: Step, result: BuildResult, snapshot: str | None) -> Iterator[str]:
    """Yield the commands that copy the files of a step to root's home directory on each host."""
    checksum = result.record.snapshot
    has_no_file = bool(checksum) and (snapshot is None or snapshot.startswith(DIGEST_PREFIX))
    if has_no_file and any(action.copy_snapshot for action in step.actions):
        yield f"SHA-256 of the snapshot: {checksum}"
    for action in step.actions:
        # The payload file is not written if the workstation has lost the downloads. The build warns about that.
        if files := [result.directory / name for name in action.copy_files if (result.directory / name).exists()]:
            yield f"  scp {' '.join(map(quote_path, files))} {_format_remote_path(action)}"
        if action.copy_snapshot and not has_no_file:
            source = Path(snapshot or action.copy_snapshot)
            yield f"  scp {quote_path(source)} {_format_remote_path(action, action.copy_snapshot)}"


def _format_remote_path(action: Action, name: str = "") -> str:
    # zsh would read the brackets around an unquoted IPv6 address as a glob.
    return shlex.quote(f"root@{format_url_host(action.address)}:{name}")


def _format_commands(step: Step, result: BuildResult) -> Iterator[str]:
    """Yield the commands of a step. Hosts that run the same command share one heading."""
    if not step.parallel and len(step.hosts) > 1:
        yield "Go one host at a time, and continue only after exit status 0."
    default_command = _format_signers_command(result) if step.kind == "trust-signers" else None
    for command, actions in groupby(step.actions, key=lambda action: action.command or default_command):
        machines = PLACE_NAMES.get(step.place) or ", ".join(action.host for action in actions)
        if command is None:
            if machines and not any(action.copy_files or action.copy_snapshot for action in step.actions):
                yield f"Where: {machines}"
        elif step.place == "workstation":
            yield f"  (cd {quote_path(result.directory)} && {command})"
        else:
            yield from (f"On {machines}, as root:", f"  {command}")


def _format_signers_command(result: BuildResult) -> str | None:
    """Return the command that writes the trusted keys. It comes from the specification, never from the change."""
    previous_cluster = result.plan.previous_cluster
    trust = (previous_cluster and previous_cluster.trust) or result.plan.cluster.trust
    return None if trust is None else bundle_commands.format_signers_command(trust)
