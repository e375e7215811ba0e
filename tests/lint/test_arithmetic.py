"""Lint against arithmetic injection in the installers.

Bash evaluates an arithmetic operand recursively, so a value such as ``a[$(reboot)]`` runs a command. A variable may be
an operand only if everything that is assigned to it is a number. Convert any other text with ``parse_number``, into a
variable of its own.
"""

from __future__ import annotations

import re

import pytest

from bundlegen.bundle import install_script
from tests.lint.arithmetic import Script
from tests.support.prerequisites import require_command

PARTS = install_script.load_script_parts()
CONTROL_PLANE_PARTS = install_script.load_control_plane_parts()
NUMERIC_SETTINGS = re.findall(r'^  \[(\w+)\]="(?:\(0\|)?\[1-9\]\[0-9\]\{[0-9,]+\}\)?"$', PARTS["keys"], re.MULTILINE)
PARSERS = "core/numbers.sh"
"""The file that turns text into numbers. It is the only one that may evaluate text, after matching it to a pattern."""


@pytest.fixture(autouse=True)
def require_shfmt() -> None:
    require_command("shfmt")


def test_every_operand_in_the_members_installer_is_a_number() -> None:
    texts = [text for name, text in PARTS.items() if name != PARSERS]
    assert Script(texts, NUMERIC_SETTINGS).find_unsafe_operands() == set()


def test_every_operand_in_the_control_planes_installer_is_a_number() -> None:
    texts = [text for name, text in CONTROL_PLANE_PARTS.items() if name != PARSERS]
    assert Script(texts, NUMERIC_SETTINGS).find_unsafe_operands() == set()


def is_accepted(*lines: str) -> bool:
    body = "".join(f"  {line}\n" for line in lines)
    return not Script([f"declare -A TABLE=()\nexample() {{\n{body}}}\n"]).find_unsafe_operands()


@pytest.mark.parametrize(
    "line",
    [
        "echo $((size / 1024))",
        "((size > 5)) || return 1",
        "[[ ${size} -gt 5 ]]",
        "echo $((10#${size} + 1))",
        "echo $((0x${size}))",
        "echo $((${size:-0} + 1))",
        "for ((; size; )); do :; done",
        "echo ${list[size]}",
        "echo ${text:size}",
        "echo ${text:0:${size}}",
        "list[size]=5",
        "copy=${size}; ((copy))",
        "TABLE[key]=${size}; ((TABLE[key]))",
    ],
)
def test_operand_is_rejected_unless_it_was_parsed(line: str) -> None:
    assert not is_accepted("size=$(cat response)", line)
    assert is_accepted('parse_number size "$(cat response)"', line)


@pytest.mark.parametrize(
    "assignment", ["local size=$1", "read -r size", "get_text size", "for size in $1; do :; done", "size+=x"]
)
def test_one_unsafe_assignment_rejects_the_variable(assignment: str) -> None:
    assert not is_accepted("size=0", assignment, "((size > 5))")


@pytest.mark.parametrize("line", ["echo $(($1 + 1))", "((unset_name))", "(($(cat file)))", "((CONF[HOST]))"])
def test_parameter_unknown_name_and_command_output_are_rejected(line: str) -> None:
    assert not is_accepted(line)


@pytest.mark.parametrize(
    "pattern",
    [r"(?:local|declare|typeset) -\w*i", r"(?m)^\s*let ", r"(?:\[\[?|&&|\|\||!|\(|\btest)\s+-v ", r"\bunset [^\n']*\["],
)
def test_installers_avoid_other_constructs_that_evaluate_their_input(pattern: str) -> None:
    code = re.sub(r"(?m)^\s*#.*", "", "\n".join([*PARTS.values(), *CONTROL_PLANE_PARTS.values()]))
    assert re.findall(pattern, code) == []
