"""Decision tables for the replacement of a control plane's manifests, and for `apply-config`."""

import re
from functools import partial

import pytest

from bundlegen.bundle.install_script import build_control_plane_script
from tests.support.shell.decision_tables import assert_decisions, each_refuses
from tests.support.shell.functions import run_with_functions

assert_control_plane = partial(assert_decisions, control_plane=True)


def test_manifest_is_recorded_before_it_is_written_and_stays_only_if_its_pod_works():
    setup = """
    isolate replace_manifest; given is_kubelet_running; prints print_component_pid 7; files new; real_programs sha256sum
    spy save_previous_version write_record at_exit overwrite_site_file discard_pending_edit revert_edit_and_wait
    spy warn_unconfirmed; stub overwrite_site_file 'show overwrite ${COMPONENT_IN_PROGRESS}'
    """
    written = "save_previous_version write_record at_exit overwrite pod"
    table = {
        "": f"{written} discard_pending_edit",
        "without wait_for_new_pod": f"{written} revert_edit_and_wait failed",
        "refusing write_record": "save_previous_version refused",
        "refusing require_running_kubelet": "refused",
        "without is_kubelet_running; given print_component_pid": f"{written} warn_unconfirmed",
        "given print_component_pid; without wait_for_new_pod": f"{written} revert_edit_and_wait failed",
        "without is_kubelet_running; without wait_for_new_pod": f"{written} revert_edit_and_wait failed",
    }
    assert_control_plane("replace_manifest pod new; show ${COMPONENT_IN_PROGRESS}", setup, table)


def test_pod_is_given_up_early_only_after_two_crashes_of_its_own():
    setup = """
    real_programs tail grep touch; files record new/ old/; touch -d yesterday record
    log() { echo "now stderr F $2" > $1; logs+=($1); }
    stub find_container_logs 'printf -v $2 "${logs[1]}"; printf -v $3 "${logs[0]}"'; flag='Error: unknown flag'
    """
    table = {
        'log new/0 "${flag}"; log new/1 "${flag}"': "yes",
        'log old/0 "${flag}"; log new/1 "${flag}"': "no",
        'log new/0 "${flag}"; log new/1 serving': "no",
        'log new/0 "Error: context deadline exceeded"; log new/1 "${flag}"': "no",
        'log new/0 "${flag}"; log new/1 "${flag}"; touch -d 2000-01-01 new/0': "no",
    }
    assert_control_plane("ask has_crashed_twice_since pod record", setup, table)


def test_next_run_puts_back_only_its_own_edit_and_only_if_the_pod_does_not_work():
    setup = """
    given is_kubelet_running log_effect describe_component_failure was_modified_within
    without wait_for_new_pod; real_programs sha256sum
    files state/previous/1/kube-apiserver.yaml edited other; spy overwrite_site_file discard_pending_edit
    prints print_api_server_manifest_path edited; prints print_component_pid 8; checksum=$(sha256sum < edited)
    record() { echo "$*" > state/pending-kube-apiserver; }
    """
    valid = "record 7 ${checksum%% *} 1"
    parked = f"{valid}; prints print_api_server_manifest_path $PARKED_API_SERVER_MANIFEST"
    parked += "; given is_pending_edit_in_place"
    table = {
        valid: "overwrite_site_file discard_pending_edit warning",
        f"{valid}; returns wait_for_new_pod 1 0": "overwrite_site_file discard_pending_edit",
        f"{valid}; given wait_for_new_pod": "discard_pending_edit",
        f"{valid}; without is_kubelet_running": "ok",
        f"{valid}; prints print_api_server_manifest_path other": "warning discard_pending_edit",
        f"{valid}; prints print_api_server_manifest_path state/previous/1/kube-apiserver.yaml": "discard_pending_edit",
        f"{valid}; given wait_for_new_pod; prints print_api_server_manifest_path other": "warning discard_pending_edit",
        f"{parked}; given wait_for_new_pod": "overwrite_site_file discard_pending_edit",
        parked: "overwrite_site_file discard_pending_edit",
        f"{valid}; without was_modified_within is_component_working": "warning discard_pending_edit",
        f"{valid}; without was_modified_within is_kubelet_running; given is_component_working": "discard_pending_edit",
        "record 7 ${checksum%% *} 2": "warning discard_pending_edit",
        "record 7 ${checksum%% *} ../previous/1": "warning discard_pending_edit",
    }
    assert_control_plane("settle_pending_edits", setup, table)


