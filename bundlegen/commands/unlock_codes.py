"""The ``unlock-codes`` command."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, StoreError, UsageError
from bundlegen.layout import MODE_SECRET
from bundlegen.store import history_file, unlock_codes
from bundlegen.store.history import History
from bundlegen.system.console import Console, UrgentWarning
from bundlegen.system.files import write_new_file
from bundlegen.system.invocation import Command
from bundlegen.system.text import format_table


def run(arguments: Arguments, console: Console) -> int:
    """Print a cluster's unlock codes on the terminal, or write them to the new private file given with ``--file``.

    Raises:
        UsageError: Standard output is not a terminal and ``--file`` is missing. The codes could end up in a log.
    """
    cluster = arguments.clusters[0]
    if arguments.file is None and not sys.stdout.isatty():
        command = Command("unlock-codes", cluster, "--file", "unlock-codes.txt")
        raise UsageError(
            "cannot print unlock codes: standard output is not a terminal",
            hint=f"to write them to a private file, run: {command}",
        )
    codes = _load_codes(arguments.pki / cluster, console)
    table = format_table(("HOST", "UNLOCK CODE"), list(codes.items()))
    if arguments.file is None:
        console.print_result(table)
        return EXIT_OK
    write_new_file(arguments.file, f"{table}\n", MODE_SECRET)
    console.info(f"wrote {arguments.file} (mode 0600); deliver each code to its host separately from the bundle")
    return EXIT_OK


def _load_codes(store: Path, console: Console) -> dict[str, str]:
    """Return the codes that the store has. Warn if it lacks some, and raise StoreError if it has none."""
    history = History()
    with suppress(StoreError):  # A damaged history must not keep the codes from an operator.
        history = history_file.load_history(store)
    if hosts := unlock_codes.list_hosts_without_code(store, history):
        error = unlock_codes.make_missing_codes_error(store, history, hosts)
        if not any((store / unlock_codes.UNLOCK_DIR).glob("[!.]*")):
            raise error
        console.warn(UrgentWarning(f"{error.message}; {error.hint}"))
    return unlock_codes.load_unlock_codes(store)
