"""Earlier releases, extracted from the Git history.

Tests run only the previous release. For the others, they have the frozen files of tests/support/frozen.py.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.releases import load_release_facts
from tests.support.builds import ROOT, TIMEOUT, make_environment
from tests.support.prerequisites import require_command, skip_or_fail_in_ci

RELEASE_COMMITS: Final = {fact.version: fact.checksum for fact in load_release_facts("commit")}
PREVIOUS_RELEASE: Final = [*RELEASE_COMMITS][-1]
PREVIOUS_ETCD_TAG: Final = "3.6.17-0"
"""The etcd that the previous release gives a new cluster."""
RELEASED_ETCD_IMAGE: Final = "registry.k8s.io/etcd:3.5.15-0"
"""The etcd that releases up to 0.10 chose for ``make_spec_data``, which is kubeadm's default."""
PARTS = ("bundlegen", "docs", "examples", "templates", "setup.cfg")  # A release finds its data next to setup.cfg.
_BATCH_RUNNER: Final = """
import contextlib, functools, importlib, io, json, os, sys
from bundlegen.cli import main
for name in ("bundlegen.archive", "bundlegen.change.build"):
    with contextlib.suppress(ImportError, AttributeError):  # The module depends on the release.
        module = importlib.import_module(name)
        module.make_stub = functools.cache(module.make_stub)  # The stub is the same for every build.
results = []
for directory, arguments in json.load(sys.stdin):
    os.chdir(directory)
    with contextlib.redirect_stderr(io.StringIO()) as err, contextlib.redirect_stdout(io.StringIO()) as out:
        code = main(arguments)
    results.append((code, out.getvalue(), err.getvalue()))
json.dump(results, sys.stdout)
"""


def extract_release(version: str, directory: Path, *paths: str) -> None:
    """Extract paths of a release. Skip the test, or fail in CI, if its commit is not in this clone."""
    require_command("git")
    result = subprocess.run(
        ["git", "archive", "--format=tar", RELEASE_COMMITS[version], *paths],
        cwd=ROOT,
        capture_output=True,
        check=False,
    )
    if result.returncode != 0:
        skip_or_fail_in_ci(f"version {version} is not in this clone's history: {result.stderr.decode().strip()}")
    directory.mkdir(exist_ok=True)
    subprocess.run(["tar", "--extract", f"--directory={directory}"], input=result.stdout, check=True)


class ReleaseRunResult(NamedTuple):
    """The exit status and output of a command."""

    returncode: int
    stdout: str
    stderr: str


class OldRelease:
    """An earlier release of bundlegen that runs under the tests' interpreter."""

    def __init__(self, directory: Path, version: str = PREVIOUS_RELEASE, **variables: str) -> None:
        """Extract the release into ``directory``. Its commands get the environment ``variables``."""
        extract_release(version, directory, *PARTS)
        self._environment = make_environment(PYTHONPATH=str(directory), **variables)
        assert self.run(["--version"], directory).stdout == f"bundlegen {version}\n"

    def run(self, arguments: Sequence[str], directory: Path) -> ReleaseRunResult:
        """Run one bundlegen command in a directory and assert that it succeeds."""
        [result] = self.run_all([(directory, arguments)])
        assert result.returncode == 0, result.stdout + result.stderr
        return result

    def run_all(self, commands: Sequence[tuple[Path, Sequence[str]]]) -> list[ReleaseRunResult]:
        """Run ``(directory, arguments)`` commands in order, in one process."""
        result = subprocess.run(
            # -P keeps the working directory off sys.path.
            [sys.executable, "-P", "-c", _BATCH_RUNNER],
            env=self._environment,
            input=json.dumps([(str(directory), [*arguments]) for directory, arguments in commands]),
            capture_output=True, text=True, timeout=TIMEOUT * len(commands), check=True,
        )  # fmt: skip
        return [ReleaseRunResult(*fields) for fields in json.loads(result.stdout)]
