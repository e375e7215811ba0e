"""Lint against arithmetic injection in the installer.

Bash evaluates an arithmetic operand recursively, so a value such as ``a[$(reboot)]`` runs a command. An operand passes
if it is only assigned numbers, if its function has validated it with ``is_number`` or ``is_uint64``, or if
arithmetic_guards.py quotes the code that keeps it numeric.
"""

from __future__ import annotations

import re
from functools import cache

import pytest

from bundlegen.bundle import install_script
from tests.lint import arithmetic
from tests.lint.arithmetic_guards import CONF_VALIDATION, GLOBAL_GUARDS, LOCAL_GUARDS

BUILTIN_NUMBERS = {"SECONDS", "EUID", "BASH_SUBSHELL", "$#", "$?"}
SETTERS = (
    "get_containerd_version",
    "get_epoch_seconds",
    "get_kubelet_minor_version",
    "get_kubelet_restart_count",
    "get_uptime_seconds",
    "parse_number",
    "parse_openssl_time",
    "read_file_integer",
    "read_minor_version",
)
"""Functions that either store a number in the named variable or leave it unchanged, for any input."""


@cache
def load_script() -> str:
    parts = install_script.load_script_parts()
    return install_script.join_script_parts(parts, parts)


@cache
def find_unproven_operands(script: str) -> set[tuple[str, str]]:
    """Return ``(function, operand)`` for each operand that the analysis cannot prove to be a number."""
    associative = arithmetic.list_associative_arrays(script)
    numeric = arithmetic.list_numeric_operands(script, BUILTIN_NUMBERS, SETTERS)
    return {
        (function, operand)
        for function, body in arithmetic.parse_functions(script).items()
        for offset, expression in arithmetic.find_expressions(body, associative)
        for operand in arithmetic.find_operands(expression)
        if operand not in numeric
        and not arithmetic.is_validated_before(operand, body, offset)
        and (operand.startswith("$") or not arithmetic.is_only_assigned_numbers(operand, body, numeric, SETTERS))
    }


def list_global_guards() -> dict[str, dict[str, str]]:
    """Return GLOBAL_GUARDS plus the keys of bundle.conf whose pattern allows only digits."""
    pattern = r'^  \[([A-Z_]+)\]="(?:\(0\|)?\[1-9\]\[0-9\]\{[0-9,]+\}\)?"$'
    keys = re.findall(pattern, load_script(), re.MULTILINE)
    return GLOBAL_GUARDS | {f"CONF.{key}": CONF_VALIDATION for key in keys}


def test_every_arithmetic_operand_is_numeric_or_guarded() -> None:
    global_guards = list_global_guards()
    unproven = find_unproven_operands(load_script())
    assert {use for use in unproven if use[1] not in global_guards} == set(LOCAL_GUARDS)
    assert set(GLOBAL_GUARDS) <= {operand for _, operand in unproven}


def test_every_quoted_guard_is_in_the_installer() -> None:
    bodies = {name: " ".join(body.split()) for name, body in arithmetic.parse_functions(load_script()).items()}
    missing = [
        (operand, function, excerpt)
        for operand, guards in (*list_global_guards().items(), *LOCAL_GUARDS.items())
        for function, excerpt in guards.items()
        if excerpt not in bodies.get(function, "")
    ]
    assert missing == []
    assert set(SETTERS) <= bodies.keys()


def test_guarded_globals_are_set_only_by_the_listed_functions() -> None:
    guards = list_global_guards()
    writers = {operand: arithmetic.list_writers(load_script(), operand) for operand in guards}
    assert writers == {operand: set(functions) for operand, functions in guards.items()}


@pytest.mark.parametrize(
    ("line", "operand"),
    [
        ("ARCHIVE_SIZE[${name}]=$1", "ARCHIVE_SIZE"),
        ("read -r WAL_MEMBER_ID < file", "WAL_MEMBER_ID"),
        ("CONF[QUOTA_BYTES]=$1", "CONF.QUOTA_BYTES"),
        ("CONF[${key}]=$1", "CONF.QUOTA_BYTES"),
    ],
)
def test_new_writer_of_a_global_is_detected(line: str, operand: str) -> None:
    assert arithmetic.list_writers(f"example() {{\n  {line}\n}}\n", operand) == {"example"}


UNSAFE_LINES = {
    "expansion": "echo $((size / 1024))",
    "comparison": "((size > 5)) || return 1",
    "test operator": "[[ ${size} -gt 5 ]]",
    "base prefix": "echo $((10#${size} + 1))",
    "hex prefix": "echo $((0x${size}))",
    "index": "echo ${list[size]}",
    "substring offset": "echo ${text:size}",
    "substring length": "echo ${text:0:${size}}",
    "index in assignment": "list[size]=5",
    "printf": 'printf "%x" "${size}"',
    "second printf argument": 'printf \'%s %5d\' "${text}" "${size}"',
    "default value": "echo $((${size:-0} + 1))",
}


def lint_function(*lines: str) -> set[tuple[str, str]]:
    """Lint a function in which ``size`` holds untrusted input."""
    body = "".join(f"  {line}\n" for line in ("size=$(cat response)", *lines))
    return find_unproven_operands(f"declare -A TABLE=()\n\nexample() {{\n{body}}}\n")


@pytest.mark.parametrize("line", UNSAFE_LINES.values(), ids=UNSAFE_LINES)
def test_untrusted_operand_is_detected_unless_validated_first(line: str) -> None:
    validation = 'is_number "${size}" || return 1'
    assert lint_function(line) == lint_function(line, validation) == {("example", "size")}
    assert lint_function(validation, line) == set()


@pytest.mark.parametrize("line", ["echo $(($1 + 1))", "echo $((TABLE[${key}] + 1))", "((_size > 5))"])
def test_parameter_array_element_and_underscore_name_are_detected(line: str) -> None:
    assert lint_function(line)


@pytest.mark.parametrize(
    "pattern",
    [r"(?:local|declare|typeset) -\w*i", r"(?m)^\s*let ", r"(?:\[\[?|&&|\|\||!|\(|\btest)\s+-v ", r"\bunset [^\n']*\["],
)
def test_installer_avoids_other_constructs_that_evaluate_their_input(pattern: str) -> None:
    assert re.findall(pattern, "\n".join(arithmetic.parse_functions(load_script()).values())) == []
