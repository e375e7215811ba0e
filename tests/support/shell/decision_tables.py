"""Decision tables, which call one function of an installer with its facts stubbed.

A row costs milliseconds, so a table can give each condition of a guard a row in which it alone decides. The sandbox
tests show that the facts are gathered correctly. ``tests/shell/decision_tables.bash`` defines the rows' words.
"""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

from bundlegen.bundle import install_script

NEEDS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="the installer decides differently for other users")

_VOCABULARY = (Path(__file__).parents[2] / "shell/decision_tables.bash").read_text()
_FUNCTION = re.compile(r"^(\w+)\(\) \{", re.MULTILINE)
_HINT_FUNCTION = re.compile(r"print_(\w+_(hint|hints|command)|steps_\w+|next_step)")
_HEALTHY_CLUSTER = """
members m1 m2 m3
given is_live_system probe_members probe_members_after_election has_bundle_keys
without has_interrupted_transaction is_moving_in
stub fetch_member_list load_stub_member_list
stub has_no_alarm "ALARM=''"
prints list_etcd_pids 100
wal_of 77 1
"""


@dataclass(frozen=True)
class Table:
    """The arguments of :func:`assert_decisions`."""

    call: str
    setup: str
    rows: Mapping[str, str]
    control_plane: bool
    real_effects: bool


def assert_decisions(
    call: str, setup: str, table: Mapping[str, str], *, control_plane: bool = False, real_effects: bool = False
) -> None:
    """Assert the outcome of a call in each scenario of a table.

    Args:
        call: The shell code that makes the decision. It is empty if each scenario has its own call.
        setup: Shell code that all scenarios share. A member starts out as part of a healthy cluster.
        table: The expected outcome, by the shell code that describes a scenario. An outcome lists the functions of
            ``effects/`` that were called, the warnings, and a word for the exit status, such as ``refused`` or
            ``failed``. It is ``ok`` if there is nothing to list.
        control_plane: Whether to use the installer for control planes.
        real_effects: Whether the functions of ``effects/`` run. They still cannot start programs.
    """
    check_table(Table(call, setup, table, control_plane, real_effects))


def each_refuses(guards: str, outcome: str = "refused") -> dict[str, str]:
    """Return a row for each of the space-separated guards, in which only that guard refuses."""
    return {f"refusing {guard}": outcome for guard in guards.split()}


def check_table(table: Table) -> None:
    with start_table(table, load_installer(table.control_plane)) as decide:
        wrong = [
            f"{scenario!r}: {outcome} instead of {expected}"
            for scenario, expected in table.rows.items()
            if (outcome := decide(scenario)) != expected
        ]
    assert not wrong, "\n".join(wrong)


@cache
def load_installer(control_plane: bool) -> str:
    """Return the definitions of an installer, without the call of main."""
    if control_plane:
        script = install_script.build_control_plane_script()
    else:
        script = install_script.build_install_script() + install_script.build_image_script()
    return script.decode().replace(f"\n{install_script.CALL}", "\n")


def extract_function(name: str) -> str:
    """Return the definition of a member's function, for a setup that needs a hint which all tables stub."""
    (definition,) = re.findall(rf"^{name}\(\) {{\n.*?^}}\n", load_installer(False), re.MULTILINE | re.DOTALL)
    return str(definition)


def start_table(table: Table, installer: str) -> AbstractContextManager[Callable[[str], str]]:
    """Return :func:`start_scenarios` for a table, whose setup follows the defaults of all tables."""
    return start_scenarios(
        installer, _render_defaults(table.control_plane, table.real_effects) + table.setup, table.call
    )


@contextmanager
def start_scenarios(installer: str, setup: str, call: str) -> Iterator[Callable[[str], str]]:
    """Run a setup, and yield a function that returns a scenario's outcome, including any error output."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "state/bundle").mkdir(parents=True)
        Path(directory, "state/bundle/bundle.conf").touch()
        Path(directory, "table.sh").write_text(f'{installer}{_VOCABULARY}run_table "$@"\n')
        with subprocess.Popen(
            ["bash", "./table.sh", setup, call],
            cwd=directory, env=os.environ | {"LC_ALL": "C"}, start_new_session=True, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        ) as bash:  # fmt: skip

            def decide(scenario: str) -> str:
                print(scenario, end="\0", file=bash.stdin, flush=True)
                line = bash.stdout.readline()
                assert line, f"the setup for {call} failed"
                return line.strip() or "ok"

            yield decide


@cache
def _render_defaults(control_plane: bool, real_effects: bool) -> str:
    functions = set(_FUNCTION.findall(load_installer(control_plane)))

    parts = install_script.load_control_plane_parts() if control_plane else install_script.load_script_parts()

    def list_layer(layer: str) -> str:
        return " ".join(_FUNCTION.findall("".join(text for name, text in parts.items() if name.startswith(layer))))

    return f"""
    CORE_FUNCTIONS='{list_layer("core/")} wait_for_kubelet_action'
    SPIED_EFFECTS=({"" if real_effects else list_layer("effects/")})
    spy "${{SPIED_EFFECTS[@]}}"; given {" ".join(filter(_HINT_FUNCTION.fullmatch, functions))}
    {"" if control_plane else _HEALTHY_CLUSTER}
    """
