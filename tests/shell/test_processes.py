"""Limits on the number of processes that the installer starts."""

import pytest

from tests.bench.processes import everything, traced
from tests.support.shell.sandbox import Sandbox

LIMITS = {"install": 500, "second": 150, "health": 150}


def _trace_runs(tmp_path):
    """Trace a full install, a repeated install and a health report.

    The installer polls while it waits, so it starts more processes on a busy machine. Up to three attempts are made.
    """
    for attempt in range(3):
        with Sandbox(tmp_path / f"sandbox{attempt}") as host:
            payload = everything(host)
            runs = {
                "install": traced(host, host.unpack(payload)),
                "second": traced(host, host.unpack(payload)),
                "health": traced(host, host.unpack(payload), "health"),
            }
        print(f"install {attempt + 1}: {runs['install'].processes} processes")
        if all(run.processes <= LIMITS[name] for name, run in runs.items()):
            break
    return runs


@pytest.mark.long("make bench also measures this")
def test_process_count_stays_within_limits(tmp_path):
    runs = _trace_runs(tmp_path)
    for name, run in runs.items():
        print(f"{name}: {run.processes} processes, {dict(run.programs.most_common())}")
        assert run.returncode == 0, run.stderr
        assert 20 < run.processes <= LIMITS[name]
