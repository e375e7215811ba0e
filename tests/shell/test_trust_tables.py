"""Decision tables for the guards of CAs, signatures and control planes."""

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions

CERTIFICATES = """
declare -A chain=()
stub has_trusted_certificate 'return "${chain[m${1##*.}:$2]-0}"'
stub get_payload_path 'printf -v "$2" file'
"""
SWITCHING = """
CONF[HOST]=cp1 CONTROL_PLANE_ADDRESS[cp2]=10.0.0.22 HTTP_STATUS_BY_MEMBER[m1]=200
given has_bundle_keys find_old_etcd list_running_control_planes describe_silent_old_etcd has_api_server_ended
without has_api_server_manifest is_api_server_parked is_announced_in_new_etcd
"""


def test_health_notices_that_signatures_can_no_longer_be_verified():
    setup = "given demands_signature is_live_system report_signature_support has_command; CURRENT_CHECK=trust"
    table = {"": "no", "without has_command": "yes", "without has_command demands_signature": "no"}
    assert_decisions("report_trust; ask has_check_problem trust", setup, table)


def test_ca_of_an_initialized_member_changes_only_in_a_rotation():
    setup = (
        ": > ca.crt; CA_FILE=ca.crt; given is_same_member_installed has_missed_change; without has_bundle_ca_installed"
    )
    table = {
        "": "refused",
        "given has_bundle_ca_installed": "ok",
        "without has_wal": "ok",
        "IS_REVIVING=yes": "ok",
        "IS_REVIVING=yes; without has_missed_change": "refused",
        "IS_REVIVING=yes; without is_same_member_installed": "refused",
        "CA_FILE=missing TASK=create": "ok",
        "CA_FILE=missing TASK=renew": "refused",
    }
    assert_decisions("check ca", setup, table)


def test_previous_ca_is_dropped_only_after_every_port_has_a_new_certificate():
    table = {
        "": "ok",
        "chain[m3:2379]=1": "refused",
        "chain[m3:2380]=1": "refused",
        "chain[m3:2380]=2": "refused",
        "chain[m1:2380]=1": "refused",
        "chain[m1:2380]=2": "ok",
        "chain[m1:2380]=1 IS_REVIVING=yes": "ok",
        "chain[m3:2380]=2 IS_REVIVING=yes": "ok",
        "chain[m3:2380]=1 IS_REVIVING=yes": "refused",
        "chain[m3:2380]=1; without probe_local_member": "refused",
        "chain[m3:2380]=1 CONF[CA_ROUND]=renewal; without probe_local_member": "ok",
        "chain[m3:2380]=1 CONF[CA_ROUND]=renewal; given probe_local_member": "refused",
    }
    assert_decisions("check chains", CERTIFICATES, table)
    table = {
        "": "refused",
        "PLANES_READY=yes": "ok",
        "CONF[CONTROL_PLANES_READY]=yes": "ok",
        "CONF[CA_ROUND]=renewal": "ok",
    }
    assert_decisions("check control-planes", "CONF[CA_ROUND]=2", table)


def test_rollback_is_refused_if_the_members_would_no_longer_trust_each_other():
    setup = f"""{CERTIFICATES}
    CA_FILE=ca.crt ORIGINAL_FILES[ca.crt]=previous.crt
    given load_rollback_state
    without is_same_ca explain_rejected_previous_certificate
    """
    table = {
        "": "no",
        "chain[m3:2380]=1": "yes",
        "chain[m3:2380]=2": "no",
        "chain[m3:2380]=1 CONF[CA_ROUND]=now": "no",
        "given is_same_ca explain_rejected_previous_certificate": "yes",
    }
    assert_decisions("ask explain_rollback_trust_failure journal", setup, table)


def test_signatures_are_required_only_on_a_host_that_can_verify_them():
    setup = f"{CERTIFICATES} given demands_signature has_command; ssh-keygen() {{ :; }}; grep() {{ false; }}"
    table = {
        "": "ok",
        "without has_command": "refused",
        "without has_command demands_signature": "ok",
        "without has_command is_live_system": "ok",
        "ssh-keygen() { echo 'unknown option -- Y'; false; }; grep() { :; }": "refused",
        "ssh-keygen() { false; }": "refused",
        "ssh-keygen() { false; }; grep() { :; }": "ok",
    }
    assert_decisions("check trust", setup, table)


