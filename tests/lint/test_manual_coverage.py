"""The rule that a test runs every command of the manual and of examples/, in CI unless something prevents that."""

from __future__ import annotations

import ast
import re
import shlex
import subprocess
from collections import Counter
from collections.abc import Iterator

import pytest

from bundlegen.commands.parser import parse_command_line
from tests.lint.tree import ROOT, project_files
from tests.support.manual_coverage import (
    EXAMPLES,
    SECTIONS,
    Coverage,
    is_for_host,
    is_for_workstation,
    list_command_blocks,
)

REMEDY = "run the commands in a test, and name it in tests/support/manual_coverage.py"


def test_every_block_has_a_test() -> None:
    # tests/packaging/test_checkout.py finds the commands for a checkout itself.
    counts = Counter(
        section
        for section, block in list_command_blocks()
        if block.kind != "sh checkout"
        and not is_for_workstation(section[0], block)
        and (section in SECTIONS or not is_for_host(block))
    )
    assert dict(counts) == {section: coverage.blocks for section, coverage in SECTIONS.items()}, REMEDY


def test_every_example_has_a_test() -> None:
    names = {file.relative_to("examples").as_posix() for file in project_files() if file.parts[0] == "examples"}
    assert names == EXAMPLES.keys(), REMEDY


def list_long_marks(test: str) -> Iterator[bool]:
    """Yield whether each test that a row selects is marked long."""
    file, _, prefix = test.partition("::")
    nodes = ast.parse((ROOT / "tests" / file).read_text(encoding="utf-8")).body
    module_marks = [node for node in nodes if ast.unparse(node).startswith("pytestmark")]
    for node in nodes:
        if isinstance(node, ast.FunctionDef) and node.name.startswith(prefix or "test_"):
            marks = [*module_marks, *(mark for mark in node.decorator_list if "parametrize" not in ast.unparse(mark))]
            yield any(re.search(r"mark\.long|\bLONG\b", ast.unparse(mark)) for mark in marks)


@pytest.mark.parametrize("coverage", sorted({*SECTIONS.values(), *EXAMPLES.values()}), ids=lambda row: row.test)
def test_named_test_runs_in_ci_unless_its_row_has_an_obstacle(coverage: Coverage) -> None:
    assert bool(coverage.obstacle) in list_long_marks(coverage.test)


def test_every_block_is_valid_for_bash_and_bundlegen() -> None:
    """This is all that CI sees of a block whose test is marked long."""
    texts = [block.text for _, block in list_command_blocks()]
    result = subprocess.run(["bash", "-n"], input="".join(texts), capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    commands = re.findall(r"^bundlegen (?!help|--)([^|&;<>\n]*)", "".join(texts).replace("\\\n", ""), re.MULTILINE)
    assert len(commands) > 50
    assert [command for command in commands if not parse_command_line(shlex.split(command, comments=True))] == []
