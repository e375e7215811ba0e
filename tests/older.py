"""The releases, out of this project's own history: what they left is what later versions must go on with."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from tests.support.builds import ROOT, TIMEOUT, make_environment
from tests.support.prerequisites import require_command, skip_or_fail_in_ci

RELEASE_COMMITS: Final = {
    "0.1.0": "dab68988be6c3ac1eb7348e8378e9172266b6114",
    "0.2.0": "a60128e7f9fc4d6bd9c58d047d0da664895cafbc",
    "0.3.0": "3e2547699afdef507dc10bc7b04c264874c21a3b",
}
PARTS = ("bundlegen", "templates", "setup.cfg")  # it looks for its templates beside setup.cfg
_ALL_IN_ONE: Final = """
import contextlib, functools, importlib, io, json, os, sys
from bundlegen.cli import main
for name in ("bundlegen.archive", "bundlegen.change.build"):
    with contextlib.suppress(ImportError):  # another release has it elsewhere
        module = importlib.import_module(name)
        module.make_stub = functools.cache(module.make_stub)  # makeself writes the same each time
done = []
for folder, words in json.load(sys.stdin):
    os.chdir(folder)
    with contextlib.redirect_stderr(io.StringIO()) as err, contextlib.redirect_stdout(io.StringIO()) as out:
        code = main(words)
    done.append((code, out.getvalue(), err.getvalue()))
json.dump(done, sys.stdout)
"""


class ReleaseRunResult(NamedTuple):
    """What a command ended with, and said."""

    returncode: int
    stdout: str
    stderr: str


class OldRelease:
    """The program as it was, in a folder of its own and run by the interpreter of the tests."""

    def __init__(self, folder: Path, version: str = "0.1.0") -> None:
        """Unpack it to ``folder``. The test is skipped if this is no clone, or one without that release."""
        require_command("git")
        done = subprocess.run(
            ["git", "archive", "--format=tar", RELEASE_COMMITS[version], *PARTS],
            cwd=ROOT,
            capture_output=True,
            check=False,
        )
        if done.returncode != 0:
            skip_or_fail_in_ci(f"version {version} is not in this clone's history: {done.stderr.decode().strip()}")
        folder.mkdir(exist_ok=True)
        subprocess.run(["tar", "--extract", f"--directory={folder}"], input=done.stdout, check=True)
        self._environment = make_environment(PYTHONPATH=str(folder), PYTHONDONTWRITEBYTECODE="1")
        assert self.run(["--version"], folder).stdout == f"bundlegen {version}\n"

    def run(self, words: Sequence[str], folder: Path) -> ReleaseRunResult:
        """The older bundlegen with ``words`` in ``folder``; it must end well."""
        [done] = self.run_all([(folder, words)])
        assert done.returncode == 0, done.stdout + done.stderr
        return done

    def run_all(self, commands: Sequence[tuple[Path, Sequence[str]]]) -> list[ReleaseRunResult]:
        """One command after the other, each in its folder, all in one process."""
        done = subprocess.run(
            # -P: the working folder is not where the package is looked for
            [sys.executable, "-P", "-c", _ALL_IN_ONE],
            env=self._environment, input=json.dumps([(str(folder), [*words]) for folder, words in commands]),
            capture_output=True, text=True, timeout=TIMEOUT, check=True,
        )  # fmt: skip
        return [ReleaseRunResult(*each) for each in json.loads(done.stdout)]
