# shellcheck shell=bash
# The decision which task this host runs. operations/tasks.sh lists the tasks.

# Decides which task this host runs. It looks at nothing but its arguments.
# Arguments:
#   The task that follows from bundle.conf alone.
#   The member on this host:
#     returning   It was uninstalled, and its data is still here.
#     installed   It has completed this change, so the run only puts back what is missing.
#     moved       It has the data of the member that etcd lists at the host's previous address.
#     down        It is installed with its data, but is not serving; see operations/revival.sh.
#     as-planned  None of these applies.
#   The minor version of etcd for a member that is down: `same` as the bundle's, or `other`.
#   The quorum: `kept`, or `lost` if the operator has accepted the downtime of renewing an expired CA certificate.
# Outputs:
#   The task.
decide_task() {
  local planned=$1 member=$2 version=$3 quorum=$4
  if [[ ${member} == returning ]]; then
    printf create
  elif [[ ${planned} == trust && ${quorum} == lost ]]; then
    # With expired certificates, the members may still serve old connections, but their quorum cannot be checked.
    printf trust_now
  elif [[ ${member} == installed ]]; then
    # Repairing a binary restarts etcd, which needs the steps and the quorum check of this task.
    printf configure
  elif [[ ${member} == moved && ${planned} == replace ]]; then
    printf move
  elif [[ ${member} != down || ${planned} != @(configure|renew|join|adopt) ]]; then
    printf '%s' "${planned}"
  elif [[ ${version} == other ]]; then
    printf upgrade
  else
    # The task must install all files and start etcd.
    printf configure
  fi
}

# Examines this host, and decides which task it runs.
# Globals: sets TASK, IS_RETURNING_MEMBER and IS_REVIVING.
select_task() {
  local member version=same quorum=kept
  derive_task_from_bundle
  IS_RETURNING_MEMBER=no IS_REVIVING=no
  classify_member_for_task member
  if [[ ${member} == returning ]]; then
    IS_RETURNING_MEMBER=yes
  elif [[ ${member} == down ]]; then
    IS_REVIVING=yes
    if TASK=configure has_skipped_minor_upgrade; then
      version=other
    fi
  fi
  if [[ ${CONF[CA_ROUND]} == renewal && ${DOWNTIME} == yes ]]; then
    quorum=lost
  fi
  TASK=$(decide_task "${TASK}" "${member}" "${version}" "${quorum}")
}

# Selects the row of ALLOWED_EFFECTS for the steps of the task. Call select_task first.
# Globals: sets EFFECT_ROW.
select_task_effects() {
  if [[ ${IS_REVIVING} == yes && ${TASK} == @(configure|upgrade) ]]; then
    EFFECT_ROW=revive
  elif [[ ${TASK} == renew && -n ${CONF[REMOVES]} ]]; then
    EFFECT_ROW=remove-lost
  else
    EFFECT_ROW=${TASK}
  fi
}

# Classifies the member on this host for decide_task. Call derive_task_from_bundle first.
# Arguments: result variable.
classify_member_for_task() {
  local _result=$1 _class=as-planned
  if can_reinstate_member; then
    _class=returning
  elif [[ ${TASK} == replace ]] && is_live_system && has_wal; then
    if is_change_complete; then
      _class=installed
    elif can_move_member; then
      _class=moved
    fi
  elif is_runtime_repair; then
    _class=installed
    if TASK=configure needs_revival; then
      _class=down
    fi
  elif needs_revival; then
    _class=down
  fi
  printf -v "${_result}" '%s' "${_class}"
}

# Succeeds if this run repeats a `join` or a `renew`, neither of which can put back the bundle's binaries.
is_runtime_repair() {
  case ${TASK} in
    join) has_managed_binaries && is_live_system && has_wal && is_change_complete ;;
    renew) has_runtime_to_restore ;;
    *) return 1 ;;
  esac
}

# Succeeds if this bundle is the installed one, and a file of the runtime is lost or containerd is not running.
# `renew` leaves those alone, so a second run of such a bundle becomes a repair, with the quorum check.
has_runtime_to_restore() {
  local path
  if ! has_managed_binaries || ! is_live_system || has_interrupted_transaction \
    || [[ $(sha256 "${HOST_STATE_DIR}/bundle/MANIFEST") != "${PAYLOAD_DIGEST}" ]]; then
    return 1
  fi
  # A host that has skipped an upgrade with --ignore must not get it without the checks of an upgrade.
  if [[ ${CONF[ETCD_IMAGE]##*:} != "$(manifest_image "${POD_MANIFEST}" 2> /dev/null | sed -E 's/.*://')" ]]; then
    return 1
  fi
  for path in "${CONTAINERD_UNIT}" "${CONTAINERD_CONFIG}" "${KUBELET_UNIT}"; do
    [[ -f ${path} ]] || return 0
  done
  find_outdated_binaries
  ((${#OUTDATED_BINARIES[@]} > 0)) || ! is_containerd_active_and_enabled
}