def test_switch_needs_the_last_write_of_the_previous_etcd():
    setup = f"""{SWITCHING}
    given read_key_from_members
    prints print_newest_old_key 'key 50'
    prints list_response_keys 'key 50 x'
    """
    table = {
        "": "ok",
        "prints list_response_keys 'key 49 x'": "refused",
        "prints list_response_keys 'key 500 x'": "refused",
        "given list_response_keys": "refused",
        "without find_old_etcd": "refused",
        "without read_key_from_members": "refused",
        "prints list_running_control_planes cp2": "refused",
        "prints list_running_control_planes 'cp2 cp3'; only_for cp2 is_announced_in_new_etcd": "refused",
        "prints list_running_control_planes cp2; given is_announced_in_new_etcd list_response_keys": "ok",
        "given has_api_server_manifest list_response_keys": "refused",
        "given has_api_server_manifest list_response_keys; VERB=preflight": "ok",
        "VERB=preflight; given list_response_keys": "refused",
    }
    assert_decisions("check snapshot", setup, table, control_plane=True)


def test_switch_is_rolled_back_only_with_consent_and_while_no_api_server_writes():
    setup = f"{SWITCHING} VERB=rollback DISCARDS_WRITES=yes; given print_old_revision print_api_server_manifest_path"
    table = {
        "": "ok",
        "DISCARDS_WRITES=no": "refused",
        "DISCARDS_WRITES=no PENDING_VERB=rollback; journal undo": "ok",
        "DISCARDS_WRITES=no PENDING_VERB=uninstall; journal undo": "refused",
        "given has_api_server_manifest": "refused",
        "without has_api_server_ended": "refused",
        "prints list_running_control_planes cp2": "ok",
        "prints list_running_control_planes 'cp2 cp3'; only_for cp3 is_announced_in_new_etcd": "refused",
        "prints list_running_control_planes cp2; given is_announced_in_new_etcd": "refused",
        "prints list_running_control_planes cp2; without has_bundle_keys find_old_etcd": "refused",
        "VERB=uninstall": "ok",
        "VERB=uninstall; given is_api_server_parked": "refused",
        "VERB=uninstall; given has_api_server_manifest": "refused",
        "DISCARDS_WRITES=no PENDING_VERB=rollback": "refused",
    }
    assert_decisions("require_safe_switch_rollback journal", setup, table, control_plane=True)


def test_one_round_rotation_needs_the_accepted_downtime():
    assert_decisions("check downtime", "", {"DOWNTIME=no": "refused", "DOWNTIME=yes": "ok"})


@NEEDS_ROOT
def test_certificate_is_not_installed_without_its_host_key():
    setup = "KEY_PAIRS=(etcd-server=server etcd-peer=peer) CONF[PKI_DIR]=/pki"
    table = {"HOST_KEY_FILES[/pki/peer.key]=/keys/1.key": "ok", "HOST_KEY_FILES[/pki/peer.key]=": "refused"}
    assert_decisions("check host-keys", setup, table)


def test_renewal_is_refused_if_it_would_leave_out_a_skipped_change():
    setup = "prints list_outdated_configuration ' /file'"
    table = {
        "": "warning",
        "INCLUDED_SKIPPED_CHANGE=2-configure": "refused",
        "INCLUDED_SKIPPED_CHANGE=2-renew; prints list_outdated_configuration ''": "ok",
    }
    assert_decisions("check configuration", setup, table)


def test_only_a_later_change_than_the_installed_one_was_missed():
    table = {"change=3-renew": "yes", "change=2-renew": "no", "change=create": "no", "change=": "no"}
    assert_decisions('ask has_missed_change "${change}"', "prints installed_conf_value 2-renew", table)


@NEEDS_ROOT
def test_api_server_is_switched_only_if_the_bundle_can_edit_and_watch_it():
    setup = """
        prints print_api_server_manifest_path manifest; given get_api_server_pid; sed() { :; }
        prints print_api_server_address "${CONF[ADDRESS]}"; given list_link_flags
        prints read_api_server_flag ''; given print_linked_manifest; CURRENT_CHECK=api-server
        command -p ln -s elsewhere link; given_programs readlink
    """
    table = {
        "": "no",
        "without print_linked_manifest": "yes",
        "prints read_api_server_flag /events": "yes",
        "prints print_api_server_address 10.0.0.9": "yes",
        "without list_link_flags": "yes",
        "prints print_api_server_manifest_path link": "yes",
    }
    assert_decisions(
        "report_unswitchable_api_server; ask has_check_problem api-server", setup, table, control_plane=True
    )
