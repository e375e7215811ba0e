"""How many processes the installer starts."""

import pytest

from tests.bench.processes import everything, traced
from tests.support.shell.sandbox import Sandbox

LIMITS = {"install": 500, "second": 150, "health": 150}


def _runs(tmp_path):
    """An install with all there is, a second run, and the health report.

    A run asks again while it waits, so a busy machine adds to its processes: of up to three installs the least counts.
    """
    for attempt in range(3):
        with Sandbox(tmp_path / f"sandbox{attempt}") as host:
            payload = everything(host)
            found = {
                "install": traced(host, host.unpack(payload)),
                "second": traced(host, host.unpack(payload)),
                "health": traced(host, host.unpack(payload), "health"),
            }
        print(f"install {attempt + 1}: {found['install'].processes} processes")
        if all(run.processes <= LIMITS[what] for what, run in found.items()):
            break
    return found


@pytest.mark.long("make bench measures the same")
def test_a_run_starts_few_processes(tmp_path):
    runs = _runs(tmp_path)
    for what, run in runs.items():
        print(f"{what}: {run.processes} processes, {dict(run.programs.most_common())}")
        assert run.returncode == 0, run.stderr
        assert 20 < run.processes <= LIMITS[what]
