"""Following the hint that points to ``bundlegen diagnose``."""

import re
from pathlib import Path

from bundlegen.host_files.report_files import read_reports
from bundlegen.recovery.inputs.report import Report


def find_report_command(output: str) -> str:
    """Return the command that writes a report, from the first such hint in the output of a host script."""
    match = re.search(r"write a report for `bundlegen diagnose`: (.*)", output)
    assert match, output
    return match[1]


def read_report_file(file: Path, cluster: str = "prod") -> Report:
    """Return the facts in a report."""
    reports, rejected = read_reports([file], cluster)
    assert not rejected, rejected
    [(_, report)] = reports
    return report


def follow_diagnose_hint(host, output: str, cluster: str = "test") -> Report:
    """Run the hint's command in /media, where the bundles are, and return the facts of the report that it writes."""
    result = host.execute("/bin/bash", "-c", f"cd /media && {find_report_command(output)}")
    assert result.returncode == 0, result.stdout + result.stderr
    (file,) = host.path("/media").glob("*.report.txt")
    return read_report_file(file, cluster)
