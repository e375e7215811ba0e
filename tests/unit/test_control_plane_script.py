"""The control plane's installer is complete, although it includes only some of the members' source files."""

from __future__ import annotations

import re
from collections import Counter

import pytest

from bundlegen.bundle import conf, install_script

FUNCTION = re.compile(r"^(\w+)\(\) \{$", re.MULTILINE)
COMMAND_WORD = re.compile(r"(?:^|[|&;({)])\s*(?:(?:!|if|then|elif|else|while|until|do)\s+)*([a-z]\w*)", re.MULTILINE)
GLOBAL_ASSIGNMENT = re.compile(r"(?:^|(?<= ))([A-Z][A-Z0-9_]*)=")


def strip_comments(script: str) -> str:
    return re.sub(r"(?:^|(?<=\s))# .*$", "", script, flags=re.MULTILINE)


def list_globals(script: str) -> set[str]:
    """Return the variables that a script assigns outside of functions."""
    top_level = (line for line in strip_comments(script).splitlines() if not line.startswith(" "))
    return {name for line in top_level for name in GLOBAL_ASSIGNMENT.findall(line)}


def list_dispatched_functions(script: str) -> set[str]:
    """Return the functions that the installer calls through a computed name: its checks and verbs."""
    (table,) = re.findall(r"^readonly CHECK_TABLE='\n([^']*)'", script, re.MULTILINE)
    (verbs,) = re.findall(r"^declare -rA VERB_REQUIREMENTS=\(.*?^\)", script, re.MULTILINE | re.DOTALL)
    rows = [line.split() for line in table.splitlines()]
    names = {f"check_{row[0]}" for row in rows if "preflight" in row} | {row[1] for row in rows if row[1] != "-"}
    names |= {f"do_{verb}" for verb in re.findall(r"\['?([a-z-]+)'?\]=", verbs)}
    return {name.replace("-", "_") for name in names}


def find_definition_errors(script: str) -> dict[str, int]:
    """Return the number of definitions of each function that is used or defined, but not defined exactly once.

    A name with an underscore counts as used wherever it occurs, which also covers callbacks and traps. Other names
    are also English words, so they count only in command position.
    """
    definitions = Counter(FUNCTION.findall(script))
    member_functions = set(FUNCTION.findall("\n".join(install_script.load_script_parts().values())))
    code = strip_comments(script)
    words = {*re.findall(r"\w+_\w+", code), *COMMAND_WORD.findall(code)}
    names = (words & member_functions) | list_dispatched_functions(script) | definitions.keys()
    return {name: definitions[name] for name in names if definitions[name] != 1}


@pytest.fixture(scope="module")
def script() -> str:
    return install_script.build_control_plane_script().decode()


def test_every_called_function_is_defined_exactly_once(script: str) -> None:
    assert find_definition_errors(script) == {}


@pytest.mark.parametrize("name", ["do_rollback", "check_clock", "on_exit", "write_files", "refuse"])
def test_missing_function_is_detected(script: str, name: str) -> None:
    assert find_definition_errors(script.replace(f"\n{name}() {{\n", "\nrenamed() {\n")) == {name: 0}


def test_table_lists_the_checks_that_the_tasks_run(script: str) -> None:
    (tasks,) = re.findall(r"^readonly HOST_CHECKS=.*?^\)", script, re.MULTILINE | re.DOTALL)
    run_by_tasks = set(re.findall(r"(?<=[ '\"])[a-z][a-z-]+(?=[ '\"\n])", strip_comments(tasks)))
    assert run_by_tasks == set(re.findall(r"^(\S+) +\S+ +preflight\b", strip_comments(script), re.MULTILINE))


def test_duplicate_function_is_detected(script: str) -> None:
    assert find_definition_errors(script + "warn() {\n  :\n}\n") == {"warn": 2}


def test_every_global_that_shared_code_uses_is_defined(script: str) -> None:
    member_globals = list_globals("\n".join(install_script.load_script_parts().values()))
    # The form ${NAME-} allows for a variable that is not set.
    used = set(re.findall(r"\b[A-Z][A-Z0-9_]+\b(?!-\})", strip_comments(script)))
    assert (used & member_globals) - list_globals(script) == set()


def test_control_plane_has_no_code_that_changes_the_cluster(script: str) -> None:
    parts = install_script.load_script_parts()
    forbidden = FUNCTION.findall(parts["effects/members.sh"] + parts["effects/etcd_client.sh"])
    assert forbidden
    assert set(forbidden).isdisjoint(FUNCTION.findall(script))


def test_shared_code_reads_only_the_settings_that_a_control_plane_has(script: str) -> None:
    """An unset key ends the run, because the installer uses ``set -u``."""
    keys = {key.name for key in conf.CONTROL_PLANE_KEYS}
    readers = {
        name
        for name, body in re.findall(r"^(\w+)\(\) \{\n(.*?)^\}$", script, re.MULTILINE | re.DOTALL)
        if not keys.issuperset(re.findall(r"CONF\[([A-Z0-9_]+)\](?!:?[-+])", body))
    }
    code = strip_comments(script)
    # A function that only members call occurs once, in its definition.
    assert [name for name in readers if len(re.findall(rf"\b{name}\b", code)) > 1] == []
