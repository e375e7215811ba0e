"""Decision tables, which call one function of an installer with its facts stubbed.

A row costs milliseconds, so a table can give each condition of a guard a row in which it alone decides. The sandbox
tests show that the facts are gathered correctly. ``tests/shell/decision_tables.bash`` defines the rows' words.
"""

from __future__ import annotations

import re
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from bundlegen.bundle.install_script import CALL, build_control_plane_script, build_install_script, load_script_parts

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


def assert_decisions(call: str, setup: str, table: Mapping[str, str], *, control_plane: bool = False) -> None:
    """Assert the outcome of a call in each scenario of a table.

    Args:
        call: The shell code that makes the decision.
        setup: Shell code that all scenarios share. A member starts out as part of a healthy cluster.
        table: The expected outcome, by the shell code that describes a scenario. An outcome lists the functions of
            ``effects/`` that were called, the warnings, and ``refused``, ``wrong-host`` or ``failed``. It is ``ok`` if
            there is nothing to list.
        control_plane: Whether to use the installer for control planes.
    """
    installer = (build_control_plane_script() if control_plane else build_install_script()).decode()
    functions = _FUNCTION.findall(installer)
    effect_source = "".join(text for name, text in load_script_parts().items() if name.startswith("effects/"))
    effects = sorted(set(_FUNCTION.findall(effect_source)).intersection(functions))
    defaults = f"spy {' '.join(effects)}; given {' '.join(filter(_HINT_FUNCTION.fullmatch, functions))}\n"
    if not control_plane:
        defaults += _HEALTHY_CLUSTER
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "state/bundle").mkdir(parents=True)
        Path(directory, "state/bundle/bundle.conf").touch()
        Path(directory, "table.sh").write_text(f'{installer.removesuffix(CALL)}{_VOCABULARY}run_table "$@"\n')
        result = subprocess.run(
            ["bash", "table.sh", defaults + setup, call, *table],
            cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        )  # fmt: skip
    assert result.stderr == ""
    outcomes = [line.strip() or "ok" for line in result.stdout.splitlines()]
    wrong = [
        f"{scenario!r}: {outcome} instead of {expected}"
        for (scenario, expected), outcome in zip(table.items(), outcomes, strict=True)
        if outcome != expected
    ]
    assert not wrong, "\n".join(wrong)