def test_next_run_settles_the_edit_of_every_component():
    setup = """
    given is_kubelet_running was_modified_within; without load_pending_edit; spy_arguments revert_edit_and_wait
    files state/pending-kube-{controller-manager,scheduler}
    """
    assert_control_plane("settle_pending_edits", setup, {"": "kube-controller-manager kube-scheduler"})


def test_record_of_an_edit_expires_after_a_day():
    setup = """
    given is_kubelet_running; without load_pending_edit; spy revert_edit_and_wait; real_programs stat touch
    age() { touch -d "$1 hours ago" state/pending-kube-scheduler; }
    """
    table = {"age 23": "revert_edit_and_wait", "age 25": "discard_pending_edit"}
    assert_control_plane("settle_pending_edits", setup, table)


def test_record_of_a_working_manifest_is_gone_for_good_or_the_run_fails():
    table = {"": "rm flush_paths", "rm() { false; }": "unhealthy", "without flush_paths": "rm unhealthy"}
    assert_control_plane("discard_pending_edit pod", "spy_programs rm; spy flush_paths", table, real_effects=True)


def test_exit_puts_back_only_a_manifest_whose_pod_has_not_worked_yet():
    table = {"": "ok", "COMPONENT_IN_PROGRESS=pod": "revert pod"}
    assert_control_plane("revert_edit_in_progress", "stub revert_edit 'show revert $1'", table)


def test_exit_during_the_wait_after_a_revert_does_not_revert_again():
    setup = """
    stub revert_edit 'show revert $1'; given print_component_pid; stub wait_for_new_pod revert_edit_in_progress
    """
    assert_control_plane("COMPONENT_IN_PROGRESS=pod; revert_edit_and_wait pod", setup, {"": "revert pod"})


def test_settings_are_applied_only_to_a_ready_control_plane_and_dropped_only_with_consent():
    setup = """
    isolate do_apply_config require_configurable_control_plane require_accepted_loss; stub finish_step 'show $1'
    given has_api_server_manifest is_api_server_ready has_cluster_access; prints print_stored_version v1.34.0
    spy replace_manifests store_settings upgrade_kubernetes require_working_components; given_programs cat
    files state/${WANTED_CONFIG} state/${APPLIED_CONFIG}
    """
    facts = ("has_api_server_manifest", "is_api_server_ready", "has_cluster_access", "load_stored_config")
    applied = "replace_manifests store_settings require_working_components"
    upgraded = "store_settings upgrade_kubernetes require_working_components upgraded"
    upgrade = "UPGRADES_KUBERNETES=yes; given is_behind_version"
    refuses_urls = "stub require_current_members '[[ -z $1 ]] || refuse stub'"
    sources = ("list_configured_etcd_urls", "list_config_endpoints")
    table = {
        "": f"{applied} applied",
        **each_refuses("require_complete_install require_current_members"),
        **{f"without {fact}": "refused" for fact in (*facts, "print_stored_version", "collect_settings")},
        **{f"{refuses_urls}; prints {source} url": "refused" for source in sources},
        "HOST_STATE_DIR=older": "refused",
        "prints list_lost_setting_names flag": "refused",
        "prints list_lost_setting_names flag; ACCEPTS_LOSS=yes": f"warning {applied} applied",
        upgrade: upgraded,
        f"{upgrade} has_unapplied_settings": f"replace_manifests {upgraded}",
        f"{upgrade}; prints list_lost_setting_names flag": "refused",
        "UPGRADES_KUBERNETES=yes": "require_working_components upgraded",
        "UPGRADES_KUBERNETES=yes; given has_unapplied_settings": f"{applied} upgraded",
    }
    assert_control_plane("do_apply_config", setup, table)


