# shellcheck shell=bash
# This host's task, which is its part in an operation. operations/tasks.sh lists the tasks with their checks and steps.

TASK=''                # The current task: a key of CHECKS and, except for `leave`, of TASK_STEPS.
IS_RETURNING_MEMBER=no # Whether this run reinstalls an uninstalled member with its existing data.
IS_REVIVING=no         # Whether this run starts an installed member that is not serving; see operations/revival.sh.

# What the tasks have in common, for code that is shared by several of them:
#
#   no-restart     etcd keeps running, so files that would need a restart are left out.
#   no-import      No images are imported.
#   moves-data     Any existing data is moved aside for a new member.
#   replaces       The change was built to replace this host's member.
#   keeps-version  etcd restarts, and is meant to keep its minor version.
#   needs-leader   The member must be serving at the end.
#   may-wait       The member may lack a leader at the end, even if it was serving before.
declare -rA TASK_PROPERTIES=(
  [create]=''
  [configure]='keeps-version'
  [upgrade]=''
  [trust]='keeps-version'
  [trust_now]='keeps-version may-wait'
  [join]='needs-leader'
  [replace]='needs-leader replaces moves-data'
  [move]='needs-leader replaces'
  [restore]='moves-data may-wait'
  [adopt]='no-restart no-import needs-leader'
  [renew]='no-restart no-import'
  [leave]='no-import'
)

# Tests whether TASK_PROPERTIES lists a property for the current task. A base bundle has no task.
# Arguments: the property.
has_task_property() {
  local property=$1
  [[ -n ${TASK} && " ${TASK_PROPERTIES[${TASK}]} " == *" ${property} "* ]]
}

# Determines this host's task from bundle.conf alone. Only select_task, which also considers the host, changes it later.
# Exits with EXIT_DAMAGED if the operation is unknown.
# Globals: sets TASK.
derive_task_from_bundle() {
  # A rejoin does the same whichever change is installed.
  if [[ ${VERB} == rejoin ]]; then
    TASK='join'
    return 0
  fi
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
  has_task_property no-restart || return 0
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
  # A member that has not got its vote by then cannot reach this host.
  if ((RETRY_ELAPSED_SECONDS >= VOTE_DELAY_SECONDS)) && is_peer_without_vote "${address}"; then
    return 1
  elif [[ ${TASK} == restore ]]; then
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
  elif [[ ${PUBLISHED_MEMBER_IDS} != ' ' ]]; then
    printf 'answer this host so far; etcd can serve'
  else
    printf 'run so far; etcd starts to serve'
  fi
}

# Succeeds if this run can be one of several that bring valid certificates to members that cannot talk to each other.
may_peers_have_outdated_certificates() {
  if [[ ${VERB} == install && ${TASK} == create && ${PUBLISHED_MEMBER_IDS} != ' ' ]]; then
    # The cluster has served before, so this run of the first bundle may be a repair.
    return 0
  fi
  has_task_property no-restart || [[ ${CONF[CA_ROUND]} == @(now|renewal) ]] \
    || [[ ${IS_REVIVING} == yes || ${IS_RETURNING_MEMBER} == yes ]]
}
