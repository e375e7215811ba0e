"""The text that a command prints for several specifications. The command decides how its output is read."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.commands.images import format_download_commands
from bundlegen.record.formatting import format_ca_round
from bundlegen.record.receipts import DONE_STATES
from bundlegen.system.console import Console
from bundlegen.system.invocation import Command
from bundlegen.system.text import format_table, pluralize, truncate_list

if TYPE_CHECKING:
    from bundlegen.commands import build, plan, reconcile, report
    from bundlegen.commands.build_request import NothingDueOutput

_Cells: TypeAlias = tuple[str, ...]
_CHANGE_COLUMNS: Final = ("CLUSTER", "CHANGE", "RESULT")


class SpecRun(NamedTuple):
    """The run of a command for one specification.

    Attributes:
        has_errors: Whether ``output`` lists errors. Otherwise, it is the ``JsonOutput`` of the command's module.
        messages: The messages for standard error, as pairs of text and label.
    """

    spec: str
    exit_code: int
    has_errors: bool
    output: Any
    messages: Sequence[tuple[str, str]]


def print_runs(runs: Sequence[SpecRun], arguments: Arguments, console: Console) -> None:
    """Print the results of all specifications."""
    _PRINTERS[COMMAND_DEFINITIONS[arguments.command].module or arguments.command](runs, console)


def _format_runs(runs: Sequence[SpecRun], columns: _Cells, format_cells: Callable[[Any], _Cells]) -> str:
    """Format a table with one row for each specification."""
    empty_cells = ("-",) * (len(columns) - 1)
    rows = [
        (run.spec, *empty_cells, f"failed, exit code {run.exit_code}: see above")
        if run.has_errors
        else (run.spec, *format_cells(run.output))
        for run in runs
    ]
    return format_table(("SPECIFICATION", *columns), rows)


def _print_builds(runs: Sequence[SpecRun], console: Console) -> None:
    console.print_summary(_format_runs(runs, _CHANGE_COLUMNS, _format_build_cells))
    outputs: list[build.JsonOutput] = [run.output for run in runs if not run.has_errors]
    records: list[Any] = [output["change"] for output in outputs if "nothingDue" not in output]
    if origins := {record["keyOrigin"] for record in records}:
        contents = "no secrets" if origins == {"host"} else "private keys"
        console.info(f"the bundles contain {contents}; CHANGE.md in each directory explains how to run them")


def _print_plans(runs: Sequence[SpecRun], console: Console) -> None:
    console.print_report(_format_runs(runs, _CHANGE_COLUMNS, _format_plan_cells))


def _print_reconciliations(runs: Sequence[SpecRun], console: Console) -> None:
    console.print_report(_format_runs(runs, _CHANGE_COLUMNS, _format_reconcile_cells))
    if spec := next((run.spec for run in runs if not run.has_errors and run.output["openChanges"]), ""):
        console.info(f"for the next steps, run it again with only one specification, such as {spec}")


def _print_report_scripts(runs: Sequence[SpecRun], console: Console) -> None:
    console.print_summary(_format_runs(runs, ("SCRIPT", "SHA-256"), _format_report_cells))
    console.info(f"for the steps, name one specification: {Command('report', runs[0].spec)}")


def _print_image_downloads(runs: Sequence[SpecRun], console: Console) -> None:
    downloads = (download for run in runs if not run.has_errors for download in run.output["images"])
    console.print_result(format_download_commands(downloads))


_PRINTERS: Final[dict[str, Callable[[Sequence[SpecRun], Console], None]]] = {
    "build": _print_builds,
    "plan": _print_plans,
    "reconcile": _print_reconciliations,
    "report": _print_report_scripts,
    "images": _print_image_downloads,
}
"""The function for each module that implements commands."""


def _format_nothing_due_cells(output: NothingDueOutput) -> _Cells:
    return ("-", "-", f"nothing to {output['operation']}: {output['nothingDue']}")


def _format_build_cells(output: build.JsonOutput) -> _Cells:
    if "nothingDue" in output:  # This documented field tells the two declared types apart, as it does for users.
        return _format_nothing_due_cells(output)
    record: Any = output["change"]
    state = "built" if output["written"] else "up to date"
    return (record["cluster"], record["change"], f"{state}{format_ca_round(output['caRound'])}: {output['folder']}")


def _format_plan_cells(output: plan.JsonOutput) -> _Cells:
    if "nothingDue" in output:
        return _format_nothing_due_cells(output)
    return (output["cluster"], output["change"], _summarize_plan(output))


def _summarize_plan(output: plan.PlanOutput) -> str:
    """Summarize a plan in a few words: the first edited field, or else the number of bundles."""
    if not output["new"]:
        return "no changes"
    if not output["differences"]:
        return f"bundles for {pluralize(len(output['hosts']), 'host')}"
    edits: list[Any] = output["differences"]
    first, *others = edits
    more = f", and {len(others)} more" if others else ""
    return f"{first['field']}: {first['old'] or '(none)'} -> {first['new'] or '(none)'}{more}"


def _format_report_cells(output: report.ReportOutput) -> _Cells:
    return (output["script"], output["sha256"])


def _format_reconcile_cells(output: reconcile.JsonOutput) -> _Cells:
    return (output["cluster"], output["change"], _summarize_receipts(output))


def _summarize_receipts(output: Any) -> str:
    """Summarize the JSON output of ``reconcile`` in a few words."""
    hosts_by_change = {**output["earlierChanges"], output["change"]: output["hosts"]}
    open_hosts = {
        change: [host["host"] for host in hosts_by_change[change] if host["state"] not in DONE_STATES]
        for change in output["openChanges"]
    }
    done_count = sum(host["state"] in DONE_STATES for host in output["hosts"])
    counts = (
        f"{'complete' if output['complete'] else 'NOT complete'}: {done_count} of {len(output['hosts'])} hosts",
        *(f"{change} is open on {', '.join(truncate_list(hosts))}" for change, hosts in open_hosts.items() if hosts),
        output["refused"] and f"{pluralize(len(output['refused']), 'receipt')} rejected",
        output["missingSteps"] and f"{pluralize(len(output['missingSteps']), 'step')} missing",
        output["unconfirmedSteps"] and f"{pluralize(len(output['unconfirmedSteps']), 'step')} to confirm by hand",
        output["closingPages"] and f"attach {', '.join(output['closingPages'])}",
    )
    return "; ".join(filter(None, counts))
