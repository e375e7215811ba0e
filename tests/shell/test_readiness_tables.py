"""Decision tables for the guards against stopping a member that would not start again, or that is still needed."""

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions


def test_install_needs_valid_certificates_space_mounts_and_tools():
    setup = r"""
    stub get_epoch_seconds 'printf -v $1 100'; CONF+=([NOT_BEFORE]=100 [NOT_AFTER]=100 [PKI_DIR]=/pki)
    df() { printf '%s\n' Avail 99999 99999 99999 ${data_kib}; }; data_kib=204800; prints image_store_dir /images
    given has_command list_missing_host_mounts; without has_missing_mount; ROOT=${PWD}
    """
    table = {
        "": "ok",
        "CONF[NOT_BEFORE]=101": "refused",
        "CONF[NOT_AFTER]=99": "refused",
        "data_kib=204799": "refused",
        "stub list_missing_host_mounts 'echo /wal'": "refused",
        "without has_command": "ok",
        "without has_command has_wal": "refused",
        "without has_command; CONF[OPERATION]=restore": "refused",
    }
    # The builtin exec would bypass the stub for df.
    assert_decisions('exec() { "$@"; }; check clock disk destinations restorer', setup, table)


def test_change_that_keeps_the_version_notices_a_skipped_minor_upgrade():
    setup = "TASK=configure; prints get_installed_etcd_version 3.5.26; stub get_etcd_image 'printf -v $1 etcd:3.6.5-0'"
    table = {"": "yes", "TASK=trust": "yes", "TASK=upgrade": "no", "prints get_installed_etcd_version 3.6.1": "no"}
    assert_decisions("ask has_skipped_minor_upgrade", setup, table)


@NEEDS_ROOT
def test_edits_and_certificate_names_are_not_lost_silently():
    setup = r"""
    isolate check_edits report_overwritten_file check_certificate_names; files file pki/etcd/peer.crt
    given was_installed_by_bundlegen is_issued_by_cluster_ca; CONF[PKI_DIR]=pki ENTRY_INDEX[pki/etcd/peer.crt]=0
    stub get_payload_path 'printf -v $2 new'; stub list_certificate_names '[[ $1 == new ]] && echo ${san} || echo etcd'
    san=etcd
    """
    table = {
        "": "ok",
        "san=etcd2": "refused",
        "san=etcd2 TASK=adopt; given is_other_members_certificate": "refused",
        "san=etcd2; given is_adopting_or_reinstalling; without is_issued_by_cluster_ca": "refused",
        "MISSING_FILES=(file 0600 root new)": "refused",
        "MISSING_FILES=(file 0600 root new); given has_known_content": "ok",
    }
    assert_decisions("check edits certificate-names", setup, table)


def test_renewal_succeeds_only_if_both_ports_use_the_new_certificates():
    setup = """
    served=([2379]=new [2380]=new); stub fetch_server_certificate 'echo ${served[$2]}'; openssl() { echo new; }
    given probe_local_member fetch_peer_member_list
    """
    failures = (
        "served[2379]=old; without probe_local_member",
        "served[2380]=old",
        "served[2379]=",
        "served[2380]=; without probe_local_member",
        "without fetch_peer_member_list",
    )
    assert_decisions("wait_for_new_certificates", setup, {"": "ok"} | dict.fromkeys(failures, "failed"))


def test_kubelet_is_restarted_only_with_its_configuration_and_never_starts_a_second_etcd():
    setup = """
    isolate reload_units reload_units_once start_kubelet enable_kubelet; spy restart_kubelet
    given has_unloaded_pod_units is_kubelet_using_bundle_config is_kubelet_enabled_at_boot
    """
    failures = (
        "without reload_systemd",
        "without is_kubelet_using_bundle_config",
        "without is_kubelet_enabled_at_boot",
        "RUNTIME_CHANGES=yes; without stop_kubelet_and_etcd",
    )
    assert_decisions("reload_units; start_kubelet", setup, {"": "restart_kubelet"} | dict.fromkeys(failures, "failed"))


def test_systemd_is_reloaded_once_and_before_the_pod_only_if_the_pod_depends_on_it():
    setup = """
    given is_kubelet_using_bundle_config journal_append; spy start_bundlegen_units
    without has_unloaded_unit_files is_reload_requested_for_all_units; declare -gA JOURNALED_ITEMS=()
    JOURNALED_ITEMS[/etc/systemd/system/bundlegen-health.timer]=absent
    """
    before, after = "reload_systemd pod start_bundlegen_units", "pod reload_systemd start_bundlegen_units"
    table = {
        "": after,
        "JOURNALED_ITEMS[/etc/systemd/system/cri-containerd-.scope.d/10-bundlegen.conf]=absent": before,
        "given has_unloaded_unit_files": before,
        "returns is_kubelet_using_bundle_config 1 0": before,
        "given has_unloaded_unit_files; HAS_RELOADED_UNITS=yes": "pod start_bundlegen_units",
    }
    assert_decisions("reload_units; show pod; activate_bundlegen_units", setup, table)


def test_only_the_sole_member_of_a_new_cluster_may_elect_itself_in_the_temporary_etcd():
    setup = """
    isolate create_wal; given has_job_exited; CONF[INITIAL_STATE]=new; spy wait_for_first_raft_snapshot
    stub write_private_file '[[ $* != *--election-timeout=* ]] || show elects'; stub wait_for_bootstrapped_wal 'wait $1'
    """
    table = {
        "": "ok",
        "members m1": "elects wait_for_first_raft_snapshot",
        "members m1; CONF[INITIAL_STATE]=existing": "ok",
    }
    assert_decisions("create_wal manifest", setup, table)


