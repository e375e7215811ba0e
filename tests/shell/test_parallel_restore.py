"""Members that restore at the same time, with a peer's answers stubbed."""

from bundlegen.bundle.install_script import build_install_script
from tests.shell.test_decisions import run_with_functions
from tests.support.shell.decision_tables import assert_decisions

# The peer reports the arguments as its cluster ID, one per request, and then none.
LIST_OLD_MEMBERS = """
exec 3< <(printf '%s\\n' "$@")
get_cluster_id_at() { local id; read -r id <&3 || id=unknown; printf '%s' "${id}"; }
initial_cluster_id() { printf a1; }
has_restored_data() { true; }
is_change_complete() { "${IS_COMPLETE-false}"; }
list_etcd_pids() { :; }
sleep() { :; }
PREVIOUS_MEMBERS=() MEMBERS=(peer) MEMBER_ADDRESS[peer]=10.0.0.7 MEMBER_NAME[peer]=peer
list_running_old_members
"""


def test_starting_peer_counts_as_old_only_if_it_never_reports_the_restored_cluster():
    def list_old_members(*answers):
        return run_with_functions(build_install_script(), LIST_OLD_MEMBERS, *answers)

    assert list_old_members("unknown", "unknown", "a1") == []
    assert list_old_members("unknown", "b2") == [" peer (10.0.0.7)"]
    assert list_old_members("unknown") == [" peer (10.0.0.7)"]


def test_completed_restore_is_blocked_only_by_a_peer_that_reports_another_cluster():
    script = f"IS_COMPLETE=true{LIST_OLD_MEMBERS}"
    assert run_with_functions(build_install_script(), script, "unknown") == []
    assert run_with_functions(build_install_script(), script, "b2") == [" peer (10.0.0.7)"]


# Each attempt takes one second, and prints the address that it asks.
WAIT_FOR_TURN = """
CONF[HOST]=$1
exec 3< <(printf '%s\\n' "${@:2}") 4>&1
get_cluster_id_at() { local id; echo "$1" >&4; read -r id <&3 || true; printf '%s' "${id}"; }
list_etcd_pids() { :; }
NOW=0
get_uptime_seconds() { printf -v "$1" %d "${NOW}"; }
sleep() { NOW=$((NOW + 1)); }
MEMBERS=(a b c) MEMBER_ADDRESS[a]=10.0.0.6 MEMBER_ADDRESS[b]=10.0.0.7
wait_for_turn_to_start
"""


def test_member_waits_for_its_predecessor_to_answer_but_starts_without_it():
    def list_requests(host, *answers):
        return run_with_functions(build_install_script(), WAIT_FOR_TURN, host, *answers)

    assert list_requests("a") == []
    assert list_requests("c", "", "unknown", "a1") == ["10.0.0.7"] * 3
    assert list_requests("b") == ["10.0.0.6"] * 5


def test_preparation_does_not_count_as_a_completed_restore():
    setup = "CONF[CHANGE]=1-restore; given list_generations describe_data_loss; journal 'begin 1 digest 1-restore'"
    table = {"without is_preparation_journal": "yes", "given is_preparation_journal": "no"}
    assert_decisions("ask is_change_complete", setup, table)
