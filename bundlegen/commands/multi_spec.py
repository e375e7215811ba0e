"""Execution of one command for several specifications in parallel, with a table of the results."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Generic, Literal, TypeAlias, TypeVar

from typing_extensions import TypedDict

from bundlegen.change.signing_key import KEY_PATH
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.dispatch import run_and_report, run_command
from bundlegen.commands.images import format_download_commands
from bundlegen.errors import EXIT_CHANGES, EXIT_OK, ToolError, UsageError
from bundlegen.record.formatting import format_ca_round
from bundlegen.spec.spec_file import read_cluster_name
from bundlegen.store.passphrases import use_passphrases
from bundlegen.system import workers
from bundlegen.system.console import Console, UrgentWarning, print_stderr
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.signals import raise_if_interrupted
from bundlegen.system.text import format_table, pluralize

_Output = TypeVar("_Output")
_Messages: TypeAlias = list[tuple[str, str]]
"""Messages for standard error, as pairs of text and label."""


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
        self.messages: _Messages = []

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
    results: list[SpecResult[Any]] = []
    for spec, outcome in zip(arguments.specs, outcomes, strict=True):
        result, messages = outcome or _report_killed_worker(spec)
        results.append(result)
        for text, label in messages:
            print_stderr(text if text.startswith(str(spec)) else f"{spec}: {text}", label)
    _print_results(results, arguments, console)
    failed = [result["specification"] for result in results if result["exitCode"] != EXIT_OK]
    if arguments.command == "rotate-ca" and 0 < len(failed) < len(results):
        message = f"the same command would build round 2 of the other clusters; repeat it only for {', '.join(failed)}"
        console.warn(UrgentWarning(message))
    exit_codes = [result["exitCode"] for result in results]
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


def _run_for_spec(arguments: Arguments, spec: Path) -> tuple[SpecResult[Any], _Messages]:
    """Run the command for one specification, and return its result and its messages without printing them."""
    console = _RecordingConsole(quiet=arguments.quiet)
    spec_arguments = arguments._replace(specs=(spec,))
    exit_code = run_and_report(lambda: run_command(spec_arguments, console), console, verbose=arguments.verbose)
    return {"specification": str(spec), "exitCode": exit_code, "answer": console.output}, console.messages


def _report_killed_worker(spec: Path) -> tuple[SpecResult[Any], _Messages]:
    """Return the result and the error message for a specification that a killed worker has left unfinished."""
    console = _RecordingConsole(quiet=False)
    error = ToolError(
        "a worker process was killed before this specification was done", hint="run the same command again"
    )
    console.print_errors(error.exit_code, error.problems)
    return {"specification": str(spec), "exitCode": error.exit_code, "answer": console.output}, console.messages


def _print_results(results: Sequence[SpecResult[Any]], arguments: Arguments, console: Console) -> None:
    """Print the combined results as JSON, as download commands (for ``images``) or as a table."""
    if arguments.json:
        console.print_json({"format": 1, "sites": results})
        return
    if arguments.command == "images":
        downloads = (download for result in results for download in result["answer"].get("images", ()))
        console.print_result(format_download_commands(downloads))
        return
    if arguments.command == "report":
        console.print_summary(format_table(("SPECIFICATION", "SCRIPT", "SHA-256"), [*map(_format_report_row, results)]))
        console.info(f"for the steps, name one specification: {Command('report', arguments.spec)}")
        return
    table = format_table(("SPECIFICATION", "CLUSTER", "CHANGE", "RESULT"), [_format_row(result) for result in results])
    if arguments.command in ("plan", "reconcile"):
        console.print_report(table)
    else:
        console.print_summary(table)
        origins = {result["answer"]["change"]["keyOrigin"] for result in results if "folder" in result["answer"]}
        contents = "no secrets" if origins == {"host"} else "private keys"
        console.info(f"the bundles contain {contents}; CHANGE.md in each directory explains how to run them")


def _format_report_row(result: SpecResult[Any]) -> tuple[str, ...]:
    spec, output = result["specification"], result["answer"]
    if "errors" in output:
        return (spec, "-", f"failed, exit code {result['exitCode']}: see above")
    return (spec, output["script"], output["sha256"])


def _format_row(result: SpecResult[Any]) -> tuple[str, ...]:
    """Return the table cells for one specification's result."""
    spec, output = result["specification"], result["answer"]
    if "errors" in output:
        return (spec, "-", "-", f"failed, exit code {result['exitCode']}: see above")
    if "nothingDue" in output:
        return (spec, "-", "-", f"nothing to {output['operation']}: {output['nothingDue']}")
    if "closingPages" in output:
        return (spec, output["cluster"], output["change"], _summarize_receipts(output))
    if "folder" in output:
        record = output["change"]
        state = "built" if output["written"] else "up to date"
        return (
            spec,
            record["cluster"],
            record["change"],
            f"{state}{format_ca_round(output['caRound'])}: {output['folder']}",
        )
    return (spec, output["cluster"], output["change"], _summarize_plan(output))


def _summarize_plan(output: Any) -> str:
    """Summarize the JSON output of ``plan`` in a few words: the first edited field, or else the number of bundles."""
    if not output["new"]:
        return "no changes"
    if not output["differences"]:
        return f"bundles for {pluralize(len(output['hosts']), 'host')}"
    first, *others = output["differences"]
    more = f", and {len(others)} more" if others else ""
    return f"{first['field']}: {first['old'] or '(none)'} -> {first['new'] or '(none)'}{more}"


def _summarize_receipts(output: Any) -> str:
    """Summarize the JSON output of ``reconcile`` in a few words."""
    completed = sum(host["state"] == "installed" for host in output["hosts"])
    counts = (
        f"{'complete' if output['complete'] else 'NOT complete'}: {completed} of {len(output['hosts'])} hosts",
        output["refused"] and f"{pluralize(len(output['refused']), 'receipt')} rejected",
        output["missingSteps"] and f"{pluralize(len(output['missingSteps']), 'step')} missing",
        output["unconfirmedSteps"] and f"{pluralize(len(output['unconfirmedSteps']), 'step')} to confirm by hand",
        output["closingPages"] and f"attach {', '.join(output['closingPages'])}",
    )
    return "; ".join(filter(None, counts))