def test_first_start_fails_unless_the_temporary_etcd_has_written_a_wal_and_ended():
    setup = """
    isolate create_wal wait_for_bootstrapped_wal; given has_bootstrapped_wal has_job_exited; SECONDS_TO_WAIT=0
    spy move_directory_aside chown_initial_wal
    """
    table = {
        "": "move_directory_aside chown_initial_wal",
        "returns has_bootstrapped_wal 1 0": "move_directory_aside failed",
        "without has_job_exited": "move_directory_aside failed",
    }
    assert_decisions("create_wal manifest", setup, table)


def test_image_store_is_replaced_only_if_every_image_can_be_imported_again():
    setup = """
    isolate require_images_for_new_store; prints list_pod_images etcd; prints find_archive_of_image archive
    ITEM_SOURCE[archive]=file
    """
    refusals = (
        "refusing require_embedded_items",
        "without find_archive_of_image",
        "ITEM_SOURCE=()",
        "prints describe_space_shortage full",
    )
    assert_decisions("require_images_for_new_store", setup, {"": "ok"} | dict.fromkeys(refusals, "refused"))


def test_host_is_ready_to_reboot_only_if_the_cluster_can_spare_it():
    setup = """
    isolate do_health run_health_checks report_stop_for_reboot ask_for_turn wait_for_cluster_lock \
      report_quorum_without_member print_accepted_downtime; NEXT_START_VERDICT=failed; given is_local_member_serving
    stub has_passed_health_checks '((FAILED_CHECK_COUNT == 0))'; stub assess_quorum 'QUORUM_STATE=${state}'; state=kept
    """
    table = {
        "": "ok",
        **{f"state={state}": "unhealthy" for state in ("small", "lost", "unknown", "none")},
        "state=small DOWNTIME=yes": "ok",
        "stub report_member_health 'show ${REQUIRE_ALL_MEMBERS}'": "yes",
        "stub report_member_health 'show ${REQUIRE_ALL_MEMBERS}'; IGNORED_CHECKS=(members)": "no",
        "state=lost; IGNORED_CHECKS=(members)": "unhealthy",
        "state=lost DOWNTIME=yes": "unhealthy",
        "given is_run_in_progress": "unhealthy",
        "given is_defragmenting": "unhealthy",
        "stub report_trial_pod 'record_verdict restart failed broken'": "unhealthy",
        "without take_cluster_lock": "locked",
        "without take_cluster_lock; IGNORED_CHECKS=(lock)": "ok",
        "state=lost; spy release_cluster_lock": "release_cluster_lock unhealthy",
        "refusing run_host_health_checks": "refused",
        "HEALTH_LEVEL=cluster; refusing report_revision_regression": "refused",
        "HEALTH_LEVEL=cluster; refusing report_cluster_consistency": "refused",
    }
    assert_decisions("do_health", setup, table)


def test_rerun_is_skipped_only_if_nothing_is_left_to_do():
    setup = """
    isolate is_already_installed; files state/generations/; TASK=configure
    given is_kubelet_enabled_at_boot is_kubelet_active is_kubelet_using_bundle_config
    """
    unfinished = (
        "given has_missing_files",
        "given has_interrupted_transaction",
        "HOST_STATE_DIR=new",
        "without manifest_is_current",
        "without is_kubelet_enabled_at_boot",
        "without is_kubelet_active",
        "without is_kubelet_using_bundle_config",
        "given has_managed_binaries",
        "TASK=renew; given has_members_to_remove",
        "TASK=restore STARTING_DATA=restore",
        "TASK=restore STARTING_DATA=other-restore",
    )
    assert_decisions("ask is_already_installed", setup, {"": "yes"} | dict.fromkeys(unfinished, "no"))


def test_etcd_is_not_restarted_without_its_images():
    setup = """
    stub get_etcd_image 'printf -v $1 etcd'; prints sandbox_image pause; given import_command
    stub has_runtime_image '[[ $1 != "${missing}" ]]'; without has_bundled_image has_managed_binaries
    given has_runtime_settings
    """
    table = {
        "missing=": "ok",
        "missing=etcd": "refused",
        "missing=pause": "refused",
        "missing=etcd; given has_managed_binaries": "refused",
        "missing=etcd; given has_bundled_image": "ok",
    }
    assert_decisions("check images sandbox-image", setup, table)


def test_health_fails_and_sets_its_metric_while_etcd_serves_from_a_replaced_file():
    setup = "without describe_data_loss has_diverged_data; given find_replaced_data_file has_open_database"
    table = {
        "": "failed 1",
        "given describe_data_loss": "failed 1",
        "without find_replaced_data_file": "ok 0",
        # etcd is replacing the file itself.
        "without has_open_database": "ok 0",
        "returns find_replaced_data_file 0 1": "ok 0",
    }
    assert_decisions('health_data; show "${CHECK_VERDICT[@]}" "${METRIC_VALUES[data_replaced]}"', setup, table)


def test_health_fails_before_a_reboot_if_etcd_would_not_find_its_data():
    setup = "without describe_data_loss find_replaced_data_file; given print_wal_summary; NEXT_START_VERDICT=failed"
    losses = (
        "given describe_data_loss",
        "given find_replaced_data_file has_open_database",
        "prints print_wal_summary '2 9 9 true'",
        "without has_wal",
    )
    assert_decisions("health_data; ask has_check_problem data", setup, {"": "no"} | dict.fromkeys(losses, "yes"))


def test_crash_from_before_the_manifest_was_withheld_does_not_count():
    setup = "given take_turn remove_files stop_etcd; spy reset_etcd_exit_count; files manifest"
    table = {"POD_MANIFEST=manifest": "reset_etcd_exit_count", "": "ok"}
    assert_decisions("keep_etcd_off_data", setup, table)
