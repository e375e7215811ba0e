"""The Prometheus alert rules in examples/."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from bundlegen.bundle import install_script
from tests.support.builds import ROOT

RULES = (ROOT / "examples/alert-rules.yml").read_text(encoding="utf-8")
HEALTHY_VALUES = {
    "member_serves": "1x200",
    "checks_failed": "0x200",
    "checks_warned": "0x200",
    "database_bytes": "1000000x200",
    "database_in_use_bytes": "1000x200",
    "quota_bytes": "2147483648x200",
    "data_disk_free_bytes": "50000000000x200",
    "wal_fsyncs_total": "0+1000x200",
    "wal_slow_fsyncs_total": "0+10x200",
}


def test_rules_use_only_metrics_that_health_writes() -> None:
    written = re.findall(r"^  (\w+) '", install_script.load_script_parts()["health/member_metrics.sh"], re.MULTILINE)
    assert set(HEALTHY_VALUES) <= set(re.findall(r"bundlegen_health_(\w+)", RULES)) <= set(written)


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool (Debian package prometheus) is not installed")
def test_promtool_accepts_the_rules_and_each_fault_fires_its_alert(tmp_path: Path) -> None:
    faults = {
        None: {},
        "EtcdMemberNotServing": {"member_serves": "0x200"},
        "EtcdHealthCheckFailed": {"checks_failed": "1x200"},
        "EtcdHealthCheckWarning": {"checks_warned": "1x200"},
        "EtcdDatabaseNearQuota": {"database_bytes": "2000000000x200", "database_in_use_bytes": "2000000000x200"},
        "EtcdDatabaseFragmented": {"database_bytes": "500000000x200"},
        "EtcdDataDiskNearlyFull": {"data_disk_free_bytes": "1000000x200"},
        "EtcdDiskSlow": {"wal_slow_fsyncs_total": "0+600x200"},
    }
    tests = [
        {
            "input_series": [
                {"series": f"bundlegen_health_{name}", "values": values}
                for name, values in (HEALTHY_VALUES | fault).items()
            ],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": "3h",
                    "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if alert else [],
                }
            ],
            "interval": "1m",
        }
        for alert, fault in faults.items()
    ]
    (tmp_path / "rules.yml").write_text(RULES)
    (tmp_path / "tests.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": tests}))
    for arguments in (("check", "rules", "rules.yml"), ("test", "rules", "tests.yml")):
        result = subprocess.run(["promtool", *arguments], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
