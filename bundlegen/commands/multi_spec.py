"""A command for many specifications: each is tried, all processors work, and one table says how it went."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, Generic, Literal, TypeVar

from typing_extensions import TypedDict

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.dispatch import run_and_report, run_command
from bundlegen.errors import EXIT_CHANGES, EXIT_OK, ToolError, UsageError
from bundlegen.spec.load import read_cluster_name
from bundlegen.system import workers
from bundlegen.system.console import Console, ProgressBars, print_stderr
from bundlegen.system.text import format_table, pluralize

_Answer = TypeVar("_Answer")


class Site(TypedDict, Generic[_Answer]):
    """What came of one specification; ``answer`` is what the command says of that one alone."""

    specification: str
    exitCode: int
    answer: _Answer


class MultiSpecAnswer(TypedDict, Generic[_Answer]):
    """What came of each specification, in the order in which they were given."""

    format: Literal[1]
    sites: list[Site[_Answer]]


class _Noted(Console):
    """Keeps what is said, until all sites are done."""

    def __init__(self, *, quiet: bool) -> None:
        super().__init__(quiet=quiet, json=True)
        self.answer: Any = None
        self.said: list[tuple[str, str]] = []

    def data(self, value: Any) -> None:
        self.answer = value

    def say(self, text: str, label: str = "") -> None:
        self.said.append((text, label))

    def remark(self, text: str) -> None:
        """The table says enough."""

    def progress_bars(self, *, threads: bool = True) -> ProgressBars:
        """One line tells of all specifications."""
        return ProgressBars(shown=False, threads=threads)


def run(arguments: Arguments, console: Console) -> int:
    """Do the command for each specification; the exit code is that of the first that failed. Raises UsageError, before
    anything is made, if two are of one cluster."""
    if arguments.hosts:
        words = " ".join(filter(None, (arguments.command, "SPEC", arguments.operation, "HOST")))
        raise UsageError("hosts are named for one specification alone", hint=f"bundlegen {words}")
    _check_apart(arguments.specs)
    allowed = arguments.jobs or workers.available_cpu_count()
    # Whoever is asked for the passphrase of a key is asked once at a time.
    processes = 1 if arguments.sign_key else min(allowed, len(arguments.specs))
    one = partial(_one, arguments._replace(json=True, jobs=max(1, allowed // processes)))
    with closing(console.progress_bars(threads=False)) as steps:
        found = workers.run_in_processes(one, arguments.specs, processes, partial(steps, "specifications"))
    sites: list[Site[Any]] = []
    for spec, done in zip(arguments.specs, found, strict=True):
        site, said = done or _killed(spec)
        sites.append(site)
        for text, label in said:
            print_stderr(text if text.startswith(str(spec)) else f"{spec}: {text}", label)
    if arguments.json:
        console.print_json({"format": 1, "sites": sites})
    elif arguments.command == "images":
        console.print_result("\n".join(_images(sites)))
    else:
        shown = format_table(("SPECIFICATION", "CLUSTER", "CHANGE", "RESULT"), [_row(site) for site in sites])
        (console.print_result if arguments.command == "plan" else console.print_summary)(shown)
        if arguments.command != "plan":
            console.info("CHANGE.md in each folder says how its bundles are run; they hold private keys")
    codes = [site["exitCode"] for site in sites]
    return next((code for code in codes if code not in (EXIT_OK, EXIT_CHANGES)), max(codes))


def _check_apart(specs: Sequence[Path]) -> None:
    known: dict[str, Path] = {}
    for spec in specs:
        name = read_cluster_name(spec)
        if name in known:
            raise UsageError(
                f"{known[name]} and {spec} are both of the cluster {name}",
                hint="name each specification once, and give each cluster a name of its own",
            )
        if name is not None:
            known[name] = spec


def _one(arguments: Arguments, spec: Path) -> tuple[Site[Any], list[tuple[str, str]]]:
    """What came of one specification, and what is to be said of it."""
    console = _Noted(quiet=arguments.quiet)
    own = arguments._replace(specs=(spec,))
    code = run_and_report(lambda: run_command(own, console), console, verbose=arguments.verbose)
    return {"specification": str(spec), "exitCode": code, "answer": console.answer}, console.said


def _killed(spec: Path) -> tuple[Site[Any], list[tuple[str, str]]]:
    console = _Noted(quiet=False)
    error = ToolError("the process that worked on it was killed", hint="run the same command again")
    console.print_errors(error.exit_code, error.problems)
    return {"specification": str(spec), "exitCode": error.exit_code, "answer": console.answer}, console.said


def _images(sites: Sequence[Site[Any]]) -> list[str]:
    """What fetches the images of all clusters, each once."""
    commands = [image["command"] for site in sites for image in site["answer"].get("images", ())]
    return ["mkdir -p images", *dict.fromkeys(shlex.join(words) for words in commands)]


def _row(site: Site[Any]) -> tuple[str, ...]:
    answer = site["answer"]
    if "errors" in answer:
        return (site["specification"], "-", "-", f"failed, exit code {site['exitCode']}: see above")
    if "nothingDue" in answer:
        return (site["specification"], "-", "-", f"nothing to {answer['operation']}: {answer['nothingDue']}")
    if "folder" in answer:
        record, result = answer["change"], "made" if answer["written"] else "there already"
        return (site["specification"], record["cluster"], record["change"], f"{result}: {answer['folder']}")
    return (site["specification"], answer["cluster"], answer["change"], _planned(answer))


def _planned(answer: Any) -> str:
    """What would change, in a few words."""
    if not answer["new"]:
        return "nothing differs"
    edits = [
        f"{each['field']}: {each['old'] or '(none)'} -> {each['new'] or '(none)'}" for each in answer["differences"]
    ]
    more = f", and {len(edits) - 1} more" if len(edits) > 1 else ""
    return f"{edits[0]}{more}" if edits else f"bundles for {pluralize(len(answer['hosts']), 'host')}"
