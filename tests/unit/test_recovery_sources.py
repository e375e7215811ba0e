"""Which data a recovery keeps and what it claims, for reports that differ in a single fact."""

from datetime import timedelta
from functools import cache

import pytest

from bundlegen.recovery.assessment.cluster_state import survey_cluster
from bundlegen.recovery.assessment.members import Condition
from bundlegen.recovery.data import claims, rivals, sources
from bundlegen.recovery.inputs.copies import Form
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.planner import plan_recovery
from bundlegen.recovery.result import KnownLoss, NoLoss, UnknownLoss
from tests.support.recovery.model import Model
from tests.support.recovery.observations import describe_site
from tests.support.recovery.rehearsal import Rehearsal
from tests.support.site_choices import PLAIN_SITE

WRITTEN_AT = 1_000_000
AHEAD = {"data": {"index": 110}}
DAMAGED_WAL = {"data": {"is_wal_damaged": True}}
NO_DATA = {"data": None, "database": None}
SERVING = {"etcd": {"is_running": True, "has_leader": True}}


@cache
def report_stopped_cluster(members, *faults):
    rehearsal = Rehearsal(Model(PLAIN_SITE._replace(members=members)))
    for fault in (*faults, "all_members_stopped"):
        rehearsal.strike(fault)
    rehearsal.collect_reports()
    return describe_site(rehearsal.model), {report.host: report for report in rehearsal.reports}


def merge(facts, edits):
    """Return ``facts`` with nested fields replaced."""
    if not (isinstance(facts, dict) and isinstance(edits, dict)):
        return edits
    return facts | {name: merge(facts.get(name), value) for name, value in edits.items()}


def make_survey(members=3, lost=(), faults=(), **edits_by_host):
    """Survey stopped members at term 2 and index 100, of which db1 has one more entry that is not committed.

    ``edits_by_host`` has the facts to replace in each report, or None for a host without a report.
    """
    site, reports = report_stopped_cluster(members, *faults)
    edited = []
    for host, report in reports.items():
        if edits_by_host.get(host, {}) is None:
            continue
        position = {"term": 2, "index": 100 + (host == "db1"), "commit": 100, "modified_at": WRITTEN_AT}
        baseline = {"data": position, "database": {"applied_index": 100, "revision": 50, "modified_at": WRITTEN_AT}}
        facts = merge(merge(report.model_dump(by_alias=False), baseline), edits_by_host.get(host, {}))
        edited.append(Report.model_validate(facts))
    return survey_cluster(site, edited, frozenset(lost))


def get_ids(host):
    data = report_stopped_cluster(3)[1][host].data
    return {"cluster_id": data.cluster_id, "member_id": data.member_id}


def choose(**options):
    source = sources.choose_source(make_survey(**options))
    return source.copy.form, source.copy.report.host


def assess_restore(**options):
    survey = make_survey(**options)
    return type(claims.assess_restore(survey, sources.choose_source(survey)))


def make_snapshot(taken_at, revision=0, *, is_intact=True):
    return {"path": f"/{taken_at}.db", "taken_at": taken_at, "revision": revision, "is_intact": is_intact}


def is_called_reverted(survey):
    return "A majority of the voters" in plan_recovery(survey.site, survey.reports, ()).findings[-1].message


def list_conditions(survey):
    return [member.condition for member in survey.members]


def observe_peers(*views):
    """Return the edit that makes a member see these facts about db1, db2, and so on."""
    addresses = [member.address for member in make_survey(len(views)).members]
    return {"peers": [{"address": address, **view} for address, view in zip(addresses, views, strict=True)]}


def make_failed_snapshot(code):
    return {"failed_runs": [{"verb": "snapshot", "exit_code": 13, "code": code}]}


@pytest.mark.parametrize(
    ("edits", "host"),
    [
        ({}, "db2"),
        (make_failed_snapshot("unknown"), "db2"),
        (make_failed_snapshot("unreadable-data"), "db1"),
        (DAMAGED_WAL, "db1"),
        ({"data": {"is_database_outdated": True}}, "db1"),
        ({"etcd": {"errorClass": "database"}}, "db1"),
        ({"etcd": {"alarms": [{"type": "CORRUPT", "member_id": get_ids("db2")["member_id"]}]}}, "db1"),
        ({"etcd": {"alarms": [{"type": "NOSPACE", "member_id": get_ids("db2")["member_id"]}]}}, "db2"),
        ({"data": {"term": 1}}, "db1"),
        ({"data": {"cluster_id": "abc"}}, "db1"),
        ({"database": {"revision": 49}}, "db1"),
        ({"database": {"revision": 49, "applied_index": 99}}, "db2"),
    ],
)
def test_longest_wal_is_restored_unless_something_discredits_it(edits, host):
    assert choose(db2=merge(AHEAD, edits)) == (Form.DATA_DIR, host)


