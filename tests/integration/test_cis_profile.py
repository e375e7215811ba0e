"""Building changes with ``profile: cis``."""

import pytest

from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen

pytestmark = pytest.mark.long("tests/unit/test_cis_profile.py covers the generated files")

ACCOUNT_NOTICE = "creates the system user"


def build(directory, **fields):
    write_spec(directory, make_spec_data(controlPlane={"hosts": [{"name": "cp0", "address": "10.0.0.20"}]}, **fields))
    run_bundlegen(directory, "build", "cluster.yaml")


def test_profile_is_removed_and_added_by_changes_for_the_members_only(tmp_path):
    build(tmp_path, profile="cis")
    build(tmp_path)
    # Without another edit, this would be an exact revert, which needs receipts.
    build(tmp_path, profile="cis", backup={"keep": 3})
    changes = [tmp_path / "out/prod" / name for name in ("create", "2-configure", "3-configure")]
    assert [ACCOUNT_NOTICE in (change / "change.txt").read_text() for change in changes] == [True, False, True]
    assert [(change / "cp0.run").exists() for change in changes] == [True, False, False]
    assert [run_cli_in_process(tmp_path, "verify", str(change)).returncode for change in changes] == [0, 0, 0]


def test_record_does_not_say_that_etcd_keeps_running_when_the_profile_restarts_it(tmp_path):
    build(tmp_path)
    build(tmp_path, profile="cis")
    lines = (tmp_path / "out/prod/2-configure/CHANGE.md").read_text().splitlines()
    (restarts,) = (line for line in lines if line.startswith("| Restarts |"))
    assert "infra2: kubelet restarts. On infra0, infra1 and infra2: etcd restarts in a new Pod" in restarts
    assert not [line for line in lines if "etcd keeps running" in line and "etcd restarts" in line]
