"""The ``unlock-codes`` command."""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.dispatch import run_and_report
from bundlegen.errors import EXIT_OK, StoreError, UsageError
from bundlegen.layout import BUNDLE_SUFFIX, CHECKSUMS_FILE, MODE_SECRET
from bundlegen.store import history_file, unlock_codes
from bundlegen.store.history import History
from bundlegen.system.console import Console, UrgentWarning
from bundlegen.system.files import write_new_file
from bundlegen.system.invocation import Command
from bundlegen.system.prose import mark_command
from bundlegen.system.text import format_table

_DRIVE_SEARCH_DEPTH: Final = 3
"""The depth of a change in a copy of the whole output directory."""


def run(arguments: Arguments, console: Console) -> int:
    """Print the clusters' unlock codes on the terminal, or write them to the new private file given with ``--file``.

    Raises:
        UsageError: Standard output is not a terminal and ``--file`` is missing. The codes could end up in a log.
            Or that file would travel with bundles.
    """
    clusters = tuple(dict.fromkeys(arguments.clusters))
    selection = () if arguments.change is None else ("--change", arguments.change)
    if arguments.file is None and not sys.stdout.isatty():
        command = mark_command(f"{Command('unlock-codes', *clusters, *selection)!s} --file ~/unlock-codes.txt")
        raise UsageError(
            "cannot print unlock codes: standard output is not a terminal",
            hint=f"to write them to a private file, run: {command}",
        )
    if arguments.file is not None:
        _require_place_without_bundles(arguments.file, arguments.pki)
    rows: list[tuple[str, ...]] = []

    def add_codes(cluster: str) -> int:
        store, change = arguments.pki / cluster, arguments.change
        codes = _load_current_codes(store, console) if change is None else _load_change_codes(store, change, console)
        rows.extend((cluster, *row) for row in codes)
        return EXIT_OK

    # The codes stay in this process, and never pass through the JSON output as the results of other commands do.
    exit_codes = [run_and_report(partial(add_codes, name), console, verbose=arguments.verbose) for name in clusters]
    if rows:
        first = 0 if len(clusters) > 1 else 1
        table = format_table(("CLUSTER", "HOST", "UNLOCK CODE")[first:], [row[first:] for row in rows])
        if arguments.file is None:
            console.print_result(table)
        else:
            write_new_file(arguments.file, f"{table}\n", MODE_SECRET)
            _report_file(arguments.file, console)
    return next(filter(None, exit_codes), EXIT_OK)


def _require_place_without_bundles(file: Path, store: Path) -> None:
    """Raise UsageError if ``file`` would be in a change, next to a copy of one, or on a drive that has one."""
    parents = file.resolve().parents
    # The directories around the store and the home directory are the workstation's, whatever else they contain.
    homes = (store.resolve(), Path(os.path.expanduser("~")).resolve())  # noqa: PTH111 - Path.home can raise
    outside = [parent for parent in parents if not any(home.is_relative_to(parent) for home in homes)]
    candidates = [*parents, *(path for parent in outside for path in _list_subdirectories(parent, 1))]
    if outside:
        candidates += _list_subdirectories(next(filter(os.path.ismount, outside), outside[0]), _DRIVE_SEARCH_DEPTH)
    if directory := next(filter(_has_bundles, candidates), None):
        raise UsageError(
            f"--file {file}: that place travels with the bundles in {directory}, so it must not have their codes",
            hint="name a file in your home directory",
        )


def _list_subdirectories(directory: Path, depth: int) -> Iterator[Path]:
    with suppress(OSError):
        for path in sorted(directory.iterdir()):
            if os.path.isdir(path):  # noqa: PTH112 - Path.is_dir can raise
                yield path
                yield from _list_subdirectories(path, depth - 1) if depth > 1 else ()


def _has_bundles(directory: Path) -> bool:
    return os.path.lexists(directory / CHECKSUMS_FILE) and any(directory.glob(f"*{BUNDLE_SUFFIX}*"))


def _report_file(file: Path, console: Console) -> None:
    """Print the mode that the file has. FAT and many shares ignore the one that was asked for."""
    mode = stat.S_IMODE(file.stat().st_mode)
    console.info(f"wrote {file} (mode {mode:04o}); deliver each code to its host separately from the bundle")
    if mode & (stat.S_IRWXG | stat.S_IRWXO):
        console.warn(UrgentWarning(f"other users may be able to read {file}, because its file system ignores modes"))


def _load_current_codes(store: Path, console: Console) -> list[tuple[str, str]]:
    """Return each host with its current code."""
    files = unlock_codes.list_code_files(store)
    try:
        history = history_file.load_history(store)
    except StoreError as error:
        if not files:
            raise
        # A damaged history must not keep the codes from an operator. A host tries every code that it is given.
        console.warn(f"{error.message}, so all codes of each host are listed, the oldest first")
        return [code for file in files for code in unlock_codes.read_unlock_codes(store, dict([file])).items()]
    # Some codes belong to no active change, as after a withdrawal.
    numbers = dict(files) | unlock_codes.get_current_code_numbers(history)
    codes = sorted(unlock_codes.read_unlock_codes(store, numbers).items())
    _report_lost_codes(store, history, [*unlock_codes.find_lost_codes(store, history)], console, is_fatal=not codes)
    if not codes:
        raise StoreError(f"{store} has no unlock codes", hint="only a change that seals a key or a snapshot has any")
    return codes


def _load_change_codes(store: Path, name: str, console: Console) -> list[tuple[str, str]]:
    """Return each host that has a code in the change ``name``, with that code."""
    history = history_file.load_history(store)
    numbers = unlock_codes.get_change_code_numbers(history, name)
    if numbers is None:
        names = ", ".join(change.name for change in history.changes)
        raise UsageError(f"{store} has no change {name}", hint=names and f"its changes are: {names}")
    if not numbers:
        raise StoreError(f"{name} has no unlock codes, because it seals nothing")
    codes = unlock_codes.read_unlock_codes(store, numbers)
    _report_lost_codes(store, history, sorted(numbers.keys() - codes.keys()), console, is_fatal=not codes)
    return sorted(codes.items())


def _report_lost_codes(
    store: Path, history: History, hosts: Sequence[str], console: Console, *, is_fatal: bool
) -> None:
    """Warn that the store has lost the codes of ``hosts``, if there are any, or raise StoreError."""
    if not hosts:
        return
    error = unlock_codes.make_missing_codes_error(store, history, hosts)
    if is_fatal:
        raise error
    console.warn(UrgentWarning(f"{error.message}; {error.hint}"))
