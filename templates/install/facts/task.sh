# shellcheck shell=bash
# This host's task, which is its part in an operation. operations/tasks.sh lists the tasks with their checks and steps.

TASK=''                # The current task: a key of CHECKS and, except for `leave`, of TASK_STEPS.
IS_RETURNING_MEMBER=no # Whether this run reinstalls an uninstalled member with its existing data.
IS_REVIVING=no         # Whether this run starts an installed member that is not serving; see operations/revival.sh.

# Determines this host's task from bundle.conf alone. Exits with EXIT_DAMAGED if the operation is unknown.
# Globals: sets TASK.
derive_task_from_bundle() {
  # CA_ROUND is empty for every operation except rotate-ca.
  case ${CONF[OPERATION]}:${CONF[CA_ROUND]} in
    create: | configure: | upgrade: | adopt: | renew: | restore:) TASK=${CONF[OPERATION]} ;;
    add:)
      TASK=renew
      if is_joining_host; then
        TASK='join'
      fi
      ;;
    replace:)
      TASK=renew
      if [[ ${CONF[INITIAL_STATE]} == existing && ${CONF[REPLACED]} == "${CONF[HOST]}" ]]; then
        TASK=replace
      fi
      ;;
    remove:)
      TASK=renew
      if [[ " ${CONF[REMOVES]} " == *" ${CONF[HOST]} "* ]]; then
        TASK=leave
      fi
      ;;
    rotate-ca:1) TASK=renew ;;
    rotate-ca:2 | rotate-ca:renewal) TASK=trust ;;
    rotate-ca:now) TASK=trust_now ;;
    *) die_damaged_bundle "this installer does not support the operation \"${CONF[OPERATION]}\"" ;;
  esac
}

# Succeeds if this host was not a member, under its current name and address, before this change.
is_joining_host() {
  [[ ${PREVIOUS_ADDRESS[${CONF[HOST]}]-} != "${CONF[ADDRESS]}" ]]
}

# Succeeds if the current task installs a given file of the bundle.
# `renew` and `adopt` leave etcd running, so they skip the files that would need a restart.
# Arguments: the file's destination path.
is_installed_by_task() {
  local path=$1
  [[ ${TASK} == @(renew|adopt) ]] || return 0
  if [[ ${TASK} == renew ]]; then
    has_restart_effect none "${path}" && ! is_binary_path "${path}"
  elif [[ ${path} == "${CONF[PKI_DIR]}"/etcd/ca.* ]]; then
    # The CA stays the same, but it is rewritten in the exact format that later changes expect.
    is_live_system
  else
    [[ ${path} == "${CONF[KUBEADM_CONFIG]}" ]] || ! has_restart_effect "${ETCD_RESTART_EFFECTS}" "${path}"
  fi
}

# Succeeds if the member at an address is running and can form a quorum with the local member.
# Depending on the task, it must also have the same cluster ID or a certificate that this host trusts.
# Arguments: the address.
can_form_quorum_with() {
  local address=$1
  if [[ ${TASK} == restore ]]; then
    # The local WAL belongs to the restored cluster or, after a rollback, to the old cluster.
    read_local_wal_identity && [[ $(get_cluster_id_at "${address}") == "$(printf '%x' "${WAL_CLUSTER_ID}")" ]]
  elif may_peers_have_outdated_certificates; then
    has_trusted_certificate "${address}" "${CONF[PEER_PORT]}"
  else
    is_peer_port_open "${address}"
  fi
}

# Prints the condition that can_form_quorum_with tests, as the middle of the sentence "1 of 3 members ... when 2 do."
describe_available_voters() {
  if [[ ${TASK} == restore ]] && has_restored_data; then
    printf 'run with the restored data so far; etcd serves'
  elif may_peers_have_outdated_certificates; then
    printf 'run with valid certificates so far; etcd serves'
  else
    printf 'run so far; etcd starts to serve'
  fi
}

# Succeeds if this run can be one of several that bring valid certificates to members that cannot talk to each other.
may_peers_have_outdated_certificates() {
  [[ ${TASK} == @(renew|adopt) || ${CONF[CA_ROUND]} == @(now|renewal) ]] \
    || [[ ${IS_REVIVING} == yes || ${IS_RETURNING_MEMBER} == yes ]]
}
