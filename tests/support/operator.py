"""The operator of the tests, who does what bundlegen's steps say, in the sandbox or on real hosts."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any, Protocol

import yaml

from bundlegen import layout
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, list_options
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Action, Procedure, Step
from tests.support.builds import BUNDLEGEN_ARGV, make_environment, run_cli_in_process
from tests.support.cli import run_bundlegen

INCOMPLETE = 6
"""The exit status of ``reconcile`` and ``diagnose`` when something is left to do."""


class Machine(Protocol):
    """A sandbox or a test host. It gets an unlock code only as unlock_codes.py describes."""

    name: str
    drive: str

    def path(self, path: str) -> Path: ...

    def put(self, source: Path, target: str) -> str: ...

    def type(self, command: str) -> CompletedProcess[str]:
        """Run a shell command as root in the directory ``drive``."""


class Operator:
    """Someone with a workstation directory that has cluster.yaml, who visits the machines of one cluster.

    Attributes:
        secrets: The options that name the site's signing key and passphrase file, if it has them.
        variables: The environment variables of every command on the workstation.
    """

    def __init__(self, directory: Path, machines: Iterable[Machine] = (), cluster: str = "prod") -> None:
        self.directory, self.cluster = directory, cluster
        self.machines = {machine.name: machine for machine in machines}
        self.secrets: dict[str, str] = {}
        self.variables: dict[str, str] = {}

    @property
    def spec(self) -> dict[str, Any]:
        return yaml.safe_load((self.directory / "cluster.yaml").read_text())

    def edit(self, **fields: Any) -> None:
        """Replace top-level fields of the specification."""
        (self.directory / "cluster.yaml").write_text(yaml.safe_dump(self.spec | fields, sort_keys=False))

    def run(self, command: str, *arguments: str, expect: int = 0, **variables: str) -> CompletedProcess[str]:
        """Run a command on the specification, with the secrets that it accepts."""
        arguments, env = self._complete(command, arguments), make_environment(**self.variables, **variables)
        return run_bundlegen(self.directory, *arguments, expect=expect, env=env)

    def build(self, command: str = "build", *arguments: str, **variables: str) -> str:
        """Build a change, and return its name."""
        return Path(json.loads(self.run(command, *arguments, "--json", **variables).stdout)["folder"]).name

    def type(self, command: str, exit_codes: Iterable[int] = (0,)) -> str:
        """Run a printed shell command on the workstation, and return its standard output."""
        env = make_environment(HOME=str(self.directory), **self.variables)
        argv = ["bash", "-c", f'bundlegen() {{ command {shlex.join(BUNDLEGEN_ARGV)} "$@"; }}; {command}']
        typed = None
        if command.startswith("bundlegen backup "):
            env["BUNDLEGEN_BACKUP_PASSPHRASE_FILE"], typed = "/dev/stdin", "correct horse battery staple\n"
        result = subprocess.run(
            argv, cwd=self.directory, env=env, input=typed, capture_output=True, text=True, check=False
        )
        assert result.returncode in exit_codes, f"{command}: exit {result.returncode}\n{result.stdout}{result.stderr}"
        return result.stdout

    def enroll(self, *hosts: str) -> dict[str, CompletedProcess[str]]:
        """Run enroll.run on hosts, import their keys, and compare the fingerprints. Return each host's result."""
        self.run("enroll")
        results = self._run_everywhere("enroll", hosts, self.directory / "enrollments")
        files = (f"enrollments/{host}" for host in hosts)
        imported = self.type(shlex.join(["bundlegen", "enroll", "cluster.yaml", *files]))
        for host, result in results.items():
            [fingerprint] = re.findall(r"^Key fingerprint: (\S+)$", result.stdout, re.MULTILINE)
            assert re.search(rf"^\S+ +{fingerprint} ", imported, re.MULTILINE), f"{host}: {imported}"
        return results

    def collect_reports(self, *, keeps_earlier: bool = False) -> None:
        """Run report.run on every machine, and put what it writes into a new directory in ``reports/``."""
        self.run("report")
        if not keeps_earlier:
            shutil.rmtree(self.directory / "reports", ignore_errors=True)
        self._run_everywhere("report", list(self.machines), self.directory / "reports" / str(time.time_ns()))

    def diagnose(self, *options: str, keeps_earlier: bool = False) -> dict[str, Any]:
        """Collect reports, and return their diagnosis."""
        self.collect_reports(keeps_earlier=keeps_earlier)
        arguments = self._complete("diagnose", ("reports", *options, "--json"))
        result = run_cli_in_process(self.directory, *arguments, env=make_environment(**self.variables))
        assert result.returncode in (0, INCOMPLETE), result.stdout + result.stderr
        return json.loads(result.stdout)

    def import_receipts(self, change: str, expect: int = 0) -> str:
        """Import the receipts on the machines that have a bundle in a change, and return all that is printed."""
        directory = self.directory / "collected-receipts"
        shutil.rmtree(directory, ignore_errors=True)
        for name, machine in self.machines.items():
            if self.locate(change, f"{name}.run").exists():
                shutil.copytree(machine.path(f"{layout.state_dir(self.cluster)}/receipts"), directory / name)
        arguments = (str(self.locate(change)), directory.name, "--pki", "pki")
        result = run_bundlegen(self.directory, "reconcile", *arguments, expect=expect)
        return result.stdout + result.stderr

    def read_procedure(self, change: str) -> Procedure:
        return Procedure.model_validate(json.loads(self.locate(change, "change.json").read_text())["procedure"])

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
                if step.place == "host" and step.kind != "copy-credentials":
                    self._visit(change, step, action)
                elif step.place == "workstation" and action.command:
                    argv, directory = ["sh", "-c", action.command], self.locate(change)
                    result = subprocess.run(argv, cwd=directory, capture_output=True, text=True, check=False)
                    _assert_promised_result(step, action, result)

    def run_bundle(self, change: str, *arguments: str, host: str = "infra0", expect: int = 0) -> CompletedProcess[str]:
        """Leave the steps: run one bundle by itself, as a hint or the manual may tell the operator to."""
        machine = self.machines[host]
        machine.put(self.locate(change, f"{host}.run"), f"{machine.drive}/")
        result = machine.type(shlex.join(["sh", f"{host}.run", "--", *arguments]))
        assert result.returncode == expect, result.stdout + result.stderr
        return result

    def locate(self, change: str, name: str = "") -> Path:
        return self.directory / "out" / self.cluster / change / name

    def _visit(self, change: str, step: Step, action: Action) -> None:
        machine = self.machines[action.host]
        for name in action.copy_files:
            machine.put(self.locate(change, name), f"{machine.drive}/")
        if action.copy_snapshot:
            [snapshot] = self.directory.glob("*.db")
            machine.put(snapshot, f"{machine.drive}/{action.copy_snapshot}")
        if action.command:
            _assert_promised_result(step, action, machine.type(action.command))

    def _complete(self, command: str, arguments: Iterable[str]) -> tuple[str, ...]:
        accepted = list_options(COMMAND_DEFINITIONS[command])
        secrets = (f"{option}={value}" for option, value in self.secrets.items() if option in accepted)
        return (command, "cluster.yaml", *arguments, *secrets)

    def _run_everywhere(self, script: str, hosts: Sequence[str], target: Path) -> dict[str, CompletedProcess[str]]:
        """Run enroll.run or report.run on hosts at the same time, and move what each writes to ``target``/HOST."""

        def visit(host: str) -> CompletedProcess[str]:
            machine = self.machines[host]
            output = f"{machine.drive}/{script}"
            machine.put(self.locate(script, f"{script}.run"), f"{machine.drive}/")
            result = machine.type(f"mkdir {output} && sh {script}.run -- --output {output}")
            assert result.returncode == 0, f"{host}: {script}.run\n{result.stdout}{result.stderr}"
            shutil.copytree(machine.path(output), target / host, dirs_exist_ok=True)
            shutil.rmtree(machine.path(output))
            return result

        with ThreadPoolExecutor(len(hosts)) as pool:
            return dict(zip(hosts, pool.map(visit, hosts), strict=True))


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
