"""`.ci/setup`, which `make setup` runs.

The tests use a minimal PATH and a stub virtual environment that logs its arguments, so nothing is installed.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from configparser import ConfigParser
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.lint.tree import ROOT
from tests.support.declared_programs import read_declarations

BASIC_TOOLS = ("bash", "cat", "chmod", "dirname", "env", "flock", "mkdir", "rm", "sed", "sha256sum")
INPUTS = (".ci/setup", "setup.cfg", "pyproject.toml", *(f".ci/pins/{name}.txt" for name in ("run", "dist", "test")))
TEST_TOOLS = {command for _, commands in read_declarations([ROOT / "tests/packages.txt"]) for command in commands}

APT_CACHE_WITH_CANDIDATE = 'echo "  Candidate: 1.2-3"'


@dataclass(frozen=True)
class Machine:
    """A fake machine: a checkout and the only directory on its PATH."""

    project: Path
    path: Path

    def command(self, name: str, script: str = "exit 0") -> None:
        write_script(self.path / name, script)

    def setup(self, level: str, **environment: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.project / ".ci/setup", level],
            capture_output=True,
            text=True,
            check=False,
            stdin=subprocess.DEVNULL,
            env={"PATH": os.fspath(self.path), **environment},
        )

    def read_pip_calls(self) -> list[str]:
        log = self.project / "pip.log"
        calls = log.read_text(encoding="utf-8").splitlines() if log.exists() else []
        return [call for call in calls if call.startswith("-m pip ")]


def write_script(path: Path, script: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/bash\n{script}\n", encoding="utf-8")
    path.chmod(0o755)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    """Return a minimal system with Python and a stub .venv, but without makeself."""
    system = Machine(tmp_path / "a checkout", tmp_path / "bin")
    for name in (*INPUTS, "tests/packages.txt"):
        target = system.project / name
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, target)
    system.path.mkdir()
    for name in BASIC_TOOLS:
        (system.path / name).symlink_to(f"/usr/bin/{name}")
    (system.path / "python3.11").symlink_to(sys.executable)
    write_script(system.project / ".venv/bin/python", 'printf "%s\\n" "$*" >> pip.log')
    write_script(system.project / ".venv/bin/bundlegen", "exit 0")
    return system


def test_missing_required_package_fails_and_prints_the_install_command(machine: Machine) -> None:
    result = machine.setup("demo")
    assert result.returncode == 1
    assert "apt-get update && apt-get install --no-install-recommends -y makeself\n" in result.stderr
    assert "nothing works without makeself" in result.stderr
    assert machine.read_pip_calls() == []


def test_missing_test_tools_are_listed_and_setup_continues(machine: Machine) -> None:
    machine.command("makeself")
    result = machine.setup("dev")
    assert result.returncode == 0
    for package in ("curl", "shellcheck", "shfmt", "strace", "chromium-driver", "openssl", "openssh-client"):
        assert f" {package}" in result.stderr
    assert "tests that need them are skipped" in result.stderr


@pytest.mark.parametrize(("package_lists", "expected"), [("Packages", "zsh"), ("", "packer zsh")])
def test_install_command_omits_a_package_that_the_package_lists_lack(machine, package_lists, expected):
    machine.command("apt-get", f"echo {package_lists}")
    machine.command("apt-cache", f"[[ $2 == packer ]] || {APT_CACHE_WITH_CANDIDATE}")
    for name in TEST_TOOLS - {"packer", "zsh"}:
        machine.command(name)
    # Bash takes EUID from the environment.
    result = machine.setup("dev", EUID="1000")
    assert f"apt-get install --no-install-recommends -y {expected}\n" in result.stderr
    assert "tests that need them are skipped" in result.stderr


@pytest.mark.parametrize(("absent", "status"), [({"packer"}, 0), ({"packer", "zsh"}, 1), ({"zsh"}, 1)])
def test_ci_requires_every_package_except_packer(machine, absent, status):
    for name in TEST_TOOLS - absent:
        machine.command(name)
    assert machine.setup("dev", CI="true").returncode == status


@pytest.mark.skipif(os.geteuid() != 0, reason="only root installs packages")
def test_root_installs_only_the_missing_packages(machine: Machine) -> None:
    log = machine.project / "apt.log"
    machine.command("apt-get", f'printf "%s\\n" "$*" >> "{log}"\nPATH=/usr/bin\n[[ $* != *update* ]] || exit 100')
    machine.command("apt-cache", APT_CACHE_WITH_CANDIDATE)
    for name in TEST_TOOLS - {"makeself", "ssh-keygen"}:
        machine.command(name)
    result = machine.setup("dev", CI="true")
    assert result.returncode == 0, result.stderr
    update, install = log.read_text(encoding="utf-8").splitlines()
    assert update.endswith(" update")
    assert install.endswith(" install --no-install-recommends makeself openssh-client")
    assert "apt-get update failed; going on" in result.stderr


@pytest.mark.parametrize(("target", "packages", "pins"), [("wheel", "", "run"), ("dist", "makeself binutils", "dist")])
def test_packaging_targets_install_no_test_tools(machine: Machine, target: str, packages: str, pins: str) -> None:
    [level] = re.findall(rf"^{target}:.*\n\t@\.ci/setup (\w+)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert "".join(re.findall(r"--no-install-recommends -y (.*)", machine.setup(level).stderr)) == packages
    for name in ("makeself", "objdump", "strip"):
        machine.command(name)
    assert machine.setup(level).returncode == 0
    assert re.findall(r"-r \.ci/pins/(\w+)", "\n".join(machine.read_pip_calls())) == [pins]


def test_second_setup_does_not_run_pip(machine: Machine) -> None:
    machine.command("makeself")
    assert machine.setup("demo").returncode == 0
    first = machine.read_pip_calls()
    assert "--no-build-isolation" in first[-1]
    assert first[-1].endswith(" --editable .")
    assert "--no-deps" in first[-1]
    assert "--no-deps --require-hashes --only-binary=:all:" in first[-2]
    assert machine.setup("demo").returncode == 0
    assert machine.read_pip_calls() == first


@pytest.mark.parametrize("changed", INPUTS)
def test_changed_input_reinstalls_the_environment(machine: Machine, changed: str) -> None:
    machine.command("makeself")
    machine.setup("demo")
    first = machine.read_pip_calls()
    with (machine.project / changed).open("a", encoding="utf-8") as file:
        file.write("# changed\n")
    assert machine.setup("demo").returncode == 0
    assert machine.read_pip_calls() == first * 2


def test_every_requirement_is_pinned_with_hashes() -> None:
    """The runtime and dist pins must also equal the versions that the tests use."""
    config = ConfigParser()
    config.read(ROOT / "setup.cfg", "utf-8")
    extras = config["options.extras_require"]
    needed = {"run": [config["options"]["install_requires"], "setuptools"]}
    needed["dist"] = [*needed["run"], extras["dist"], "pip"]
    needed["test"] = [*needed["run"], extras["dist"], extras["test"]]
    needed["mutate"] = ["mutmut"]
    pins = {}
    for level, texts in needed.items():
        text = (ROOT / f".ci/pins/{level}.txt").read_text("ascii")
        entries = re.findall(r"^([a-z0-9._-]+)==(\S+) ((?:\\\n    --hash=sha256:[0-9a-f]{64} ?)+)$", text, re.MULTILINE)
        assert len(entries) == text.count("==")
        pins[level] = {name: version for name, version, _ in entries}
        names = {re.split("[<>=]", requirement)[0].lower() for line in texts for requirement in line.split()}
        assert names <= pins[level].keys()
    assert pins["run"].items() <= pins["test"].items()
    assert all(pins["test"].get(name, version) == version for name, version in pins["mutate"].items())
    assert {**pins["dist"], "pip": ""}.items() <= {**pins["test"], "pip": ""}.items()


def test_setup_fails_without_python_3_11_unless_python_is_set(machine: Machine) -> None:
    (machine.path / "python3.11").unlink()
    machine.command("python3", "exit 1")
    result = machine.setup("demo")
    assert result.returncode == 1
    assert "no Python 3.11 or newer" in result.stderr
    assert machine.setup("demo", PYTHON=sys.executable).returncode == 1
    machine.command("makeself")
    assert machine.setup("demo", PYTHON=sys.executable).returncode == 0