def test_settings_are_not_compared_unless_the_live_and_the_wanted_ones_are_known():
    setup = """
    given list_live_settings collect_written_settings; stub generate_settings '[[ $1 != "${failing-}" ]]'
    PRIVATE_TMP_DIR=private; spy_programs rm
    """
    table = {"": "yes", "without list_live_settings": "no", "failing=wanted": "no", "failing=applied": "rm yes"}
    assert_control_plane("ask collect_settings file problem remedy", setup, table)


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        ({"live": "a=1 b=2", "wanted": "a=1", "applied": "a=1", "written": "a=1"}, "b=2"),
        ({"live": "a=1 b=2 c=3", "wanted": "a=4", "applied": "a=1 b=2", "written": "a=1 c=3"}, ""),
        ({"live": "a=1 b=2", "wanted": "a=1 b=3"}, "b=2"),
        ({"live": "a=1", "wanted": "a=1 b=2", "applied": "a=1 b=2"}, "c.yaml: the removal of --b"),
        ({"live": "a=1", "wanted": "a=1 b=2", "applied": "a=1"}, ""),
        ({"live": "a=1", "wanted": "a=1 b=2", "applied": "a=1 b=2", "written": "a=1"}, ""),
        ({"live": "a=1 b=2", "wanted": "a=1", "applied": "a=1", "written": ""}, "b=2"),
    ],
)
def test_lost_settings_are_the_edits_that_no_version_of_kubeadm_explains(tmp_path, versions, expected):
    def render(flags):
        return [re.sub(r"(\w)=(\d)", r"apiServer.extraArgs[\1].value\t\2", flag) for flag in flags]

    for version, flags in versions.items():
        (tmp_path / version).mkdir()
        (tmp_path / version / "c.settings").write_text("".join(f"{line}\n" for line in render(flags.split())))
        (tmp_path / version / "stored.settings").write_text("same\t1\n")
    script = "PRIVATE_TMP_DIR=$1; list_components() { echo c; }; has_unknown_defaults() { false; }; list_lost_settings"
    assert run_with_functions(build_control_plane_script(), script, tmp_path) == render(filter(None, [expected]))


def test_config_map_is_not_replaced_after_someone_else_has_changed_it():
    setup = """
    isolate store_settings try_storing_settings; given has_other_settings is_config_linked; STORED_CONFIG=old
    files wanted/stored.yaml state/${WANTED_CONFIG}; PRIVATE_TMP_DIR=.; spy replace_stored_config write_record
    """
    table = {
        "": "replace_stored_config write_record",
        "without has_other_settings": "write_record",
        "without has_other_settings is_config_linked": "replace_stored_config write_record",
        "stub load_stored_config STORED_CONFIG=other": "unhealthy",
        "stub load_stored_config STORED_CONFIG=wanted/stored.yaml": "write_record",
        **{f"without {step}": "unhealthy" for step in ("load_stored_config", "replace_stored_config")},
        "refusing write_record": "replace_stored_config refused",
    }
    assert_control_plane("store_settings", setup, table)


def test_success_is_reported_only_for_components_that_were_seen_to_work():
    setup = """
    isolate upgrade_kubernetes require_working_components finish_step warn_unconfirmed; prints list_components 'a b'
    given is_kubelet_running wait_for_component; prints print_component_version v1.34.0
    prints print_stored_version v1.33.0; spy_arguments run_kubeadm_upgrade
    """
    table = {
        "": "apply v1.34.0 --yes done",
        "prints print_stored_version v1.34.0": "node done",
        "without run_kubeadm_upgrade": "unhealthy",
        "given run_kubeadm_upgrade; only_for a wait_for_component": "unhealthy",
        "given run_kubeadm_upgrade; without is_kubelet_running": "warning unconfirmed",
        "given run_kubeadm_upgrade; prints print_component_version v1.33.0": "warning warning unconfirmed",
    }
    call = "upgrade_kubernetes v1.34.0; require_working_components; finish_step done result; show ${STEP_OUTCOME}"
    assert_control_plane(call, setup, table)


def test_every_run_of_a_step_leaves_a_receipt_unless_it_was_refused_or_is_a_repetition():
    setup = """
    given is_same_host_installed; prints sha256 digest; prints installed_conf_value 2-add; given newest_receipt
    stub write_receipt 'show ${CONF[CHANGE]} $@'; VERB=link STEP_OUTCOME=linked
    echo '"digest" "verb": "link" "outcome": "linked"' > same; echo '"other" "verb": "link" "outcome": "linked"' > older
    """
    table = {
        "": "2-add 0 linked",
        "prints newest_receipt same": "ok",
        "prints newest_receipt same; EFFECTS_DONE=(restart)": "2-add 0 linked",
        "prints newest_receipt older": "2-add 0 linked",
        "prints newest_receipt same; STEP_OUTCOME=failed RUN_EXIT_STATUS=14": "2-add 14 failed",
        "STEP_OUTCOME=failed RUN_EXIT_STATUS=11": "ok",
        "without is_same_host_installed": "ok",
    }
    assert_control_plane("write_step_receipt", setup, table)


