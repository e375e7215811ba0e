"""A member whose only fault is a full database still votes, and a larger quota can always be installed."""

from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, replace_payload
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.members import LOCAL_MEMBER, kill_peers, member_list_json, read_member_names


def test_lost_member_is_replaced_and_rolled_back_while_the_database_is_full(beside_two):
    host = beside_two
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    host.set_stub("alarms", "1 NOSPACE\n2 NOSPACE\n")
    host.expect_exit(0, replace_payload())
    assert read_member_names(host) == {"infra0", "infra1", "infra2"}
    host.expect_exit(0, replace_payload(), "rollback", "--yes")
    assert read_member_names(host) == {"infra1", "infra2"}


def test_quota_is_raised_without_a_spare_member_only_with_accepted_downtime(three):
    payload = configure_payload(members=THREE_MEMBERS)
    kill_peers(three, "infra2")
    three.set_stub("alarms", "1 NOSPACE\n")
    assert three.expect_refusal(payload) == {"quorum"}
    assert "trial Pod" in three.expect_exit(0, payload, "--accept-downtime")
    assert three.read_stub("role-changes").split() == ["add", "delete"]


def test_accepted_downtime_permits_a_restart_only_for_the_settings_of_a_full_database():
    setup = """
    given is_etcd_restart_needed probe_installed_member is_local_member_serving take_cluster_lock
    TASK=configure DATABASE_WAS_FULL=yes DOWNTIME=yes; down m3
    """
    table = {
        "": "warning yes",
        "DOWNTIME=no": "refused no",
        "DATABASE_WAS_FULL=no": "refused no",
        "TASK=upgrade": "refused no",
        "without take_cluster_lock": "warning no",
        "DOWNTIME=no; members m1 m2 m3 m4 m5; down m5": "yes",
    }
    assert_decisions('check quorum other-members; ask can_spare_member "$(print_install_stop_kind)"', setup, table)


def test_only_nospace_is_disregarded_in_a_change_of_the_membership():
    setup = """
    alarms() { stub has_no_alarm "ALARM=${1#*:}; false"; stub fetch_alarms "ACTIVE_ALARMS=($*)"; }
    """
    table = {
        "": "yes",
        "alarms 1:NOSPACE 2:NOSPACE": "yes",
        "alarms 1:NOSPACE 2:CORRUPT": "no CORRUPT",
        "alarms 1:CORRUPT 2:NOSPACE": "no CORRUPT",
        "alarms 1:NOSPACE; without fetch_alarms": "no NOSPACE",
    }
    assert_decisions('ask has_no_blocking_alarm m2; show "${ALARM}"', setup, table)


def test_database_that_fills_during_a_run_fails_it_only_if_the_run_may_be_the_cause():
    setup = """
    given is_expected_etcd_running; without has_fatal_etcd_error; TASK=configure
    stub probe_cluster_health 'ETCD_REPORTED_FAULT=${NOSPACE_FAULT}'
    """
    table = {
        "": "yes",
        "TASK=replace": "yes",
        "LOWERS_QUOTA=yes": "no",
        "LOWERS_QUOTA=yes VERB=rollback": "yes",
        "TASK=create": "no",
        "TASK=create IS_RETURNING_MEMBER=yes": "yes",
    }
    assert_decisions("ask has_reached_health_level member", setup, table)
