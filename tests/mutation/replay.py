"""Judgment of mutants by the decision tables, at the cost of one subshell for each row that reaches a mutant.

All mutants are built into one installer, where the variable MUTANT selects one of them.
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Sequence
from itertools import groupby
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.mutation.mutants import Mutant
from tests.support.shell import decision_tables


def record_tables(selection: Sequence[str]) -> list[decision_tables.Table]:
    """Return the tables that the selected tests would check."""
    tables: list[decision_tables.Table] = []
    with patch.object(decision_tables, "check_table", tables.append):
        status = pytest.main(["-qq", "--no-summary", "-W", "ignore::pytest.PytestAssertRewriteWarning", *selection])
    if status != pytest.ExitCode.OK:
        sys.exit("pytest could not collect the tables")
    return tables


def insert_switches(source: bytes, mutants: Sequence[tuple[int, Mutant]]) -> bytes:
    """Let MUTANT select a replacement by its number. If it is ``probe``, write the numbers reached to descriptor 4."""
    insertions = []
    for (start, end), group in groupby(mutants, lambda item: (item[1].start, item[1].end)):
        replacements = {number: mutant.replacement.decode() for number, mutant in group}
        cases = "".join(f"({number}) {replacement} ;; " for number, replacement in replacements.items())
        probe = f"(probe) echo {' '.join(map(str, replacements))} >&4 ;&"
        insertions += [(start, f"case ${{MUTANT-}} in {cases}{probe} (*) ".encode()), (end, b" ;; esac")]
    for offset, text in sorted(insertions, reverse=True):
        source = source[:offset] + text + source[offset:]
    return source


def build_installer(sources: dict[str, bytes], mutants: Sequence[Mutant], control_plane: bool) -> str:
    installer = decision_tables.load_installer(control_plane)
    for path, group in groupby(enumerate(mutants), lambda item: item[1].path):
        # The first two lines of a file are edited when the installer is assembled.
        original, switched = (
            text.decode().split("\n", 2)[2] for text in (sources[path], insert_switches(sources[path], list(group)))
        )
        installer = installer.replace(original, switched)
    return installer


def judge_mutants(sources: dict[str, bytes], mutants: Sequence[Mutant], selection: Sequence[str]) -> list[str]:
    """Return the verdict for each mutant."""
    installers = {control_plane: build_installer(sources, mutants, control_plane) for control_plane in (False, True)}
    verdicts = ["not reached"] * len(mutants)
    for table in record_tables(selection):
        installer = installers[table.control_plane]
        with decision_tables.start_table(table, installer) as decide, tempfile.NamedTemporaryFile() as probes:
            for scenario, expected in table.rows.items():
                if (outcome := decide(f"exec 4> {probes.name}; MUTANT=probe; {scenario}")) != expected:
                    sys.exit(f"without a mutant, {table.call} with {scenario!r} gives {outcome} instead of {expected}")
                for number in set(map(int, Path(probes.name).read_text().split())):
                    if verdicts[number] != "caught":
                        is_unnoticed = decide(f"MUTANT={number}; {scenario}") == expected
                        verdicts[number] = "survived" if is_unnoticed else "caught"
    return verdicts
