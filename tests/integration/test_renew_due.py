"""Selection of hosts by ``renew --within``, based on the certificates that receipts show to be installed."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from tests.support.builds import build_cluster_in_process as build
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import (
    HEARTBEAT_200,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_stable_files,
    run_renew,
)


def test_within_builds_nothing_until_certificates_are_due(workdir: Path) -> None:
    before = read_stable_files(workdir)
    assert run_renew(workdir, "--within", "60d").startswith("Nothing to renew: ")
    output = json.loads(run(workdir, "renew", "cluster.yaml", "--within", "60d", "--json").stdout)
    assert (output["written"], output["operation"]) == (False, "renew")
    assert run(workdir, "plan", "cluster.yaml", "renew", "--within", "60d").stdout.startswith("Nothing to renew: ")
    assert read_stable_files(workdir) == before
    run_renew(workdir, "infra0")
    import_fake_receipts(workdir, "4-renew", 0)
    # Eleven months later, with the duration in hours as kubeadm writes it.
    assert "5-renew" in run_renew(workdir, "--within", "1440h", later=330 * 24)
    assert "--within" in run(workdir, "renew", "cluster.yaml", "--within", "soon").stderr


def test_within_selects_only_hosts_that_are_due(workdir: Path) -> None:
    run_renew(workdir, "infra0", later=200 * 24)
    assert "  renew infra1, infra2\n" in run_renew(workdir, "--within", "60d", later=330 * 24)


def test_host_without_bundle_gets_no_new_certificates(workdir: Path) -> None:
    """The store would treat them as installed, and the host's real certificates would expire unnoticed."""
    import_fake_receipts(workdir, "create", 0, 1, 2)
    reports = [run(workdir, "status", "prod", "--json").stdout]
    shutil.rmtree(workdir / "pki/prod/hosts/infra2")
    hosts = hosts_with_extra_san(1, "etcd1.example.net")["hosts"]
    edit_spec(workdir, **HEARTBEAT_200, hosts=[{**hosts[0], "extraSANs": ["etcd0.example.net"]}, *hosts[1:]])
    build(workdir)
    assert not (workdir / "pki/prod/hosts/infra2").exists()
    reports.append(run(workdir, "status", "prod", "--json").stdout)
    assert len({json.loads(report)["clusters"][0]["hosts"][2]["firstExpiry"] for report in reports}) == 1
    assert "  renew infra2\n" in run_renew(workdir, "--within", "60d")


def test_within_exits_6_when_host_missed_renewal(workdir: Path) -> None:
    import_fake_receipts(workdir, "create", 0, 1, 2)
    run_renew(workdir, later=200 * 24)
    import_fake_receipts(workdir, "4-renew", 0, 2)
    before = read_stable_files(workdir)
    result = run(workdir, "renew", "cluster.yaml", "--within", "400d")
    assert result.returncode == 6
    assert "no receipt shows that infra1 ran 4-renew" in result.stderr
    assert run(workdir, "renew", "cluster.yaml", "infra0", "--within", "400d").stdout.startswith("Nothing to renew: ")
    assert read_stable_files(workdir) == before
