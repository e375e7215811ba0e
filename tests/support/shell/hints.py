"""The hint that points to ``bundlegen diagnose``, and the reports that it leads to."""

from pathlib import Path

from bundlegen.host_files.report_files import read_reports
from bundlegen.recovery.inputs.report import Report

DIAGNOSE_HINT = "write a report for `bundlegen diagnose`: on the workstation, run bundlegen report cluster.yaml"


def read_report_file(file: Path, cluster: str = "prod") -> Report:
    """Return the facts in a report."""
    reports, rejected = read_reports([file], cluster)
    assert not rejected, rejected
    [(_, report)] = reports
    return report
