"""An operator who goes back from an upgrade because a member is broken, on test hosts or with the stub etcd."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from subprocess import CompletedProcess
from typing import TypeAlias

from bundlegen import layout
from bundlegen.record.procedure import Step

Runner: TypeAlias = Callable[[str, str], CompletedProcess[str]]
"""A function that runs a command as root on the named host, in the directory that has its bundle of the upgrade."""

EXIT_REFUSED = 11
_MAX_STATUS_ATTEMPTS = 60


def go_back_with_broken_member(rollback: Sequence[Step], run: Runner, cluster: str, broken: str) -> None:
    """Repair a member that is down, and then follow the rollback plan of a complete upgrade.

    If the plan enables a downgrade, the operator first does that too early, and gets out by the printed hints alone.
    """
    steps = [step for step in rollback if step.place == "host" and step.kind != "roll-back-without-bundle"]
    commands = [(action.host, str(action.command)) for step in steps for action in step.actions]
    rejoin = f"bash {layout.installed_script_path(cluster)} rejoin"
    target = ""
    if enable := next((command for _, command in commands if " downgrade enable " in command), None):
        target = enable.split()[-1]
        healthy, roll_back = next(item for item in commands if item[0] != broken and item[1].endswith(" rollback"))
        _expect(run, healthy, enable)
        assert f"{broken} (" in _expect(run, healthy, roll_back, EXIT_REFUSED), "the rollback names no member"
        hint = re.search(r"on (\S+): (?:sudo )?(\S+ downgrade cancel)", _expect(run, broken, rejoin, EXIT_REFUSED))
        assert hint, "the rejoin does not say how to cancel the downgrade"
        _expect(run, hint[1], hint[2])
    _expect(run, broken, rejoin)
    for host, command in commands:
        if " endpoint status " in command:
            outputs = (_expect(run, host, command) for _ in range(_MAX_STATUS_ATTEMPTS))
            assert any(_shows_storage_version(output, target) for output in outputs), "the version has not fallen"
        else:
            _expect(run, host, command)


def _shows_storage_version(table: str, version: str) -> bool:
    """Return whether each member's row has ``version`` in its column, which follows that of the member's version."""
    storage_versions = re.findall(r"\| +\d+\.\d+\.\d+ +\| +(\d+\.\d+)\.0 +\|", table)
    return set(storage_versions) == {version}


def _expect(run: Runner, host: str, command: str, status: int = 0) -> str:
    result = run(host, command)
    output = result.stdout + result.stderr
    assert result.returncode == status, f"{host}: {command}: exit {result.returncode}\n{output}"
    return output
