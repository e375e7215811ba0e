"""Mutation testing of the installer's guards.

    python -m tests.mutation.installer [FILE...] [-- PYTEST_ARGUMENT...]

Each mutant has one planted bug: a refusal is removed, or a number is off by one. A first run of the sandbox tests finds
the tests that reach each place, and only those run against its mutant. All of this happens in a copy of the checkout.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.lint.syntax import Node, flatten_word, parse_tree, walk
from tests.lint.tree import ROOT, project_files
from tests.mutation.probes import PROBE_DIR_VARIABLE, RESULT_FILE, SANDBOX_PROBE_DIR

# The files that decide about data, quorum and keys.
GUARDS = (
    *(
        f"templates/install/checks/{name}.sh"
        for name in (
            "adopt", "data", "history", "host_keys", "joining", "leaving", "quorum", "renew", "replace", "restore",
            "rotate-ca", "signature", "upgrade",
        )
    ),
    "templates/install/steps/payload.sh",
    "templates/control-plane/switch_checks.sh",
    "templates/control-plane/switch_rollback.sh",
)  # fmt: skip
REFUSALS = ("die", "die_damaged_bundle", "fail", "fail_check")
OFF_BY_ONE = {b">=": b">", b">": b">=", b"<=": b"<", b"<": b"<=", b"+ 1": b"+ 0", b"- 1": b"- 0"}
PYTEST = (sys.executable, "-m", "pytest", "--quiet", "-m", "not long")
TESTS_FAILED = 1


@dataclass(frozen=True, order=True)
class Mutant:
    """A replacement for the command between two byte offsets of a file."""

    path: str
    start: int
    end: int
    replacement: bytes

    def apply(self, source: bytes) -> bytes:
        return source[: self.start] + self.replacement + source[self.end :]

    def describe(self, source: bytes) -> str:
        line = source.count(b"\n", 0, self.start) + 1
        original = source[self.start : self.end].partition(b"\n")[0]
        return f"{self.path}:{line}: {original.decode()[:100]} -> {self.replacement.decode()}"


def list_mutants(path: str, source: bytes) -> Iterator[Mutant]:
    for function, node in walk(parse_tree(source.decode())):
        if function and node.get("Type") in ("ArithmCmd", "CallExpr"):
            for replacement in _list_replacements(node, source[node["Pos"] : node["End"]]):
                yield Mutant(path, node["Pos"], node["End"], replacement)


def _list_replacements(node: Node, command: bytes) -> Iterator[bytes]:
    words = [flatten_word(word) for word in node.get("Args", ())]
    if words == ["return", "1"] or (words and words[0] in REFUSALS):
        yield b":"
    elif re.fullmatch(rb"(\w+=\$)?\(\(.*\)\)", command):
        for match in re.finditer(rb"(?<= )(?:[<>]=?(?= )|[-+] 1\b)", command):
            yield command[: match.start()] + OFF_BY_ONE[match[0]] + command[match.end() :]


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


def main(arguments: list[str]) -> None:
    separator = arguments.index("--") if "--" in arguments else len(arguments)
    sources = {path: (ROOT / path).read_bytes() for path in arguments[:separator] or GUARDS}
    mutants = sorted(mutant for path, source in sources.items() for mutant in list_mutants(path, source))
    caught = 0
    with tempfile.TemporaryDirectory(prefix="bundlegen-mutants-") as name:
        copy = Path(name)
        for file in project_files():
            (copy / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / file, copy / file)
        selection = arguments[separator + 1 :] or ["tests/shell"]
        for mutant, tests in find_reaching_tests(copy, sources, mutants, selection).items():
            verdict = judge_mutant(copy, mutant, sources[mutant.path], tests)
            caught += verdict == "caught"
            print(f"{verdict:12} {mutant.describe(sources[mutant.path])}", flush=True)
    print(f"The tests caught {caught} of {len(mutants)} planted bugs.")


if __name__ == "__main__":
    main(sys.argv[1:])
