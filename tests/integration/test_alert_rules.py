"""The Prometheus alert rules in examples/."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import yaml

from bundlegen.bundle import install_script
from tests.support.builds import ROOT
from tests.support.manual import read_example

RULES = (ROOT / "examples/alert-rules.yml").read_text(encoding="utf-8")
HEALTHY_VALUES = {
    "member_serves": "1x200",
    "data_replaced": "0x200",
    "checks_failed": "0x200",
    "checks_warned": "0x200",
    "database_bytes": "1000000x200",
    "database_in_use_bytes": "1000x200",
    "quota_bytes": "2147483648x200",
    "data_disk_free_bytes": "50000000000x200",
    "wal_fsyncs_total": "0+1000x200",
    "wal_slow_fsyncs_total": "0+10x200",
    "snapshot_deadline_seconds": "0+60x200",
}
HEALTHY_ETCD_VALUES = {
    "up": "1x200",
    "etcd_server_has_leader": "1x200",
    "etcd_server_leader_changes_seen_total": "1x200",
}


def format_series(name: str) -> str:
    return f'{name}{{job="etcd"}}' if name in HEALTHY_ETCD_VALUES else f"bundlegen_health_{name}"


def test_rules_use_only_metrics_that_health_writes() -> None:
    written = re.findall(r"^  (\w+) '", install_script.load_script_parts()["health/member_metrics.sh"], re.MULTILINE)
    assert set(HEALTHY_VALUES) <= set(re.findall(r"bundlegen_health_(\w+)", RULES)) <= set(written)


def test_promtool_accepts_the_rules_and_each_fault_fires_its_alert(promtool: Path, tmp_path: Path) -> None:
    faults = {
        None: {},
        "EtcdMemberDown": {"up": "0x200"},
        "EtcdNoLeader": {"etcd_server_has_leader": "0x200"},
        "EtcdFrequentElections": {"etcd_server_leader_changes_seen_total": "0+1x200"},
        "EtcdMemberNotServing": {"member_serves": "0x200"},
        "EtcdDataReplaced": {"data_replaced": "1x200"},
        "EtcdHealthCheckFailed": {"checks_failed": "1x200"},
        "EtcdHealthCheckWarning": {"checks_warned": "1x200"},
        "EtcdDatabaseNearQuota": {"database_bytes": "2000000000x200", "database_in_use_bytes": "2000000000x200"},
        "EtcdDatabaseFragmented": {"database_bytes": "500000000x200"},
        "EtcdDataDiskNearlyFull": {"data_disk_free_bytes": "1000000x200"},
        "EtcdDiskSlow": {"wal_slow_fsyncs_total": "0+600x200"},
        "EtcdSnapshotTooOld": {"snapshot_deadline_seconds": "0x200"},
    }
    tests = [
        {
            "input_series": [
                {"series": format_series(name), "values": values}
                for name, values in (HEALTHY_VALUES | HEALTHY_ETCD_VALUES | fault).items()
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
    (tmp_path / "alert-rules.yml").write_text(RULES)
    (tmp_path / "prometheus.yml").write_text(read_example("prometheus.yml"))
    (tmp_path / "tests.yml").write_text(yaml.safe_dump({"rule_files": ["alert-rules.yml"], "tests": tests}))
    for arguments in (("check", "config", "prometheus.yml"), ("test", "rules", "tests.yml")):
        result = subprocess.run([promtool, *arguments], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
