"""Execution of one command for several specifications in parallel."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Generic, Literal, TypeVar

from typing_extensions import TypedDict

from bundlegen.change.signing_key import KEY_PATH
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.dispatch import run_and_report, run_command
from bundlegen.commands.multi_spec_report import SpecRun, print_runs
from bundlegen.errors import EXIT_CHANGES, EXIT_OK, Problem, ToolError, UsageError
from bundlegen.spec.spec_file import read_cluster_name
from bundlegen.store.passphrases import use_passphrases
from bundlegen.system import workers
from bundlegen.system.console import Console, UrgentWarning, print_stderr
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.signals import raise_if_interrupted

_Output = TypeVar("_Output")


class SpecResult(TypedDict, Generic[_Output]):
    """The result for one specification. ``answer`` is the command's JSON output for that specification alone."""

    specification: str
    exitCode: int
    answer: _Output


class MultiSpecOutput(TypedDict, Generic[_Output]):
    """The results for all specifications, in command-line order."""

    format: Literal[1]
    sites: list[SpecResult[_Output]]


class _RecordingConsole(Console):
    """Console that collects the JSON output, errors and warnings of one specification instead of printing them."""

    def __init__(self, *, quiet: bool) -> None:
        super().__init__(quiet=quiet, json=True)
        self.output: Any = None
        self.has_errors = False
        self.messages: list[tuple[str, str]] = []

    def describe_run(self, spec: Path, exit_code: int) -> SpecRun:
        """Return all that was collected."""
        return SpecRun(str(spec), exit_code, self.has_errors, self.output, self.messages)

    def print_errors(self, code: int, problems: Sequence[Problem]) -> None:
        """Store the errors, which take the place of the command's result."""
        super().print_errors(code, problems)
        self.has_errors = True

    def print_json(self, value: Any) -> None:
        """Store the JSON output."""
        self.output = value

    def print_stderr(self, text: str, label: str = "") -> None:
        """Store a message."""
        self.messages.append((text, label))

    def info(self, text: str) -> None:
        """Discard an informational message, because the table of results replaces it."""

    def show_activity(self) -> AbstractContextManager[None]:
        """Show nothing, because the parent process shows the progress."""
        return nullcontext()

    def show_progress(self, _label: str, _done: int, _total: int, /) -> None:
        """Only notice a signal, because the parent process shows one bar for all specifications."""
        raise_if_interrupted()


def run(arguments: Arguments, console: Console) -> int:
    """Run the command for every specification, even if some fail.

    Returns:
        The exit code of the first specification that failed. If none did, 8 if ``plan --exit-code`` found changes for
        any of them, else 0.

    Raises:
        UsageError: The arguments apply to a single specification, or two specifications name the same cluster. Nothing
            has been written in either case.
    """
    _reject_single_spec_arguments(arguments)
    _require_distinct_clusters(arguments.specs)
    if arguments.command == "reconcile":
        from bundlegen.host_files.receipt_files import ReceiptSearch  # No other command needs it.

        arguments = arguments._replace(receipt_search=ReceiptSearch(arguments.receipts))
    job_count = arguments.jobs or workers.available_cpu_count()
    # Prompts from several processes would interleave, so signing runs in one, and CA passphrases come from a file.
    may_sign = arguments.sign_key or any(os.path.lexists(spec.parent / KEY_PATH) for spec in arguments.specs)
    process_count = 1 if may_sign else min(job_count, len(arguments.specs))
    run_for_spec = partial(_run_for_spec, arguments._replace(json=True, jobs=max(1, job_count // process_count)))
    passphrases = use_passphrases(
        arguments.ca_passphrase_file,
        is_optional=arguments.command in ("plan", "images"),
        may_prompt=False,
        encrypts_new_key=arguments.encrypt_ca_key,
    )
    with passphrases:
        outcomes = workers.run_in_processes(
            run_for_spec, arguments.specs, process_count, partial(console.show_progress, "specifications")
        )
    # A worker's result arrives as JSON.
    runs = [
        SpecRun(*outcome) if outcome else _report_killed_worker(spec)
        for spec, outcome in zip(arguments.specs, outcomes, strict=True)
    ]
    for item in runs:
        for text, label in item.messages:
            print_stderr(text if text.startswith(item.spec) else f"{item.spec}: {text}", label)
    if arguments.json:
        console.print_json({"format": 1, "sites": [*map(_convert_run_to_json, runs)]})
    else:
        print_runs(runs, arguments, console)
    failed = [item.spec for item in runs if item.exit_code != EXIT_OK]
    if arguments.command == "rotate-ca" and 0 < len(failed) < len(runs):
        message = f"the same command would build round 2 of the other clusters; repeat it only for {', '.join(failed)}"
        console.warn(UrgentWarning(message))
    exit_codes = [item.exit_code for item in runs]
    return next((code for code in exit_codes if code not in (EXIT_OK, EXIT_CHANGES)), max(exit_codes))


def _reject_single_spec_arguments(arguments: Arguments) -> None:
    """Raise UsageError if the command line names hosts or has ``--files``, which need a single specification."""
    words = [arguments.operation] if arguments.operation else []
    if arguments.hosts:
        command = Command(arguments.command, SPEC, *words, *arguments.hosts)
        raise UsageError("host names can be used only with a single specification", hint=f"for example: {command}")
    if arguments.metrics is not None:
        raise UsageError("--metrics can be used only with a single specification", hint="use status --metrics instead")
    if arguments.files:
        command = Command(arguments.command, SPEC, *words, "--files")
        raise UsageError("--files can be used only with a single specification", hint=f"for example: {command}")


def _require_distinct_clusters(specs: Sequence[Path]) -> None:
    """Raise UsageError if two specifications have the same cluster name, and would therefore share a store."""
    spec_by_cluster: dict[str, Path] = {}
    for spec in specs:
        name = read_cluster_name(spec)
        if name in spec_by_cluster:
            raise UsageError(
                f"{spec_by_cluster[name]} and {spec} both describe the cluster {name}",
                hint="list each specification once, and give each cluster a unique name",
            )
        if name is not None:
            spec_by_cluster[name] = spec


def _run_for_spec(arguments: Arguments, spec: Path) -> SpecRun:
    """Run the command for one specification, and return its result and its messages without printing them."""
    console = _RecordingConsole(quiet=arguments.quiet)
    spec_arguments = arguments._replace(specs=(spec,))
    exit_code = run_and_report(lambda: run_command(spec_arguments, console), console, verbose=arguments.verbose)
    return console.describe_run(spec, exit_code)


def _report_killed_worker(spec: Path) -> SpecRun:
    """Return the result and the error message for a specification that a killed worker has left unfinished."""
    console = _RecordingConsole(quiet=False)
    error = ToolError(
        "a worker process was killed before this specification was done", hint="run the same command again"
    )
    console.print_errors(error.exit_code, error.problems)
    return console.describe_run(spec, error.exit_code)


def _convert_run_to_json(item: SpecRun) -> SpecResult[Any]:
    return {"specification": item.spec, "exitCode": item.exit_code, "answer": item.output}
