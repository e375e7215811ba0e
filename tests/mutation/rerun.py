"""Judgment of mutants by any tests, with one run of pytest for each mutant.

A first run finds the tests that reach each place, and only those run against its mutant. All of this happens in a copy
of the checkout.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.lint.tree import ROOT, project_files
from tests.mutation.mutants import Mutant
from tests.mutation.probes import PROBE_DIR_VARIABLE, RESULT_FILE, SANDBOX_PROBE_DIR

PYTEST = (sys.executable, "-m", "pytest", "--quiet", "-m", "not long")
TESTS_FAILED = 1


def insert_probes(source: bytes, mutants: Sequence[tuple[int, Mutant]]) -> bytes:
    """Make the command of each mutant also create a file that is named after the mutant's number."""
    insertions, directory = [], f"${{{PROBE_DIR_VARIABLE}:-{SANDBOX_PROBE_DIR}}}"
    for number, mutant in mutants:
        probe = f"{{ [[ ! -d {directory} ]] || : > {directory}/{number}; "
        insertions += [(mutant.start, probe.encode()), (mutant.end, b"; }")]
    for offset, text in sorted(insertions, reverse=True):
        source = source[:offset] + text + source[offset:]
    return source


def find_reaching_tests(
    copy: Path, sources: dict[str, bytes], mutants: Sequence[Mutant], selection: Sequence[str]
) -> dict[Mutant, list[str]]:
    """Return the passing tests that reach each mutant's command, fastest first."""
    for path, source in sources.items():
        (copy / path).write_bytes(insert_probes(source, [item for item in enumerate(mutants) if item[1].path == path]))
    options = ("-p", "tests.mutation.probes", "-n", str(len(os.sched_getaffinity(0))), "--dist=worksteal", "--tb=line")
    subprocess.run([*PYTEST, *options, *selection], cwd=copy, check=False)
    for path, source in sources.items():
        (copy / path).write_bytes(source)
    probes_by_test = json.loads((copy / RESULT_FILE).read_text())
    if not any(probes_by_test.values()):
        sys.exit("no passing test reaches these guards; the sandbox tests need root")
    return {
        mutant: [test for test, probes in probes_by_test.items() if number in probes]
        for number, mutant in enumerate(mutants)
    }


def judge_mutant(copy: Path, mutant: Mutant, source: bytes, tests: Sequence[str]) -> str:
    """Return ``caught``, ``survived`` or ``not reached``."""
    if not tests:
        return "not reached"
    (copy / mutant.path).write_bytes(mutant.apply(source))
    result = subprocess.run([*PYTEST, "--exitfirst", *tests], cwd=copy, capture_output=True, text=True, check=False)
    (copy / mutant.path).write_bytes(source)
    if result.returncode > TESTS_FAILED:
        sys.exit(f"pytest could not run the tests:\n{result.stdout}{result.stderr}")
    return "survived" if result.returncode == 0 else "caught"


def judge_mutants(sources: dict[str, bytes], mutants: Sequence[Mutant], selection: Sequence[str]) -> Iterator[str]:
    """Yield the verdict for each mutant."""
    with tempfile.TemporaryDirectory(prefix="bundlegen-mutants-") as name:
        copy = Path(name)
        for file in project_files():
            (copy / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / file, copy / file)
        reaching_tests = find_reaching_tests(copy, sources, mutants, selection)
        for mutant in mutants:
            yield judge_mutant(copy, mutant, sources[mutant.path], reaching_tests[mutant])
