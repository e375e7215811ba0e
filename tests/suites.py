"""The tests that a release must pass, and those of the scheduled run.

Usage:
  suites run NAME...
  suites status NAME...

NAME is a suite (release or scheduled), or one of their stages.
`run` runs the tests that have not passed on the current commit yet. `status` only lists the results.
Both exit with status 1 unless all of the tests have passed.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from docopt import docopt
from pytest import ExitCode  # noqa: PT013 - only the exit statuses are needed

from tests import kept_results
from tests.kept_results import Result, append_results, find_tested_commit, read_results

ROOT: Final = Path(__file__).resolve().parents[1]
RESULTS_DIR: Final = ".test-results"
WHOLE_STAGE: Final = "(stage)"
"""The unit under which a results file has each run of its stage."""
EXIT_MISSING, EXIT_UNUSABLE = 1, 2
PYTEST: Final = [sys.executable, "-m", "tests.support.declared_programs", sys.executable, "-m", "pytest"]


class Stage(NamedTuple):
    """One run of pytest, with its arguments and environment variables."""

    suite: str
    arguments: Sequence[str]
    variables: Mapping[str, str] = {}


def list_stages() -> dict[str, Stage]:
    cpus = len(os.sched_getaffinity(0))
    without_hosts = [f"-n{cpus + 1}", "--dist=worksteal", "--ignore=tests/e2e"]
    # With more workers than CPUs, the tests with five members or an API server miss their own time limits.
    journeys = [f"-n{cpus}", "--dist=loadfile", "--no-loadscope-reorder"]
    # Each worker sets up its own site for these, so their tests can run in any order.
    recovery = list_host_modules("diagnose diagnose_random")
    # Together, these start etcd, restart it in its Pod and in a new one, and stop it.
    kubelet = list_host_modules("cluster configure rotate_ca restore undo bare_host programs real_readers")
    other_hosts = ["tests/e2e", *(f"--ignore={module}" for module in recovery)]
    return {
        "ci": Stage("release", [*without_hosts, "-m", "not long and not bench"]),
        "long": Stage("release", [*without_hosts, "-m", "long and not bench", "--suite=release"]),
        "journeys": Stage("release", [*journeys, "--suite=release", "tests/e2e"]),
        "variants": Stage("scheduled", [*without_hosts, "-m", "not bench", "--suite=scheduled"]),
        "host-variants": Stage("scheduled", [*journeys, "--suite=scheduled", *other_hosts]),
        "recovery": Stage("scheduled", [f"-n{cpus}", "--dist=worksteal", "--suite=scheduled", *recovery]),
        **{
            f"kubernetes-{minor}": Stage(
                "scheduled",
                [*journeys, "-m", "not long", *kubelet],
                {"BUNDLEGEN_E2E_KUBERNETES_VERSION": f"v{minor}.4"},
            )
            for minor in ("1.31", "1.22")
        },
    }


def list_host_modules(names: str) -> list[str]:
    return [f"tests/e2e/test_{name}.py" for name in names.split()]


def has_passed(file: Path) -> bool:
    return any(result.unit == WHOLE_STAGE and result.outcome == "passed" for result in read_results(file))


def run_stage(checkout: Path, stage: Stage, file: Path) -> None:
    """Run the stage's missing tests, and record the run unless the checkout has changed meanwhile."""
    print(f"suites: running {file.stem}", flush=True)
    # With the default time limit, the slowest long test would count as hanging.
    options = ["-p", kept_results.__name__, f"--results={file}", "-o", "faulthandler_timeout=2700"]
    # In CI, a test that cannot run fails. Otherwise, a machine that cannot boot test hosts would pass by skipping.
    environment = {**os.environ, **stage.variables, "CI": "true"}
    start = time.monotonic()
    status = subprocess.call([*PYTEST, *options, *stage.arguments], cwd=checkout, env=environment)
    # The previous run may have been interrupted after its last test.
    is_complete = status == ExitCode.NO_TESTS_COLLECTED and any(
        result.unit != WHOLE_STAGE for result in read_results(file)
    )
    outcome = "passed" if status == ExitCode.OK or is_complete else "failed"
    if find_tested_commit(checkout) == file.parent.name:
        append_results(file, [Result(outcome, time.monotonic() - start, WHOLE_STAGE)])


def print_status(file: Path) -> None:
    """Print a stage's state and the time of its finished runs, and then each unit that has ever failed."""
    results = read_results(file)
    runs = [result for result in results if result.unit == WHOLE_STAGE]
    latest = {result.unit: result.outcome for result in results if result.unit != WHOLE_STAGE}
    counts = ", ".join(f"{[*latest.values()].count(outcome)} {outcome}" for outcome in ("passed", "failed", "skipped"))
    minutes = sum(run.seconds for run in runs) / 60
    print(f"{file.stem:16} {'passed' if has_passed(file) else 'MISSING':8} {counts}; {minutes:.0f} min")
    for unit in dict.fromkeys(result.unit for result in results if result.outcome == "failed"):
        if unit != WHOLE_STAGE:
            print(f"  {'failed' if latest[unit] == 'failed' else 'failed earlier'}: {unit}")


def refuse(message: str) -> int:
    print(f"suites: {message}", file=sys.stderr)
    return EXIT_UNUSABLE


def main(argv: Sequence[str], checkout: Path, stages: Mapping[str, Stage]) -> int:
    arguments = docopt(__doc__, list(argv))
    names = set(arguments["NAME"])
    if unknown := names - stages.keys() - {stage.suite for stage in stages.values()}:
        return refuse(f"unknown stage {min(unknown)}; choose from {' '.join(stages)}")
    commit = find_tested_commit(checkout)
    if commit is None:
        return refuse("results belong to a commit, but there are uncommitted files; commit them")
    if arguments["run"] and os.geteuid() != 0:
        return refuse("the sandbox and the test hosts need root; run this as root")
    files = {
        name: checkout / RESULTS_DIR / commit / f"{name}.tsv"
        for name, stage in stages.items()
        if names & {name, stage.suite}
    }
    for name, file in files.items():
        if arguments["run"] and not has_passed(file) and find_tested_commit(checkout) == commit:
            run_stage(checkout, stages[name], file)
    print(f"Results of {commit[:12]}:")
    for file in files.values():
        print_status(file)
    return 0 if all(map(has_passed, files.values())) else EXIT_MISSING


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], ROOT, list_stages()))
