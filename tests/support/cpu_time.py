"""A pytest plugin that measures the CPU time of each test, including that of the processes that it waits for.

Wall time depends on what else the machine does, but CPU time is what limits ``make test``. A shared fixture counts for
the first test that uses it. The processes on end-to-end hosts are not children of pytest, and do not count.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest
from _pytest.terminal import TerminalReporter

SHOWN_FILES = 15


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--cpu-times", metavar="FILE", help="append the CPU time of each test to this file")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(CpuTime())


class CpuTime:
    """Attaches the CPU time to each report, which also carries it from an xdist worker to the main process."""

    def __init__(self) -> None:
        self.seconds_by_test: Counter[str] = Counter()
        self._previous = 0.0

    def pytest_runtest_logstart(self) -> None:
        self._previous = _read_cpu_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        current = _read_cpu_seconds()
        report.cpu_seconds = current - self._previous
        self._previous = current
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.seconds_by_test[report.nodeid] += getattr(report, "cpu_seconds", 0)

    def pytest_terminal_summary(self, terminalreporter: TerminalReporter, config: pytest.Config) -> None:
        path = config.getoption("--cpu-times")
        if not path or hasattr(config, "workerinput"):
            return
        seconds_by_file: Counter[str] = Counter()
        with Path(path).open("a", encoding="utf-8") as file:
            for test, seconds in self.seconds_by_test.most_common():
                seconds_by_file[test.partition("::")[0]] += seconds
                file.write(f"{seconds:.2f}\t{test}\n")
        terminalreporter.write_sep("=", f"CPU time: {seconds_by_file.total():.0f} s; every test is listed in {path}")
        for name, seconds in seconds_by_file.most_common(SHOWN_FILES):
            terminalreporter.write_line(f"{seconds:6.1f} s  {name}")


def _read_cpu_seconds() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system