def test_every_manifest_with_other_settings_is_replaced():
    setup = """
    isolate replace_manifests; prints list_components 'a b c'; stub has_other_settings '[[ $1 != b ]]'
    stub replace_manifest 'show $1'
    """
    table = {"": "a c", "prints list_reordered_flags flag; spy warn_unconfirmed": "a c warn_unconfirmed"}
    assert_control_plane("replace_manifests", setup, table)


def test_serving_certificate_is_replaced_only_by_one_from_the_same_ca():
    setup = """
    isolate update_serving_certificate; prints list_configured_names DNS:new; given is_signed_by_ca write_private_file
    real_programs grep; spy replace_site_file; files pki/ca.key; CONF[PKI_DIR]=pki
    """
    table = {
        "": "replace_site_file",
        "given is_certificate_valid_for": "ok",
        "given list_configured_names": "ok",
        "CONF[PKI_DIR]=external": "warning",
        "without is_signed_by_ca": "warning",
        "without write_private_file": "unhealthy",
    }
    assert_control_plane("update_serving_certificate", setup, table)


def test_records_of_live_settings_survive_a_rollback_while_a_bundle_and_a_control_plane_remain():
    setup = """
    isolate roll_back_journals is_record_of_live_settings; given has_api_server_manifest
    stub restore_original_file 'show ${1##*/}'; state=${CONF[STATE_DIR]}
    UNDO_LINES=("absent ${state}/"{${WANTED_CONFIG},${APPLIED_CONFIG},${WRITTEN_DIR}/stored.yaml})
    """
    everything = "kubeadm-wanted.yaml kubeadm-applied.yaml stored.yaml"
    table = {
        "": "kubeadm-wanted.yaml",
        "without has_api_server_manifest; given is_api_server_parked": "kubeadm-wanted.yaml",
        "without has_api_server_manifest": everything,
        "ORIGINAL_FILES[${state}/bundle/bundle.conf]=absent": everything,
    }
    assert_control_plane("roll_back_journals journal", setup, table)


def test_file_of_an_unfinished_run_counts_as_written_only_if_it_is_live():
    setup = """
    given list_generated_settings; prints list_components pod; PRIVATE_TMP_DIR=.
    stub write_private_file '[[ $1 != written/* ]] || show $1'; files state/${ATTEMPTED_DIR}/{pod,stored}.yaml
    files {live,attempted}/{pod,stored}.settings
    echo same > live/stored.settings; echo same > attempted/stored.settings
    """
    assert_control_plane("adopt_attempted_files", setup, {"": "written/stored.yaml", "HOST_STATE_DIR=done": "ok"})


def test_next_line_names_each_step_for_which_the_workstation_needs_a_receipt():
    setup = """
    given is_same_setting_installed has_link_flags; without is_api_server_restart_needed is_upgrade_due
    without has_unapplied_settings; spy_arguments print_verb_step; CONF[AFTER_CHANGE]=create verb=install
    stub list_edited_config_fields 'echo ${edits-}'; declare -gA outcomes=()
    stub print_step_outcome 'echo ${outcomes[$1]-}'
    """
    table = {
        "": "link",
        "outcomes[link]=parked": "link",
        "outcomes[link]=linked": "ok",
        "CONF[OPERATION]=renew": "ok",
        "CONF[OPERATION]=renew; given is_api_server_restart_needed": "link",
        "CONF[CA_ROUND]=1": "ok",
        "CONF[AFTER_CHANGE]=''": "ok",
        "CONF+=([AFTER_CHANGE]='' [OPERATION]=adopt)": "link",
        "verb=link": "ok",
        "verb=link edits=dns": "apply-config",
        "verb=link edits=dns outcomes[apply-config]=failed": "apply-config",
        "verb=link edits=dns outcomes[apply-config]=applied": "ok",
        "verb=link; given has_unapplied_settings": "apply-config",
        "verb=link edits=kubernetesVersion outcomes[apply-config]=applied": "apply-config --upgrade",
        "verb=link edits=kubernetesVersion outcomes[apply-config]=upgraded": "ok",
        "verb=apply-config edits=dns": "link",
        "verb=apply-config edits=dns outcomes[link]=linked": "ok",
        "without is_same_setting_installed": "ok",
    }
    assert_control_plane("print_step_after ${verb}", setup, table)
