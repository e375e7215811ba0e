"""The rule that the tests can run only the programs that the set-up installs."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lint.tree import ROOT
from tests.support.declared_programs import InstalledPackage, resolve_dependencies
from tests.support.prerequisites import require_command

RUN_RESTRICTED = """
import os, sys
from pathlib import Path
from tests.support.declared_programs import restrict_programs
restrict_programs(Path(sys.argv[1]), [Path(sys.argv[1], "packages.txt")])
os.execvp("sh", ["sh", "-c", sys.argv[2]])
"""


@pytest.mark.skipif(shutil.which("dpkg-query") is None, reason="this system does not use dpkg")
@pytest.mark.parametrize("is_declared", [True, False])
def test_installed_program_runs_only_if_it_is_declared(is_declared: bool, tmp_path: Path) -> None:
    require_command("curl")
    (tmp_path / "packages.txt").write_text("mount\ncurl  # a comment\n" if is_declared else "mount\n")
    commands = ["curl", *(["/usr/bin/curl"] if os.geteuid() == 0 else [])]
    script = "".join(f"{command} --version > /dev/null; echo $?;" for command in commands) + "awk 'BEGIN {print 0}'"
    result = subprocess.run(
        [sys.executable, "-c", RUN_RESTRICTED, tmp_path, script], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert result.stdout.split() == ["0" if is_declared else "127"] * len(commands) + ["0"], result.stderr


def test_requiring_an_undeclared_command_fails_instead_of_skipping() -> None:
    with pytest.raises(pytest.fail.Exception, match=r"tests/packages\.txt"):
        require_command("not-declared")


def test_only_one_alternative_of_a_dependency_is_selected() -> None:
    installed = {
        "base": InstalledPackage(True, [], [["awk"]]),
        "mawk": InstalledPackage(False, ["awk"], []),
        "gawk": InstalledPackage(False, ["awk"], []),
        "tool": InstalledPackage(False, [], [["absent", "wget", "curl"], []]),
        "wget": InstalledPackage(False, [], []),
        "curl": InstalledPackage(False, [], []),
    }
    assert resolve_dependencies(["tool", "gawk", "absent"], installed) == {"base", "gawk", "tool", "wget"}
