"""An operator who does what the steps in a change's change.json say, in the sandbox or on real hosts."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path
from subprocess import CompletedProcess
from typing import Protocol

from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Action, Procedure, Step
from tests.support.builds import run_cli_in_process


class Machine(Protocol):
    """A sandbox or a test host. It gets an unlock code only as unlock_codes.py describes."""

    name: str
    drive: str

    def path(self, path: str) -> Path: ...

    def put(self, source: Path, target: str) -> str: ...

    def type(self, command: str) -> CompletedProcess[str]:
        """Run a shell command as root in the directory ``drive``."""


class Operator:
    """Someone with a workstation directory, who visits the machines of one cluster."""

    def __init__(self, directory: Path, machines: Iterable[Machine], cluster: str = "prod") -> None:
        self.directory, self.cluster = directory, cluster
        self.machines = {machine.name: machine for machine in machines}

    def type(self, command: str, exit_codes: Iterable[int] = (0,)) -> str:
        """Run a bundlegen command line on the workstation, and return its standard output."""
        result = run_cli_in_process(self.directory, *shlex.split(command)[1:])
        assert result.returncode in exit_codes, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout

    def read_procedure(self, change: str) -> Procedure:
        return Procedure.model_validate(json.loads(self._locate(change, "change.json").read_text())["procedure"])

    def follow(self, change: str) -> None:
        """Carry out a change with its optional checks. The receipts stay on the hosts."""
        self.do_steps(change, self.read_procedure(change).steps)

    def roll_back(self, change: str) -> None:
        """Follow the rollback plan on the hosts, which still have their bundles."""
        steps = self.read_procedure(change).rollback
        self.do_steps(
            change, [step for step in steps if step.place == "host" and step.kind != "roll-back-without-bundle"]
        )

    def do_steps(self, change: str, steps: Iterable[Step]) -> None:
        """Do steps, and assert the status and the output that they promise.

        The steps that concern control planes and nodes outside the specification are left out.
        """
        for step in steps:
            for action in step.actions:
                if step.kind == "import-receipts":
                    self._import_receipts(change, step)
                elif step.place == "host" and step.kind != "copy-credentials":
                    self._visit(change, step, action)
                elif step.place == "workstation" and action.command:
                    argv, directory = ["sh", "-c", action.command], self._locate(change)
                    result = subprocess.run(argv, cwd=directory, capture_output=True, text=True, check=False)
                    _assert_promised_result(step, action, result)

    def run_bundle(self, change: str, *arguments: str, host: str = "infra0", expect: int = 0) -> CompletedProcess[str]:
        """Leave the steps: run one bundle by itself, as a hint or the manual may tell the operator to."""
        machine = self.machines[host]
        machine.put(self._locate(change, f"{host}.run"), f"{machine.drive}/")
        result = machine.type(shlex.join(["sh", f"{host}.run", "--", *arguments]))
        assert result.returncode == expect, result.stdout + result.stderr
        return result

    def _locate(self, change: str, name: str = "") -> Path:
        return self.directory / "out" / self.cluster / change / name

    def _visit(self, change: str, step: Step, action: Action) -> None:
        machine = self.machines[action.host]
        for name in action.copy_files:
            machine.put(self._locate(change, name), f"{machine.drive}/")
        if action.copy_snapshot:
            [snapshot] = self.directory.glob("*.db")
            machine.put(snapshot, f"{machine.drive}/{action.copy_snapshot}")
        if action.command:
            _assert_promised_result(step, action, machine.type(action.command))

    def _import_receipts(self, change: str, step: Step) -> None:
        for machine in self.machines.values():
            receipts = machine.path(f"/var/lib/bundlegen/{self.cluster}/receipts")
            if receipts.exists():
                shutil.copytree(receipts, self.directory / "receipts", dirs_exist_ok=True)
        self.type(f"bundlegen reconcile out/{self.cluster}/{change} receipts --pki pki", step.exit_codes)


def matches_expected_output(expected_lines: Iterable[str], output: str) -> bool:
    """Return whether ``output`` is what a step promises. A step without expected lines allows any."""
    pattern = "".join(
        r"(?:.*\n)*" if line == WILDCARD else ".*".join(map(re.escape, line.split(WILDCARD))) + r"\n"
        for line in [*expected_lines] or [WILDCARD]
    )
    return re.fullmatch(pattern, output) is not None


def _assert_promised_result(step: Step, action: Action, result: CompletedProcess[str]) -> None:
    report = f"{action.host}: {action.command}: exit {result.returncode}\n{result.stdout}{result.stderr}"
    assert result.returncode in step.exit_codes, report
    assert matches_expected_output(step.expected_output, result.stdout), f"{report}\nis not {step.expected_output}"
    assert "PRIVATE KEY" not in report
