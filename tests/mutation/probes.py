"""A pytest plugin that records which probes of ``tests.mutation.rerun`` each passing test reaches."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from _pytest.terminal import TerminalReporter

# Only a sandbox has this directory, and no test looks at it.
SANDBOX_PROBE_DIR = "/sys/probes"
PROBE_DIR_VARIABLE = "BUNDLEGEN_PROBE_DIR"
RESULT_FILE = "probes.json"


@pytest.fixture(autouse=True)
def _collect_probes(
    _check_for_leaks: None,
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    monkeypatch: pytest.MonkeyPatch,
) -> Iterator[None]:
    if "host" in request.fixturenames:
        directory = request.getfixturevalue("host").path(SANDBOX_PROBE_DIR)
    else:
        directory = tmp_path_factory.mktemp("probes") / "reached"
        monkeypatch.setenv(PROBE_DIR_VARIABLE, str(directory))
    directory.mkdir()
    yield
    request.node.user_properties.append(("probes", [int(file.name) for file in directory.iterdir()]))


def pytest_terminal_summary(terminalreporter: TerminalReporter, config: pytest.Config) -> None:
    """Write the probes of each test to RESULT_FILE, with the fastest test first."""
    if hasattr(config, "workerinput"):
        return
    teardowns = [report for report in terminalreporter.stats.get("", ()) if report.when == "teardown"]
    probes = {report.nodeid: dict(report.user_properties).get("probes", []) for report in teardowns}
    passed = sorted(terminalreporter.stats.get("passed", ()), key=lambda report: report.duration)
    Path(RESULT_FILE).write_text(json.dumps({report.nodeid: probes.get(report.nodeid, []) for report in passed}))
