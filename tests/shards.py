"""The long tests, in shards of similar length.

Usage:
  shards run [SHARD...]
  shards status

`run` runs the given shards, or all that have not passed on the current commit yet.
`status` lists the results for the current commit, and exits with status 1 unless all shards have passed.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from docopt import docopt

ROOT: Final = Path(__file__).resolve().parents[1]
RESULTS_DIR: Final = ".shards"
EXIT_MISSING, EXIT_UNUSABLE = 1, 2

SLOWEST_MODULES: Final = (
    # With their long tests, these are the slowest of all.
    *("life_ca", "diagnose", "life", "move_in", "birth", "host_systems", "life_kubernetes", "bare_host_life"),
    # The modules of the default run, slowest first.
    *("restore", "rotate_ca", "host_keys", "control_plane", "bare_host", "remove", "configure", "undo"),
)
"""The end-to-end modules that start first, so that all workers finish at about the same time."""
RECOVERY_MODULES: Final = ("diagnose", "diagnose_random")
HOST_SHARD_COUNT, SHELL_SHARD_COUNT = 6, 2

Shards = Mapping[str, Sequence[str]]


def list_shards() -> Shards:
    """Return the command of each shard. The modules are dealt out in turn, so a new one needs no entry here."""
    cpus = len(os.sched_getaffinity(0))
    # With the default time limit, the slowest long test would count as hanging.
    pytest = [sys.executable, "-m", "tests.support.declared_programs", sys.executable, "-m", "pytest"]
    pytest += ["-o", "faulthandler_timeout=2700"]
    without_hosts = [*pytest, f"-n{cpus + 1}", "--dist=worksteal"]
    # With more workers than CPUs, the tests with five members or an API server miss their own time limits.
    with_hosts = [*pytest, f"-n{cpus}"]
    shell, recovery = list_modules("shell"), [f"tests/e2e/test_{name}.py" for name in RECOVERY_MODULES]
    slowest = [f"tests/e2e/test_{name}.py" for name in SLOWEST_MODULES]
    hosts = [module for module in dict.fromkeys([*slowest, *list_modules("e2e")]) if module not in recovery]

    shards = {"workstation": [*without_hosts, "-m", "long and not shell and not e2e and not bench"]}
    for index in range(SHELL_SHARD_COUNT):
        shards[f"shell-{index + 1}"] = [*without_hosts, "-m", "long", *shell[index::SHELL_SHARD_COUNT]]
    # A long test on hosts may depend on any test before it in its module, so these shards run whole modules.
    for index in range(HOST_SHARD_COUNT):
        modules = hosts[index::HOST_SHARD_COUNT]
        shards[f"hosts-{index + 1}"] = [*with_hosts, "--dist=loadfile", "--no-loadscope-reorder", *modules]
    # Each worker sets up its own site, so these tests can run in any order.
    for index, module in enumerate(recovery):
        shards[f"recovery-{index + 1}"] = [*with_hosts, "--dist=worksteal", module]
    shards["older-kubernetes"] = ["make", "test-older-kubernetes"]
    return shards


def list_modules(tier: str) -> list[str]:
    return sorted(str(path.relative_to(ROOT)) for path in (ROOT / "tests" / tier).rglob("test_*.py"))


def find_tested_commit(checkout: Path) -> str | None:
    """Return the commit that the tests would run, or None if the checkout differs from it."""
    if subprocess.check_output(["git", "status", "--porcelain"], cwd=checkout):
        return None
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=checkout, text=True).strip()


def read_result(checkout: Path, commit: str, name: str) -> str:
    """Return a shard's latest result. A workflow's artifacts are downloaded into subdirectories."""
    paths = sorted((checkout / RESULTS_DIR).rglob(f"{commit}-{name}"), key=lambda path: path.stat().st_mtime)
    return paths[-1].read_text().strip() if paths else "not run"


def list_missing_shards(checkout: Path, commit: str, shards: Shards) -> list[str]:
    return [name for name in shards if not read_result(checkout, commit, name).startswith("passed")]


def run_shard(checkout: Path, commit: str, name: str, command: Sequence[str]) -> None:
    """Run a shard, and record its result. An interrupted run leaves the earlier result in place."""
    print(f"shards: running {name}", flush=True)
    start = time.monotonic()
    # In CI, a test that cannot run fails. Otherwise, a machine that cannot boot test hosts would pass by skipping.
    status = subprocess.call(command, cwd=checkout, env=os.environ | {"CI": "true"})
    result = "passed" if status == 0 else "FAILED"
    if find_tested_commit(checkout) != commit:
        result = "void, because the checkout changed"
    (checkout / RESULTS_DIR).mkdir(exist_ok=True)
    (checkout / RESULTS_DIR / f"{commit}-{name}").write_text(f"{result} ({(time.monotonic() - start) / 60:.0f} min)\n")


def print_status(checkout: Path, commit: str, shards: Shards) -> None:
    for name in shards:
        print(f"{name:17} {read_result(checkout, commit, name)}")
    if missing := list_missing_shards(checkout, commit, shards):
        print(f"Missing on {commit[:12]}: {' '.join(missing)}\nTo run them: make test-long")
    else:
        print(f"All shards have passed on {commit[:12]}.")


def main(argv: Sequence[str], checkout: Path, shards: Shards) -> int:
    arguments = docopt(__doc__, list(argv))
    if unknown := [name for name in arguments["SHARD"] if name not in shards]:
        print(f"shards: unknown shard {unknown[0]}; choose from {' '.join(shards)}", file=sys.stderr)
        return EXIT_UNUSABLE
    commit = find_tested_commit(checkout)
    if commit is None:
        print("shards: results belong to a commit, but there are uncommitted files; commit them", file=sys.stderr)
        return EXIT_UNUSABLE
    selected = arguments["SHARD"] or list_missing_shards(checkout, commit, shards)
    for name in selected if arguments["run"] else ():
        if find_tested_commit(checkout) != commit:
            break
        run_shard(checkout, commit, name, shards[name])
    print_status(checkout, commit, shards)
    return 0 if set(selected).isdisjoint(list_missing_shards(checkout, commit, shards)) else EXIT_MISSING


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], ROOT, list_shards()))
