"""The diagnosis of a cluster in which a downgrade of etcd is enabled."""

import pytest

from bundlegen.recovery.inputs.verdicts import Check, FailedRun
from bundlegen.store.entries import Request
from tests.support.recovery.broken_sites import edit_report, list_commands, list_kinds
from tests.support.recovery.model import Model
from tests.support.recovery.rehearsal import Rehearsal
from tests.support.site_choices import PLAIN_SITE

CANCEL = "/usr/local/sbin/bundlegen-etcdctl downgrade cancel"
WARNING = Check(name="cluster-version", verdict="warning", code="cluster-version", kind="note", text="is enabled")


class UpgradableModel(Model):
    etcd_tag = "3.6.14-0"

    def describe_cluster(self):
        cluster = super().describe_cluster()
        return cluster.model_copy(update={"etcd": cluster.etcd.model_copy(update={"image_tag": self.etcd_tag})})


def upgrade_site(fault="", *, tag="3.7.1-0", rolled_back=(), is_enabled=True):
    """Upgrade a site, let a fault strike db1, and report everywhere. Members that were rolled back see no downgrade."""
    model = UpgradableModel(PLAIN_SITE._replace(members=3))
    model.etcd_tag = tag
    upgrade = model.build(Request())
    for machine in model.machines:
        if machine.host not in rolled_back:
            model.mark_installed(machine, machine.host, upgrade)
    rehearsal = Rehearsal(model)
    if fault:
        rehearsal.strike(fault, "db1")
    rehearsal.collect_reports()
    for report in rehearsal.reports:
        if is_enabled and report.etcd.has_leader and report.host not in rolled_back:
            edit_report(rehearsal, report.host, checks=(*report.checks, WARNING))
    return rehearsal


@pytest.mark.parametrize(
    ("fault", "repair"),
    [
        ("wal_damaged", " rejoin "),
        ("host_replaced_by_blank_machine", "bundlegen replace "),
        ("member_stopped", "kubelet"),
    ],
)
def test_downgrade_is_canceled_before_a_member_is_repaired(fault, repair):
    recovery = upgrade_site(fault).diagnose()
    first, *later = list_commands(recovery)
    assert (recovery.outcome, first) == ("recoverable", CANCEL)
    assert any(repair in command for command in later)
    assert "downgrade" in list_kinds(recovery)
    assert any("rollback plan of 2-upgrade" in note for note in recovery.notes)


def test_downgrade_is_canceled_on_a_member_whose_etcdctl_has_the_command():
    recovery = upgrade_site("wal_damaged", rolled_back=["db2"]).diagnose()
    assert [step.target.name for step in recovery.steps if step.command == CANCEL] == ["db3"]


def test_rejoin_that_has_failed_during_the_downgrade_is_repeated():
    rehearsal = upgrade_site("wal_damaged")
    edit_report(rehearsal, "db1", failed_runs=(FailedRun(verb="rejoin", exit_code=13, error="discovery failed"),))
    assert " rejoin " in list_commands(rehearsal.diagnose())[1]


def test_downgrade_that_no_rollback_can_end_is_canceled():
    recovery = upgrade_site(tag="3.6.17-0").diagnose()
    assert (recovery.outcome, list_commands(recovery)[0]) == ("recoverable", CANCEL)
    assert not any("rollback plan" in note for note in recovery.notes)


@pytest.mark.parametrize("rolled_back", [[], ["db1"]])
def test_rollback_that_can_go_on_is_left_to_the_operator(rolled_back):
    recovery = upgrade_site(rolled_back=rolled_back).diagnose()
    assert (recovery.outcome, recovery.steps) == ("needs-input", ())
    assert "rollback plan of 2-upgrade" in recovery.findings[-1].message
    assert CANCEL in recovery.findings[-1].message


def test_steps_that_upgrade_a_host_again_name_the_way_back():
    recovery = upgrade_site(rolled_back=["db1", "db2"], is_enabled=False).diagnose()
    assert any("rollback plan of 2-upgrade" in note for note in recovery.notes)


def test_repair_without_a_downgrade_cancels_none():
    recovery = upgrade_site("wal_damaged", is_enabled=False).diagnose()
    assert " rejoin " in list_commands(recovery)[0]
    assert "downgrade" not in list_kinds(recovery)
