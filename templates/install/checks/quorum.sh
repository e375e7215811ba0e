# shellcheck shell=bash
# May this member be away for a moment? Each voter is asked itself, because one that hangs looks well from outside.

ETCD_RESTART_NEEDED='' # does this run restart an etcd that runs here? yes or no, once that was asked
QUORUM_STATE=kept      # without this member: kept; small (of two members, or one); none (there is none now); unknown; lost
QUORUM_MESSAGE=''      # the same in words
QUORUM_HINT=''
UNWELL='' # other voting members that do not serve

# Asked before anything is changed, and remembered.
is_etcd_restart_needed() {
  if [[ -z ${ETCD_RESTART_NEEDED} ]]; then
    ETCD_RESTART_NEEDED=no
    ! would_restart || ETCD_RESTART_NEEDED=yes
  fi
  [[ ${ETCD_RESTART_NEEDED} == yes ]]
}

# kubelet may be about to start a stopped member, and an interrupted run may have replaced files.
would_restart() {
  local path
  is_live_system && { [[ -n $(list_etcd_pids) ]] || has_wal; } || return 1
  # before a restore, everything is stopped
  [[ ${CONF[OPERATION]} != restore ]] || has_restored_member_started || return 1
  ! has_interrupted_transaction && manifest_is_current && is_same_runtime "${HOST_STATE_DIR}/bundle/bundle.conf" "${PAYLOAD_DIR}/bundle.conf" || return 0
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    lookup_restart_effect "${path}"
    [[ ${path} != /* || ${RESTART_EFFECT} != @(etcd|pod) ]] || add_desired_file "${path}"
  done
  has_missing_files
}

check_quorum() {
  if ! is_etcd_restart_needed; then
    pass_check_by_default "${CURRENT_CHECK}" "this run restarts no etcd"
    return 0
  fi
  assess_quorum
  case ${QUORUM_STATE} in
    lost | unknown) fail_check "${QUORUM_MESSAGE}" "${QUORUM_HINT}" ;;
    small) warn_check "${QUORUM_MESSAGE}" ;;
    *) pass_check_by_default "${CURRENT_CHECK}" "${QUORUM_MESSAGE}" ;;
  esac
}

# Needs check_quorum.
check_other_members() {
  is_etcd_restart_needed && [[ ${QUORUM_STATE} == @(kept|small) ]] || return 0
  compare_member_list "${MEMBERS[@]}" || true
  [[ -z ${UNWELL} ]] || fail_check "not healthy:${UNWELL}" "Repair it first: bundlegen-health on its host says what is wrong."
  [[ -z ${LEARNERS} ]] || fail_check "being added, and not a voting member yet:${LEARNERS}" "Let that end first."
}

require_safe_restart() {
  ! is_etcd_restart_needed || lock_and_check_quorum || die "${EXIT_FAILED}" "${QUORUM_MESSAGE}" "${QUORUM_HINT}"
}

# Right before etcd restarts. An interrupted undoing may have left half of one pair of keys, and half of another.
lock_and_check_quorum() {
  take_restart_lock
  assess_quorum
  [[ ${QUORUM_STATE} != unknown ]] || KEY_SOURCE=earlier assess_quorum
  [[ ${QUORUM_STATE} != @(lost|unknown) ]]
}

assess_quorum() {
  local member state votes total wanted others=0 own=0 serves=0
  local -a named
  read -r -a named <<< "${CONF[MEMBERS_BEFORE]:-${CONF[MEMBERS]}}"
  # a restored member has to do with nobody of before
  [[ ${CONF[OPERATION]} != restore ]] || named=("${MEMBERS[@]}")
  find_voters "${named[@]}"
  total=${#VOTERS[@]} wanted=$((${#VOTERS[@]} / 2 + 1)) UNWELL='' QUORUM_HINT=''
  probe_members_after_election "${VOTERS[@]}"
  probe_installed_member || serves=$?
  for member in "${VOTERS[@]}"; do
    state=${MEMBER_STATE[${member%%=*}]} votes=0
    # an alarm makes every member unhealthy, and takes no vote away
    if [[ ${state} == healthy ]] || { [[ ${state} == unhealthy ]] && has_known_leader "${member#*=}"; }; then votes=1; fi
    if [[ ${member#*=} == "${CONF[ADDRESS]}" ]]; then
      own=$((own + votes))
    else
      others=$((others + votes))
      # this run may bring the larger quota that a full database needs
      [[ ${state} == healthy || ${votes}${DATABASE_WAS_FULL} == 1yes ]] || UNWELL+=" ${member%%=*} (${member#*=}) is ${state};"
    fi
  done
  UNWELL=${UNWELL%;}
  if ((others >= wanted)); then
    QUORUM_STATE=kept QUORUM_MESSAGE="${others} of ${total} members serve besides this one, which is a quorum"
  elif ((others + own >= wanted && total > 2)); then
    QUORUM_STATE=lost QUORUM_MESSAGE="without this member the cluster would lose its quorum:${UNWELL}"
    QUORUM_HINT="Repair that member first: bundlegen-health on its host says what is wrong."
  elif ((others + own >= wanted || (total < 3 && serves == 0))); then
    QUORUM_STATE=small QUORUM_MESSAGE="a cluster of ${total} does not serve while etcd restarts here"
  elif ((serves == 0)); then
    QUORUM_STATE=unknown QUORUM_MESSAGE="etcd serves here, but the members could not be asked themselves:${UNWELL}"
    QUORUM_HINT="The reason, as seen from here: $(describe_connection_failure "${CONF[ADDRESS]}")"
  else
    QUORUM_STATE=none QUORUM_MESSAGE="the cluster has no quorum now, so a restart here does no harm:${UNWELL}"
  fi
}
