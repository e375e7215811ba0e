"""Decision tables for the allowed paths of a control plane's edits and of a rollback."""

from tests.support.shell.decision_tables import assert_decisions


def test_only_listed_files_of_the_site_are_edited_or_moved():
    setup = """
    given flush_paths log_effect; given_programs cp cat rm; spy_programs mv touch; readlink() { echo ./file; }
    manifests=/etc/kubernetes/manifests
    """
    table = {
        "overwrite_site_file ${manifests}/kube-scheduler.yaml new": "mv",
        "overwrite_site_file /etc/kubernetes/pki/apiserver.crt new": "mv",
        "overwrite_site_file ${manifests}/kube-vip.yaml new": "failed",
        "overwrite_site_file /etc/ssl/apiserver.crt new": "failed",
        "overwrite_site_file /etc/kubernetes/pki/../../shadow new": "failed",
        "move_api_server_manifest ${API_SERVER_MANIFEST} ${PARKED_API_SERVER_MANIFEST}": "mv",
        "move_api_server_manifest ${API_SERVER_MANIFEST} /etc/shadow": "failed",
        "move_api_server_manifest /etc/shadow ${API_SERVER_MANIFEST}": "failed",
        "CONF[STATIC_POD_MANIFEST]=/etc/shadow; remove_stacked_etcd_manifest": "failed",
        "CA_FILE=/etc/shadow; touch_ca_file": "failed",
        "ask write_files ${API_SERVER_MANIFEST} 0600 root:root new": "no",
        "ask write_state_file ${HOST_STATE_DIR}/../other text": "no",
    }
    assert_decisions("", setup, table, control_plane=True, real_effects=True)


def test_rollback_changes_only_listed_files_and_the_kubelet_configuration_of_early_releases():
    setup = """
    ROOT=${PWD}; given flush_paths; given_programs cp rm mv; real_programs grep; without is_same_file
    files etc/{shadow,kubernetes/kubeadmcfg.yaml} backup; echo 'kind: KubeletConfiguration' > etc/kubelet.yaml
    entry() { path=$1; ORIGINAL_FILES[$1]=$2; }
    """
    table = {
        "entry /etc/kubernetes/kubeadmcfg.yaml backup": "yes",
        "entry /etc/shadow backup": "no refused",
        "entry /etc/shadow absent": "no refused",
        "entry /etc/shadow etc/kubelet.yaml": "no refused",
        "entry /etc/cron.d/job backup": "no refused",
        "entry /etc/kubelet.yaml absent": "yes",
        "entry /etc/kubelet.yaml backup": "yes",
        "entry /etc/removed.yaml etc/kubelet.yaml": "yes",
        "entry /etc/removed.yaml absent": "yes",
        "entry /etc/shadow backup; given is_same_file": "yes",
    }
    call = "ask restore_original_file ${path}; require_allowed_rollback_paths"
    assert_decisions(call, setup, table, real_effects=True)


def test_rollback_does_not_begin_if_a_path_is_not_allowed():
    setup = "isolate run_rollback; spy mark_rollback_started"
    table = {"": "mark_rollback_started", "refusing require_allowed_rollback_paths": "refused"}
    assert_decisions("run_rollback rolled-back '' journal", setup, table)
