"""``bundlegen verify``: check bundles and change folders."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.change.directory import list_changes_since
from bundlegen.commands.arguments import SPEC_SUFFIXES, Arguments
from bundlegen.errors import EXIT_OK, Problem, SpecError, StoreError, UsageError, VerificationError
from bundlegen.spec.load import load_existing_spec
from bundlegen.store import history_file
from bundlegen.system import clock, workers
from bundlegen.system.console import Console
from bundlegen.system.files import file_sha256
from bundlegen.system.text import format_timestamp, sanitize_line
from bundlegen.verify.change_files import VerifyFinding
from bundlegen.verify.run import verify_path


class _Finding(TypedDict):
    where: str
    sentence: str
    fatal: bool


class _Result(TypedDict):
    path: str
    good: bool
    findings: list[_Finding]


class Answer(TypedDict):
    """Whether everything is as it should be at the moment ``at``; what is not is a ``fatal`` finding."""

    format: Literal[1]
    good: bool
    at: str
    results: list[_Result]


def run(arguments: Arguments, console: Console) -> int:
    """Verify bundles and change folders: one line per finding. Raises UsageError and ToolError."""
    at = _moment(arguments.at)
    if arguments.pki_given and any(path.suffix not in SPEC_SUFFIXES for path in arguments.paths):
        message = "--pki: only the newest change of a specification is compared with the history"
        raise UsageError(message, hint="name the specification instead, such as cluster.yaml")
    check = partial(_check, arguments, at)
    found = workers.run_in_processes(check, arguments.paths, workers.available_cpu_count())
    # what raised an error in another process does it here once more
    results: list[_Result] = [result or check(path) for path, result in zip(arguments.paths, found, strict=True)]
    good = all(each["good"] for each in results)
    if arguments.json:
        answer: Answer = {"format": 1, "good": good, "at": format_timestamp(at), "results": results}
        console.print_json(answer)
    else:
        for result in results:
            for each in result["findings"]:
                (console.print_result if each["fatal"] else console.warn)(
                    sanitize_line(f"{each['where']}: {each['sentence']}")
                )
            if result["good"]:
                console.print_summary(f"{result['path']}: good")
    return EXIT_OK if good else VerificationError.exit_code


def _check(arguments: Arguments, at: datetime, path: Path) -> _Result:
    """What is wrong with the bundle or folder at ``path``, or with the newest change of that specification."""
    known: list[VerifyFinding] = []
    try:
        if path.suffix in SPEC_SUFFIXES:
            path = _newest_change(path, arguments.output)
            store = arguments.pki / path.parent.name
            known = [*_differences_from_history(store, path, must_be_known=arguments.pki_given)]
    except SpecError as error:
        findings = [
            VerifyFinding(each.location or str(path), str(each._replace(location=""))) for each in error.problems
        ]
    else:
        findings = [*known, *verify_path(path, at, allowed=arguments.allowed_signers, signer=arguments.signer)]
    return {
        "path": str(path),
        "good": not any(each.fatal for each in findings),
        "findings": [{"where": each.where, "sentence": each.sentence, "fatal": each.fatal} for each in findings],
    }


def _newest_change(spec: Path, output: Path) -> Path:
    """The folder of the newest change of the cluster that ``spec`` describes. Raises SpecError where there is none."""
    folder = output / load_existing_spec(spec).cluster.name
    if names := list_changes_since(folder, 1):
        return folder / names[-1]
    raise SpecError([Problem(str(spec), "", f"{folder} holds no change", "name the folder above it with --output")])


def _differences_from_history(store: Path, change: Path, *, must_be_known: bool) -> Iterator[VerifyFinding]:
    """Whether the folder is another one than was built last, by the store's history, which is no secret.

    Whoever has the CA's key can make a folder that is right in itself. ``must_be_known``: --pki names the store;
    otherwise it may be elsewhere, or another user's, who alone can read it.
    """
    path, not_compared = store / history_file.HISTORY_FILE, "is not compared with the store's history"
    try:
        history = history_file.load_history(store)
    except (OSError, StoreError) as error:
        yield VerifyFinding(layout.CHECKSUMS_FILE, f"{not_compared}: {error}", fatal=must_be_known)
        return
    newest = history.latest
    if not history.entries:
        yield VerifyFinding(layout.CHECKSUMS_FILE, f"{not_compared}: there is none in {path}", fatal=must_be_known)
    elif newest is None or newest.name != change.name:
        known = "none" if newest is None else newest.name
        yield VerifyFinding(str(change), f"is not the newest change, as {path} has it: that is {known}")
    elif newest.sums not in ("", file_sha256(change / layout.CHECKSUMS_FILE)):
        yield VerifyFinding(layout.CHECKSUMS_FILE, f"is not the one that was built, as {path} has it")


def _moment(text: str) -> datetime:
    if not text:
        return clock.now()
    try:
        moment = datetime.fromisoformat(text)
    except ValueError as error:
        raise UsageError(f"--at {text}: not a date", hint="write it as 2027-01-31 or 2027-01-31T12:00:00Z") from error
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)