def test_data_that_was_given_up_is_never_restored():
    assert choose(db2=AHEAD, lost=["db2"]) == (Form.DATA_DIR, "db1")


@pytest.mark.parametrize(
    ("edits", "is_chosen"),
    [
        ({}, True),
        ({"data": None}, True),
        ({"database": {"applied_index": 101, "revision": 51}}, False),
        ({"database": {"revision": 50}}, False),
        ({"database": {"is_set_aside": True}}, False),
        ({"data": None, "recorded_data": None}, False),
        ({"failed_runs": [{"verb": "snapshot-without-wal", "exit_code": 13}]}, False),
    ],
)
def test_database_without_its_wal_is_restored_only_if_it_is_ahead_of_every_wal(edits, is_chosen):
    ahead = {**DAMAGED_WAL, "database": {"applied_index": 105, "revision": 55}}
    expected = (Form.DATABASE, "db2") if is_chosen else (Form.DATA_DIR, "db1")
    assert choose(db2=merge(ahead, edits)) == expected


def test_databases_are_compared_by_what_they_have_applied():
    applied = {**DAMAGED_WAL, "database": {"applied_index": 101, "revision": 51}}
    assert choose(db1=merge(AHEAD, DAMAGED_WAL), db2=DAMAGED_WAL, db3=applied) == (Form.DATABASE, "db3")


@pytest.mark.parametrize(
    ("edits", "is_chosen"),
    [
        ({}, True),
        ({"index": 101}, False),
        ({"index": 101, "term": 3}, False),
        ({"term": 1}, False),
        ({"is_wal_damaged": True}, False),
        ({"cluster_id": "abc"}, False),
    ],
)
def test_data_outside_the_data_directory_is_restored_only_if_it_goes_further(edits, is_chosen):
    other = {**get_ids("db2"), "path": "/old", "term": 2, "index": 102, **edits}
    expected = (Form.OTHER_DATA, "db2") if is_chosen else (Form.DATA_DIR, "db1")
    assert choose(db2={"other_data": [other]}) == expected


def test_furthest_of_several_copies_of_this_cluster_is_restored():
    copies = [{**get_ids("db2"), "path": f"/{index}", "term": 2, "index": index} for index in (7, 9, 8)]
    foreign = copies[0] | {"cluster_id": "abc", "index": 500}
    survey = make_survey(db1=NO_DATA, db2={**NO_DATA, "other_data": copies}, db3={**NO_DATA, "other_data": [foreign]})
    source = sources.choose_source(survey)
    assert (source.copy.path, type(claims.assess_restore(survey, source))) == ("/9", UnknownLoss)
    assert (
        sources.choose_source(make_survey(db1=NO_DATA, db2=NO_DATA, db3={**NO_DATA, "other_data": [foreign]})) is None
    )


@pytest.mark.parametrize(
    ("first", "second", "taken_at"),
    [
        ([make_snapshot(9, 40)], [make_snapshot(1, 41)], 1),
        ([make_snapshot(9)], [make_snapshot(1, 41)], 9),
        ([make_snapshot(9, is_intact=False)], [make_snapshot(1)], 1),
        ([make_snapshot(9, is_intact=None)], [make_snapshot(1)], 9),
        ([make_snapshot(9, is_intact=None), make_snapshot(5)], [make_snapshot(1)], 5),
    ],
)
def test_snapshots_are_ordered_by_revision_and_else_by_time(first, second, taken_at):
    survey = make_survey(db1={"snapshots": first}, db2={"snapshots": second})
    assert sources.find_newest_snapshot(survey).written_at == taken_at


def test_snapshot_beats_a_wal_only_if_it_is_provably_newer_and_a_write_may_be_missing():
    def holder(seconds_later):
        return {**NO_DATA, "snapshots": [make_snapshot(WRITTEN_AT + seconds_later)]}

    wal, wrong_clock = (Form.DATA_DIR, "db1"), {"created_at": report_stopped_cluster(3)[0].now + timedelta(days=400)}
    assert choose(db2=holder(61), db3=NO_DATA) == (Form.SNAPSHOT, "db2")
    assert choose(db2=holder(60), db3=NO_DATA) == wal
    assert choose(db2=holder(61)) == wal
    assert choose(db2=holder(61) | wrong_clock, db3=NO_DATA) == wal
    assert choose(db1={"snapshots": holder(61)["snapshots"]}, db2=NO_DATA, db3=NO_DATA) == wal


