# shellcheck shell=bash
# Control-plane versions of the variables and functions through which the shared code manages a local etcd member.
#
# A control plane runs no etcd, so the variables never change and the functions do almost nothing.

TASK=''
LOCAL_WAL_DIR=''
EXPECTED_RESTART=no
NO_ETCD=no
MOVED_ASIDE=()

# Returns 1 for every property, because a control plane has no task.
has_task_property() {
  return 1
}

# Returns 0 for every path, because an install on a control plane always includes all of the bundle's files.
is_installed_by_task() {
  return 0
}

# Does nothing, because a control plane has no member to wait for after a rollback.
prepare_rollback_wait() {
  return 0
}

# Allows the CA file to be replaced, because a control plane may have skipped rounds of a CA rotation.
# check_etcd has already validated the new CA by connecting to etcd with it.
require_unchanged_ca() {
  return 0
}

# Prints how to get a certificate for the key that this host has just enrolled.
print_new_keys_hint() {
  printf 'If no host has run this change, build it again with --replace. '
  printf 'Otherwise, run: bundlegen renew cluster.yaml %s%s' "${CONF[HOST]}" "$(print_embed_option)"
}

# Prints the sandbox image of the bundled containerd, which every Pod on this host needs.
list_pod_images() {
  sed -nE 's/^ *sandbox_[a-z]+ = "(.*)"$/\1/p' -- "${CONTAINERD_CONFIG}" 2> /dev/null || true
}

# Gets an empty name, because a control plane has an etcd image only if the manifest of a stacked etcd names one.
# Arguments: result variable.
get_etcd_image() {
  local _result=$1
  printf -v "${_result}" ''
}

# Stops kubelet for repair_image_store, which then kills the Pods.
# Arguments: the state of kubelet, for mark_store_reset.
stop_pods_for_repair() {
  local kubelet_activity=$1
  mark_store_reset "${kubelet_activity}" || refuse "cannot write to ${CONF[CONTAINERD_ROOT]}"
  control_unit kubelet.service stop || fail "cannot stop kubelet" "Reboot this host, then run the bundle again."
}

# Tells the operator how to wait for the Pods that kubelet starts after repair_image_store.
wait_for_pods_after_repair() {
  log_info "kubelet is starting the Pods again. To wait for the API server, run: $(print_api_server_wait_command)"
}

# Fails, because only the clone of a member can be recognized.
describe_clone() {
  return 1
}

# Prints nothing. It is called only if describe_clone succeeds.
print_clone_hint() {
  return 0
}
