"""Mutation testing of the installers.

    python -m tests.mutation.installer [FILE...] [-- PYTEST_ARGUMENT...]

By default, it mutates every file of both installers, and uses the decision tables.
"""

from __future__ import annotations

import sys
from collections import Counter

from tests.lint.tree import ROOT
from tests.mutation import replay, rerun
from tests.mutation.mutants import list_mutants

SOURCES = ("templates/install/**/*.sh", "templates/shared/**/*.sh", "templates/control-plane/**/*.sh")
TABLES = "tests/shell/test_*_tables.py"
VERDICTS = ("caught", "survived", "not reached")


def list_files(*patterns: str) -> list[str]:
    return sorted(str(file.relative_to(ROOT)) for pattern in patterns for file in ROOT.glob(pattern))


def main(arguments: list[str]) -> None:
    separator = arguments.index("--") if "--" in arguments else len(arguments)
    sources = {path: (ROOT / path).read_bytes() for path in arguments[:separator] or list_files(*SOURCES)}
    mutants = sorted(mutant for path, source in sources.items() for mutant in list_mutants(path, source))
    tables = list_files(TABLES)
    selection = arguments[separator + 1 :] or tables
    judge = replay if all(argument.partition("::")[0] in tables for argument in selection) else rerun
    counts: Counter[tuple[str, str]] = Counter()
    for mutant, verdict in zip(mutants, judge.judge_mutants(sources, mutants, selection), strict=True):
        counts.update([(mutant.kind, verdict), ("total", verdict)])
        print(f"{verdict:12} {mutant.describe(sources[mutant.path])}", flush=True)
    for kind in sorted({kind for kind, _ in counts}):
        print(f"{kind:9}", ", ".join(f"{counts[kind, verdict]:5} {verdict}" for verdict in VERDICTS))


if __name__ == "__main__":
    main(sys.argv[1:])
