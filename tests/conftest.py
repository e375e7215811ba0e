"""Shared pytest setup: tier markers, isolation guards, and failure on skips in CI."""

from __future__ import annotations

import gc
import os
import shutil
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Generator, Iterator, Mapping, Sequence
from importlib.metadata import version
from pathlib import Path
from typing import NoReturn

import pytest
from _pytest.terminal import TerminalReporter
from hypothesis import HealthCheck, settings

# Without shared bytecode, every worker and every subprocess would compile the package and the tests again.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)

# Garbage is collected after each test, so frequent collections during a test would only cost time.
gc.set_threshold(200_000, 20, 50)

# Results must not depend on the speed of the machine, or on randomness in CI.
settings.register_profile(
    "bundlegen",
    deadline=None,
    derandomize=os.environ.get("CI") == "true",
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("bundlegen")

# pytest reports the operands of a failed assertion only in the modules that it rewrites.
pytest.register_assert_rewrite("tests.support")

pytest_plugins = ("tests.support.cpu_time",)

TESTS = Path(__file__).parent
MAIN_PATHS = [TESTS / line for line in (TESTS / "main-paths.txt").read_text().splitlines() if line[:1] not in "#"]

# With CI=true, a skip in these tiers is a failure, so that a missing tool cannot produce a passing run.
MUST_RUN = ("e2e", "lint", "packaging")

SHOWN_PACKAGES = ("cryptography", "pydantic", "Jinja2", "PyYAML", "docopt-ng")
SHOWN_TOOLS = (("makeself", "--version"), ("openssl", "version"), ("shfmt", "--version"), ("bash", "--version"))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tiers", metavar="FILE", help="append a line for each tier to this file")
    parser.addoption("--part", choices=("main", "rest"), help="collect only the files in main-paths.txt, or the others")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out the test files of the other part."""
    part = config.getoption("--part")
    if part is None or not collection_path.match("test_*.py"):
        return None
    is_main = any(map(collection_path.is_relative_to, MAIN_PATHS))
    return None if is_main == (part == "main") else True


def pytest_report_header() -> list[str]:
    """Report the versions of the packages and tools that affect the results."""
    packages = ", ".join(f"{name} {version(name)}" for name in SHOWN_PACKAGES)
    return [f"packages: {packages}", f"tools: {', '.join(_tool_versions())}"]


def _tool_versions() -> Iterator[str]:
    for name, argument in SHOWN_TOOLS:
        if shutil.which(name) is None:
            yield f"{name} missing"
            continue
        result = subprocess.run([name, argument], capture_output=True, text=True, check=False)
        first_line = (result.stdout.splitlines() or ["?"])[0]
        yield (
            first_line if first_line.lower().startswith(("openssl", "makeself", "gnu bash")) else f"{name} {first_line}"
        )


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark each test with the name of its directory below tests/."""
    for item in items:
        if tier := _tier(item.path):
            item.add_marker(getattr(pytest.mark, tier))


def _tier(path: Path) -> str:
    parts = path.relative_to(TESTS).parts if path.is_relative_to(TESTS) else ()
    return parts[0] if len(parts) > 1 else ""


def pytest_terminal_summary(terminalreporter: TerminalReporter, config: pytest.Config) -> None:
    """Print the outcome counts and the total test duration of each tier."""
    if hasattr(config, "workerinput"):  # An xdist worker sees only its own tests.
        return
    lines = list(_tier_lines(terminalreporter.stats))
    for line in lines:
        terminalreporter.write_line(line)
    if summary_path := config.getoption("--tiers"):
        with Path(summary_path).open("a", encoding="utf-8") as file:
            file.writelines(f"{line}\n" for line in lines)


def _tier_lines(stats: Mapping[str, Sequence[object]]) -> Iterator[str]:
    counts: dict[str, Counter[str]] = {}
    seconds: Counter[str] = Counter()
    for outcome, reports in stats.items():
        for report in reports:
            if isinstance(report, pytest.TestReport | pytest.CollectReport):
                tier = report.nodeid.removeprefix("tests/").partition("/")[0] or "tests"
                counts.setdefault(tier, Counter())["failed" if outcome == "error" else outcome] += 1
                seconds[tier] += int(1000 * getattr(report, "duration", 0))
    for tier, count in sorted(counts.items()):
        parts = ", ".join(f"{count[outcome]:5} {outcome}" for outcome in ("passed", "failed", "skipped"))
        yield f"{tier:11} {parts}, {seconds[tier] / 1000:6.0f} s"


def _skips_fail(path: Path) -> bool:
    return os.environ.get("CI") == "true" and _tier(path) in MUST_RUN


def _as_failure(report: pytest.TestReport | pytest.CollectReport) -> None:
    reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
    report.outcome = "failed"
    report.longrepr = f"this test must not be skipped in CI: {reason}"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped and not hasattr(report, "wasxfail") and _skips_fail(item.path):
        _as_failure(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    if report.skipped and _skips_fail(collector.path):
        _as_failure(report)
    return report


def pytest_collection_finish() -> None:
    """Freeze existing objects, so that the garbage collection after each test is fast."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _check_for_leaks() -> Iterator[None]:
    """Fail a test that leaves the environment, working directory or umask changed.

    Garbage is collected here so that the ResourceWarning of a leaked process, pipe or file fails this test, not a later
    one. The surviving objects are frozen to keep the next collection fast.
    """
    before = (dict(os.environ), Path.cwd(), _umask())
    yield
    gc.collect()
    gc.freeze()
    after = (dict(os.environ), Path.cwd(), _umask())
    for state in (before[0], after[0]):
        state.pop("PYTEST_CURRENT_TEST", None)
    assert after == before


def _umask() -> int:
    current = os.umask(0o077)
    os.umask(current)
    return current


@pytest.fixture(autouse=True)
def _forbid_io_in_unit_tests(
    _check_for_leaks: None, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Fail a unit test that starts a subprocess or opens a socket.

    Depending on ``_check_for_leaks`` makes that check run after monkeypatch has undone its changes.
    """
    if request.node.get_closest_marker("unit") is None:
        return

    def refuse(*_args: object, **_kwargs: object) -> NoReturn:
        pytest.fail("a unit test started a subprocess or opened a socket", pytrace=True)

    monkeypatch.setattr(subprocess, "Popen", refuse)
    monkeypatch.setattr(socket, "socket", refuse)
    monkeypatch.setattr(os, "system", refuse)
