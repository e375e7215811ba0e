"""How often a run changes etcd's roles, and which claims to the cluster lock it deletes."""

from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.decision_tables import assert_decisions

# The role list is a variable. It is 10000 on the clock, and the host has been up for 1000 seconds.
ROLES = """
roles=() seconds=1000 EFFECT_ROW=''
stub get_epoch_seconds 'printf -v "$1" 10000'; stub get_uptime_seconds 'printf -v "$1" ${seconds}'
stub start_lock_keeper LOCK_KEEPER_PID=1; stub stop_lock_keeper LOCK_KEEPER_PID=; given at_exit log_effect
list_roles() {
  local role index=0
  JSON_FIELDS=()
  for role in ${roles[*]}; do JSON_FIELDS[roles.$((index++))]=${role}; done
}
change_role() {
  local name=${3#*:\\"}; name=${name%\\"*}
  show "${2##*/}"
  if [[ $2 == */add ]]; then roles+=("${name}"); else roles=("${roles[@]/#${name}/}"); fi
}
stub etcd_post_json list_roles; stub etcd_write_json 'change_role "$@"'
claim() { roles+=("${CLAIM_PREFIX}$1"); }
left() { local role; for role in ${roles[*]}; do show "${role#"${CLAIM_PREFIX}"}"; done; }
"""


def test_restart_changes_the_roles_only_to_take_and_to_release_the_lock(three):
    three.expect_exit(0, configure_payload(members=THREE_MEMBERS))
    assert three.read_stub("role-changes").split() == ["add", "delete"]


def test_lock_is_confirmed_by_a_read_only_while_its_claim_is_listed_and_fresh():
    table = {
        "": "add yes",
        "meanwhile() { claim restart-1.1-m2; }": "add yes",
        "meanwhile() { seconds=1059; }": "add yes",
        "meanwhile() { seconds=1060; }": "add add yes",
        "meanwhile() { roles=(); }": "add add yes",
        "meanwhile() { roles=(); claim restart-1.1-m2; LOCK_WAIT_SECONDS=0; }": "add add delete no",
    }
    call = "take_cluster_lock restart; meanwhile; ask take_cluster_lock restart"
    assert_decisions(call, f"{ROLES}meanwhile() {{ :; }}", table, real_effects=True)


def test_host_deletes_its_own_claim_once_that_absence_has_ended_and_not_before():
    table = {
        "claim restart-9990.1-m1": "add delete delete",
        "claim rebooting-9990.1-m1": "add delete delete",
        "claim reboot-9990.1-m1": "add delete reboot-9990.1-m1",
        "claim reboot-9990.1-m1; seconds=5": "add delete delete",
        "claim reboot-9880.1-m1": "add delete delete",
        # A second check that fails does not take back the permission of the first.
        "purpose=reboot; claim reboot-9990.1-m1": "add delete reboot-9990.1-m1",
        "purpose=reboot; claim reboot-9880.1-m1": "add delete delete",
        "purpose=reboot; claim restart-9990.1-m1": "add delete restart-9990.1-m1",
    }
    call = "take_cluster_lock ${purpose}; release_cluster_lock; left"
    assert_decisions(call, f"{ROLES}purpose=restart", table, real_effects=True)


def test_restore_deletes_only_the_claims_that_its_snapshot_has_brought_back():
    setup = f"""{ROLES}HEALTH_LEVEL=member; files snapshot.db; SNAPSHOT_FILE=snapshot.db
    stub find_database_value '[[ $2:$3 == authRoles:*-7.1-m2 ]]'
    """
    table = {
        "claim restart-7.1-m2; claim restart-8.1-m3": "delete restart-8.1-m3",
        "claim restart-7.1-m2; SNAPSHOT_FILE=''": "restart-7.1-m2",
        "claim restart-7.1-m1; SNAPSHOT_FILE=''": "delete",
        "claim restart-7.1-m1; HEALTH_LEVEL=waiting": "restart-7.1-m1",
    }
    assert_decisions("delete_leftover_claims; left", setup, table, real_effects=True)


def test_uninstall_stops_waiting_for_a_holder_that_has_ended_the_quorum():
    setup = f"""{ROLES}claim removal-9990.1-m2; without is_authentication_refusal; given print_next_key_source
    sleep() {{ seconds=$((seconds + 10)); without etcd_post_json; }}
    """
    table = {"purpose=removal": "2 1030", "purpose=restart": "1 1300"}
    assert_decisions("take_cluster_lock ${purpose} || show $? ${seconds}", setup, table, real_effects=True)
