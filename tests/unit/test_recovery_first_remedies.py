"""The diagnosis prints a remedy only where it can work: for a full database, and for data that is out of place."""

import pytest

from tests.support.recovery.broken_sites import break_site, edit_report, list_commands

FULL_OF_KEYS = {"bytes_in_use": 990, "key_count": 100, "revision": 120}
PUT_BACK = "Put this member's own data back"


def list_remedies(rehearsal, **usage):
    for report in list(rehearsal.reports):
        edit_report(rehearsal, report.host, etcd=report.etcd.model_copy(update=usage))
    return [command for command in list_commands(rehearsal.diagnose()) if "health" not in command]


def test_quota_is_raised_without_downtime_if_little_can_be_reclaimed():
    rehearsal = break_site("database_full")
    assert list_remedies(rehearsal, **FULL_OF_KEYS)[:5] == [
        "bundlegen build SPEC --quiet",
        *(f"sh {name}.run" for name in ("db1", "db2", "db3")),
        "/usr/local/sbin/bundlegen-etcdctl alarm disarm",
    ]
    assert "quota-backend-bytes in etcd.extraArgs to 2000" in rehearsal.diagnoses[-1].steps[0].description


def test_quota_is_raised_with_accepted_downtime_before_a_lost_member_is_replaced():
    commands = list_remedies(break_site("database_full", "host_switched_off db3", lost=["db3"]), **FULL_OF_KEYS)
    assert commands[1:5] == [
        *(f"sh {name}.run -- --accept-downtime" for name in ("db1", "db2")),
        "/usr/local/sbin/bundlegen-etcdctl alarm disarm",
        "bundlegen replace SPEC db3 --quiet",
    ]


def test_alarm_is_cleared_after_the_last_member_has_caught_up():
    """The missed change may be the one that raises the quota, without which the alarm returns at once."""
    commands = list_remedies(break_site("change_ran_on_some_hosts db2", "database_full"), **FULL_OF_KEYS)
    assert (commands[-2].startswith("sh db"), commands[-1].endswith("alarm disarm")) == (True, True)


@pytest.mark.parametrize(
    ("usage", "is_reclaimed"),
    [
        ({"bytes_in_use": 500}, True),
        ({"revision": 1000}, True),
        ({"revision": 1000, "compacted_revision": 950}, False),
        ({"bytes_in_use": 0, "key_count": 0, "revision": 0}, True),
    ],
    ids=["fragmented", "long history", "compacted", "unknown"],
)
def test_maintenance_is_printed_only_if_it_may_free_enough(usage, is_reclaimed):
    commands = list_remedies(break_site("database_full"), **FULL_OF_KEYS | usage)
    assert ("/usr/local/sbin/bundlegen-maintain" in commands) == is_reclaimed


@pytest.mark.parametrize(
    "faults",
    [["data_moved_elsewhere db2"], ["data_hidden_by_a_mount db2"], ["majority_moved_its_data_elsewhere"]],
    ids=["one", "hidden", "majority"],
)
def test_own_data_is_put_back_instead_of_a_rejoin_or_a_restore(faults):
    rehearsal = break_site(*faults)
    member_ids = dict(rehearsal.model.listed)
    assert rehearsal.recover() == "healthy"
    assert any(step.description.startswith(PUT_BACK) for step in rehearsal.diagnoses[0].steps)
    assert rehearsal.model.listed == member_ids


@pytest.mark.parametrize("reason", ["given up", "older than the record", "of another member", "damaged"])
def test_data_that_cannot_be_the_members_latest_is_not_offered(reason):
    rehearsal = break_site("data_moved_elsewhere db2", lost=["db2"] if reason == "given up" else [])
    report = next(report for report in rehearsal.reports if report.host == "db2")
    (data,) = report.other_data
    edits = {"of another member": {"member_id": "abc"}, "damaged": {"is_wal_damaged": True}}
    record = report.recorded_data.model_copy(update={"index": data.index + (reason == "older than the record")})
    edit_report(rehearsal, "db2", other_data=(data.model_copy(update=edits.get(reason, {})),), recorded_data=record)
    assert " rejoin" in list_commands(rehearsal.diagnose())[0]
