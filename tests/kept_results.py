"""A pytest plugin that runs only the tests that have not passed on this commit, and keeps each result as it arrives.

A result belongs to a unit, which is one test. With ``--dist=loadfile``, it is a whole module, because a test on hosts
may depend on the tests before it. The plugin needs xdist.
"""

from __future__ import annotations

import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, Self

import pytest
from xdist.workermanage import WorkerController

SAVE_INTERVAL_SECONDS: Final = 2
"""Each save asks Git whether the checkout has changed, which takes longer than most tests."""


class Result(NamedTuple):
    """A line of a results file. The outcome is passed, failed or skipped."""

    outcome: str
    seconds: float
    unit: str

    @classmethod
    def parse(cls, line: str) -> Self:
        outcome, seconds, unit = line.split("\t")
        return cls(outcome, float(seconds), unit)


def read_results(file: Path) -> list[Result]:
    """Return the results, oldest first."""
    return [Result.parse(line) for line in file.read_text().splitlines()] if file.exists() else []


def append_results(file: Path, results: Iterable[Result]) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("a") as stream:
        stream.write("".join(f"{outcome}\t{seconds:.1f}\t{unit}\n" for outcome, seconds, unit in results))


def find_tested_commit(checkout: Path) -> str | None:
    """Return the commit that the tests would run, or None if the checkout differs from it."""
    if subprocess.check_output(["git", "--no-optional-locks", "status", "--porcelain"], cwd=checkout):
        return None
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=checkout, text=True).strip()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--results", metavar="COMMIT/FILE", type=Path, help="the file that keeps the results")
    parser.addoption("--suite", choices=("release", "scheduled"), help="run only the tests of this suite")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(ResultKeeper(config))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """In a worker, keep the tests of the suite whose units have not passed."""
    if not hasattr(config, "workerinput"):
        return
    is_by_module, passed = config.workerinput["is_by_module"], set(config.workerinput["passed_units"])
    tests_dir = config.rootpath / "tests"
    lines = (tests_dir / "release-paths.txt").read_text().splitlines()
    release_paths = [tests_dir / line for line in lines if line and not line.startswith("#")]
    units = {item: get_unit(item.nodeid, is_by_module=is_by_module) for item in items}
    scheduled = {
        item
        for item in items
        if item.get_closest_marker("long") and not any(map(item.path.is_relative_to, release_paths))
    }
    if config.getoption("--suite") == "release":
        items[:] = [item for item in items if item not in scheduled]
    elif config.getoption("--suite") == "scheduled":
        scheduled_units = {units[item] for item in scheduled}
        items[:] = [item for item in items if units[item] in scheduled_units]
    items[:] = [item for item in items if units[item] not in passed]


def get_unit(test_id: str, *, is_by_module: bool) -> str:
    return test_id.partition("::")[0] if is_by_module else test_id


class ResultKeeper:
    """Saves the result of each unit in the main process, once the last of its tests has ended."""

    def __init__(self, config: pytest.Config) -> None:
        self._checkout = config.rootpath
        self._file: Path = config.getoption("--results")
        self._is_by_module = config.getoption("dist") == "loadfile"
        # A worker that replaces a crashed one must collect the same tests, so the file is read only once.
        self._passed_units = [result.unit for result in read_results(self._file) if result.outcome == "passed"]
        self._test_counts: Counter[str] = Counter()
        self._reports: defaultdict[str, list[pytest.TestReport]] = defaultdict(list)
        self._unsaved: list[Result] = []
        self._saved_at = 0.0

    def pytest_configure_node(self, node: WorkerController) -> None:
        node.workerinput |= {"is_by_module": self._is_by_module, "passed_units": self._passed_units}

    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        self._test_counts = Counter(get_unit(test_id, is_by_module=self._is_by_module) for test_id in ids)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        unit = get_unit(report.nodeid, is_by_module=self._is_by_module)
        reports = self._reports[unit]
        reports.append(report)
        # A test whose worker has crashed has no teardown.
        if sum(report.when not in ("setup", "call") for report in reports) < self._test_counts[unit]:
            return
        outcomes = {report.outcome for report in reports}
        outcome = next(outcome for outcome in ("failed", "skipped", "passed") if outcome in outcomes)
        self._unsaved.append(Result(outcome, sum(report.duration for report in reports), unit))
        if self._is_by_module or time.monotonic() - self._saved_at > SAVE_INTERVAL_SECONDS:
            self._save()

    def pytest_sessionfinish(self) -> None:
        self._save()

    def _save(self) -> None:
        results, self._unsaved = self._unsaved, []
        if results and find_tested_commit(self._checkout) != self._file.parent.name:
            pytest.exit("the checkout has changed, so the latest results do not count")
        append_results(self._file, results)
        self._saved_at = time.monotonic()