@pytest.mark.parametrize(
    ("edits", "claim"),
    [
        ({}, NoLoss),
        (DAMAGED_WAL, UnknownLoss),
        (make_failed_snapshot("unreadable-data"), UnknownLoss),
        ({"data": {"term": 0, "index": 0, "commit": 0}}, UnknownLoss),
        ({"data": {"member_id": "abc"}}, UnknownLoss),
        ({"installed": {"host": "db1"}}, UnknownLoss),
        ({"checks": [{"name": "past", "verdict": "failed"}]}, UnknownLoss),
    ],
)
def test_nothing_is_lost_only_if_half_of_the_voters_can_be_compared(edits, claim):
    assert assess_restore(db2=edits, db3=NO_DATA) is claim


@pytest.mark.parametrize(
    ("data", "claim"),
    [
        ({"commit": 101}, NoLoss),
        ({"commit": 102}, KnownLoss),
        ({"commit": 0}, KnownLoss),
        ({"commit": 102, "cluster_id": "abc"}, UnknownLoss),
    ],
)
def test_committed_entry_of_a_member_that_was_given_up_proves_a_loss(data, claim):
    edits = {"lost": ["db3"], "db3": merge(AHEAD, {"data": data})}
    assert assess_restore(**edits) is claim
    assert type(claims.assess_repair(make_survey(**edits))) is claim


def test_data_of_a_cluster_that_the_store_has_not_created_is_never_called_complete():
    foreign = {"data": {"cluster_id": "abc"}, "recorded_data": None}
    edits = dict.fromkeys(("db1", "db2", "db3"), foreign)
    assert assess_restore(**edits) is UnknownLoss
    assert isinstance(claims.assess_repair(make_survey(**edits)), UnknownLoss)


def test_repair_with_a_minority_of_the_data_has_an_unknown_loss():
    assert isinstance(claims.assess_repair(make_survey(db2=NO_DATA, db3=NO_DATA)), UnknownLoss)
    assert isinstance(claims.assess_repair(make_survey(members=4, db2=NO_DATA, db3=NO_DATA)), NoLoss)


@pytest.mark.parametrize(("commit", "is_reverted"), [(101, False), (102, True), (0, False)])
def test_majority_counts_as_reverted_only_if_it_lacks_a_committed_entry(commit, is_reverted):
    survey = make_survey(db3={"data": {"index": 110, "commit": commit}})
    assert is_called_reverted(survey) == is_reverted


def test_member_that_is_merely_behind_is_no_reverted_majority():
    ahead = {"data": {"index": 110, "commit": 110}}
    assert not is_called_reverted(make_survey(db2=ahead, db3=ahead))


