"""The workstation's part of a rollback plan, and what it advises if that part is skipped."""

import re

import pytest

from tests.support import enrollment
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import type_bundlegen

RESTORE = f"restore cluster.yaml --snapshot sha256:{'5' * 64}"
CHANGES = {
    "restore": (RESTORE, {}),
    "renew": ("renew cluster.yaml", {}),
    "replace": ("replace cluster.yaml infra2", {}),
    "rotate-ca": ("rotate-ca cluster.yaml", {}),
    "configure": ("build cluster.yaml", {"etcd": {"extraArgs": {"snapshot-count": "5000"}}}),
    "upgrade": ("build cluster.yaml", {"kubernetesVersion": "v1.35.10"}),
    "add": ("build cluster.yaml", {"hosts": make_spec_data(4)["hosts"]}),
    "remove": ("build cluster.yaml", {"hosts": make_spec_data(2)["hosts"]}),
}
SPEC = make_spec_data(3, kubernetesVersion="v1.35.9")


def build_and_roll_back(directory, operation):
    """Build a second change, and write the receipts of a host that has run it and rolled it back."""
    command, edits = CHANGES[operation]
    write_spec(directory, SPEC)
    type_bundlegen(directory, "build cluster.yaml")
    write_spec(directory, SPEC | edits)
    type_bundlegen(directory, command)
    change = directory / f"out/prod/2-{operation}"
    host = max(bundle.stem for bundle in change.glob("*.run"))
    enrollment.write_receipt(directory / "drive/1.json", change, host, verb="rollback", outcome="rolled-back")
    return change


@pytest.mark.parametrize("operation", CHANGES)
def test_next_change_builds_on_the_one_before_after_the_last_steps_of_the_rollback_plan(tmp_path, operation):
    record = (build_and_roll_back(tmp_path, operation) / "CHANGE.md").read_text()
    plan = record.partition("\n## Rollback plan\n")[2].partition("\n## ")[0]
    reconcile, withdraw, backup = re.findall(r"On the workstation, run: `bundlegen ([^`]*)`", plan)
    type_bundlegen(tmp_path, re.sub(r"/mnt/usb/\S+", "drive", reconcile), 6)
    type_bundlegen(tmp_path, withdraw)
    assert backup.startswith("backup ")
    assert ("revert any edits" in plan) == bool(CHANGES[operation][1])
    write_spec(tmp_path, SPEC)
    assert "rolled back" not in type_bundlegen(tmp_path, "renew cluster.yaml") + type_bundlegen(tmp_path, "status")
    assert '"after": "create"' in (tmp_path / "out/prod/3-renew/change.json").read_text()


def test_restore_that_was_rolled_back_but_not_withdrawn_is_never_advised(tmp_path):
    build_and_roll_back(tmp_path, "restore")
    withdraw = "bundlegen withdraw cluster.yaml --change 2-restore"
    assert withdraw in type_bundlegen(tmp_path, "reconcile cluster.yaml drive", 6)
    assert "--change 2-restore" in type_bundlegen(tmp_path, "status")
    output = type_bundlegen(tmp_path, "renew cluster.yaml")
    assert "run its bundles first" not in output
    for command in re.search(rf"bundlegen withdraw \S+ --change 3-renew && {withdraw}", output)[0].split(" && "):
        type_bundlegen(tmp_path, command.removeprefix("bundlegen "))
    assert "rolled back" not in type_bundlegen(tmp_path, "renew cluster.yaml")
