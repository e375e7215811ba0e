"""Who is due for new certificates: what each host has counts, as far as receipts tell."""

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


def test_within(here: Path) -> None:
    before = read_stable_files(here)
    said = run_renew(here, "--within", "60d")
    told = json.loads(run(here, "renew", "cluster.yaml", "--within", "60d", "--json").stdout)
    assert (told["written"], told["operation"]) == (False, "renew")
    assert run(here, "plan", "cluster.yaml", "renew", "--within", "60d").stdout.startswith("Nothing to renew: ")
    assert read_stable_files(here) == before
    run_renew(here, "infra0")
    import_fake_receipts(here, "4-renew", 0)
    # Eleven months on, and as the option is written for kubeadm.
    said = run_renew(here, "--within", "1440h", later=330 * 24)
    said = run(here, "renew", "cluster.yaml", "--within", "soon").stderr
    assert "--within" in said


def test_within_takes_those_that_are_due(here: Path) -> None:
    run_renew(here, "infra0", later=200 * 24)
    assert "  renew infra1, infra2\n" in run_renew(here, "--within", "60d", later=330 * 24)


def test_who_gets_no_bundle_gets_no_certificates(here: Path) -> None:
    """The store would take them for what that host has, and its own would expire unnoticed."""
    import_fake_receipts(here, "create", 0, 1, 2)
    ends = [run(here, "status", "prod", "--json").stdout]
    shutil.rmtree(here / "pki/prod/hosts/infra2")
    hosts = hosts_with_extra_san(1, "etcd1.example.net")["hosts"]
    edit_spec(here, **HEARTBEAT_200, hosts=[{**hosts[0], "extraSANs": ["etcd0.example.net"]}, *hosts[1:]])
    build(here)
    assert not (here / "pki/prod/hosts/infra2").exists()
    ends.append(run(here, "status", "prod", "--json").stdout)
    assert len({json.loads(each)["clusters"][0]["hosts"][2]["firstExpiry"] for each in ends}) == 1
    assert "  renew infra2\n" in run_renew(here, "--within", "60d")


def test_a_renewal_that_a_host_did_not_run_is_missed(here: Path) -> None:
    import_fake_receipts(here, "create", 0, 1, 2)
    run_renew(here, later=200 * 24)
    import_fake_receipts(here, "4-renew", 0, 2)
    before = read_stable_files(here)
    done = run(here, "renew", "cluster.yaml", "--within", "400d")
    assert done.returncode == 6
    assert "no receipt shows that infra1 ran 4-renew" in done.stderr
    assert run(here, "renew", "cluster.yaml", "infra0", "--within", "400d").stdout.startswith("Nothing to renew: ")
    assert read_stable_files(here) == before