@pytest.mark.parametrize(("members", "quorum"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_quorum_is_a_majority_of_the_voters(members, quorum):
    survey = make_survey(members=members)
    assert survey.has_quorum(survey.members[:quorum])
    assert not survey.has_quorum(survey.members[: quorum - 1])


def test_learner_neither_votes_nor_counts_as_having_every_write():
    listed = [
        {"id": get_ids(member.name)["member_id"], "address": member.address, "is_learner": member.name == "db3"}
        for member in make_survey().members
    ]
    survey = make_survey(db1={"etcd": {"is_running": True, "members": listed}})
    first, second, learner = survey.members
    assert (survey.has_quorum([first, second]), survey.has_quorum([first, learner])) == (True, False)
    assert (learner.condition, sources.list_compared_members(survey)) == (Condition.BAD_DATA, ["db1", "db2"])


def test_cluster_with_a_leader_is_recovered_and_else_the_one_of_the_store():
    foreign = {"data": {"cluster_id": "abc"}, "recorded_data": None}
    assert make_survey(db2=foreign, db3=foreign).cluster_ids == [get_ids("db1")["cluster_id"]]
    serving = {**foreign, **SERVING}
    assert make_survey(db3=serving).cluster_ids == ["abc"]
    assert make_survey(db3=serving, lost=["db3"]).cluster_ids == [get_ids("db1")["cluster_id"]]


@pytest.mark.parametrize("hashes", ["aaabc", "bcaaa", "baaac"])
def test_every_member_outside_the_largest_group_has_diverged(hashes):
    survey = make_survey(members=5, db1=observe_peers(*({"hash": value} for value in hashes)))
    assert [condition is Condition.BAD_DATA for condition in list_conditions(survey)] == [h != "a" for h in hashes]
    assert not survey.is_data_disputed


def test_hashes_of_members_that_were_given_up_do_not_outvote_the_chosen_data():
    survey = make_survey(lost=["db2", "db3"], db1=observe_peers({"hash": "a"}, {"hash": "b"}, {"hash": "b"}))
    assert sources.choose_source(survey).copy.report.host == "db1"


@pytest.mark.parametrize(
    ("edits", "condition"),
    [
        ({}, Condition.STOPPED),
        (DAMAGED_WAL, Condition.BAD_DATA),
        ({**DAMAGED_WAL, **SERVING}, Condition.SERVING),
        ({"data": {"is_database_outdated": True}}, Condition.BAD_DATA),
        ({"data": {"is_database_outdated": True}, **SERVING}, Condition.SERVING),
        ({"data": {"cluster_id": "abc"}}, Condition.FOREIGN_DATA),
        ({"data": {"member_id": "abc"}}, Condition.FOREIGN_DATA),
        ({"data": {"member_id": "abc"}, **SERVING}, Condition.SERVING),
    ],
)
def test_member_keeps_its_data_unless_it_is_damaged_or_foreign(edits, condition):
    assert list_conditions(make_survey(db2=edits))[1] is condition


def test_crashing_member_is_recreated_only_if_the_others_have_a_quorum():
    crashing = {
        "etcd": {"errorClass": "unknown"},
        "is_kubelet_active": True,
        "checks": [{"name": "diagnosis", "verdict": "failed"}],
    }
    assert list_conditions(make_survey(db3=crashing))[2] is Condition.SUSPECT
    for second in (crashing, NO_DATA):
        assert list_conditions(make_survey(db2=second, db3=crashing))[2] is Condition.DOWN


@pytest.mark.parametrize(
    ("second_view", "is_counted"),
    [({"is_reachable": True, "is_healthy": True}, True), ({"is_reachable": True}, True), ({}, False)],
)
def test_member_without_a_report_counts_only_if_every_observer_reaches_it(second_view, is_counted):
    healthy = {"is_reachable": True, "is_healthy": True}
    first, second = ({**SERVING, **observe_peers(healthy, healthy, view)} for view in (healthy, second_view))
    assert make_survey(db1=first, db2=second, db3=None).members[2].is_startable == is_counted


def test_database_file_has_an_unknown_loss_even_if_every_other_wal_was_compared():
    assert assess_restore(db2={**DAMAGED_WAL, "database": {"applied_index": 105, "revision": 55}}) is UnknownLoss


def test_database_of_a_serving_or_foreign_member_discredits_no_other():
    """The two numbers of a database in use are not read at the same moment."""
    for edits in (SERVING, {"data": {"cluster_id": "abc"}}):
        assert choose(db2={**edits, "database": {"revision": 60}}) == (Form.DATA_DIR, "db1")


@pytest.mark.parametrize(
    ("index", "seconds_later", "kind"),
    [
        (101, -1, Form.OTHER_DATA),
        (100, 1, Form.DATABASE),
        (0, 1, Form.OTHER_DATA),
        (0, 0, Form.DATABASE),
    ],
)
def test_copy_is_compared_with_a_database_file_by_index_and_else_by_time(index, seconds_later, kind):
    other = {**get_ids("db1"), "path": "/old", "term": 2, "index": index, "modified_at": WRITTEN_AT + seconds_later}
    assert choose(db1={**DAMAGED_WAL, "other_data": [other]}, db2=NO_DATA, db3=NO_DATA) == (kind, "db1")


def test_loss_reaches_as_far_as_the_furthest_witness():
    second, third = ({"data": {"index": index, "commit": index}} for index in (120, 110))
    survey = make_survey(db2=second, db3=third, lost=["db2", "db3"])
    assert rivals.list_newer_copies(survey, survey.list_data_dirs(survey.members[:1]))[0].index == 120


def test_serving_member_that_is_behind_its_own_record_proves_a_loss():
    for verdict, claim in (("failed", KnownLoss), ("ok", NoLoss)):
        edits = {**SERVING, "checks": [{"name": "past", "verdict": verdict}, {"name": "disk", "verdict": "failed"}]}
        assert type(claims.assess_repair(make_survey(db2=edits))) is claim
        assert assess_restore(db2=edits) is claim


def test_data_from_before_a_restore_is_the_last_choice_and_never_complete():
    site, _ = report_stopped_cluster(3, "cluster_restored")
    earlier = {"data": {"cluster_id": site.changes[0].cluster_id, "term": 9, "index": 900}, "recorded_data": None}
    options = {"faults": ["cluster_restored"], "db1": earlier, "db2": earlier}
    assert choose(**options) == (Form.DATA_DIR, "db3")
    survey = make_survey(**options, lost=["db3"])
    assert (survey.is_earlier_cluster, sources.has_every_write(survey)) == (True, False)
    assert "before the latest restore" in claims.assess_restore(survey, sources.choose_source(survey)).description


def test_steps_that_save_or_clear_data_name_the_data_that_they_expect():
    survey = make_survey(db2={"installed": {"host": "db1"}}, db3=NO_DATA)
    commands = [step.command or "" for step in plan_recovery(survey.site, survey.reports, ()).steps]
    for verb, host, index in (("snapshot", "db1", 101), ("uninstall --local", "db2", 100)):
        (command,) = (command for command in commands if f" {verb} " in command)
        assert "--expect-data {cluster_id}:{member_id}:2:{index}".format(**get_ids(host), index=index) in command
