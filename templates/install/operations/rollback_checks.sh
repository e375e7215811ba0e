# shellcheck shell=bash
# Safety checks before a rollback or an uninstall.
#
# The previous etcd must be able to run, and the cluster must keep its quorum while this member restarts.

NO_ETCD=no # --no-etcd: do not bring back an etcd that ran here before bundlegen.

# Exits if rolling back would leave this member unable to run or cost the cluster its quorum.
# If etcd has to restart, it passes the gate.
# Arguments: the directories of the journals to roll back, newest first.
require_safe_rollback() {
  local problem
  (($# > 0)) || return 0
  load_rollback_state "$@"
  if [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent ]]; then
    warn_if_quorum_will_be_lost "$@"
    confirm_removal_of_member
    require_final_turn "$@"
    return 0
  fi
  confirm_rollback_of_restore "$@"
  require_same_data_after_rollback
  if problem=$(explain_rollback_version_conflict "$@"); then
    refuse "${problem}" "$(print_steps_to_restore_previous_version)"
  fi
  if problem=$(explain_rollback_trust_failure "$@"); then
    refuse "${problem}" "First roll back the later changes on the other hosts."
  fi
  # An uninstall returns an adopted member to the site, which may renew its certificates.
  [[ ${VERB} == uninstall ]] || require_valid_previous_certificate "${CONF[PKI_DIR]}/etcd/peer.crt"
  prepare_rollback_wait "$@"
  if [[ ${EXPECTED_RESTART} != no && -n $(list_etcd_pids) ]]; then
    require_previous_etcd_image
  fi
  require_tools
  require_safe_stop_for_rollback "$@"
}

# Exits if the container runtime no longer has the image of the previous etcd Pod, as after a post-upgrade cleanup.
# The check is skipped if the rollback switches to another runtime. Call prepare_rollback_wait first.
require_previous_etcd_image() {
  local image status=0
  [[ ${EXPECTED_RESTART} == pod && ${RUNTIME_CHANGES} != yes ]] || return 0
  image=$(manifest_image "${ORIGINAL_FILES[${POD_MANIFEST}]}")
  [[ -n ${image} ]] || return 0
  has_runtime_image "${image}" || status=$?
  if ((status == 1)); then
    refuse "the previous etcd image, ${image}, is no longer in the container runtime" "Import it: $(import_command)"
  fi
}

# Exits if the rollback stops etcd or changes kubelet's files, and the gate refuses. Call prepare_rollback_wait first.
# Arguments: the directories of the journals to roll back, newest first.
# Globals: sets ROLLBACK_STOP_KIND.
require_safe_stop_for_rollback() {
  local kind=rollback path RESTARTS_KUBELET=yes
  local -A NEXT_FILES=()
  load_restart_decision "${!#}"
  if ! would_rollback_stop_etcd; then
    has_restart_effect kubelet "${!ORIGINAL_FILES[@]}" && needs_rollback_quorum_check || return 0
    kind=kubelet
  elif ! needs_rollback_quorum_check; then
    kind=outage_rollback
  elif [[ ${VERB} != @(rollback|uninstall) ]]; then
    # A bundle that finishes the rollback of another one has other files than this host. For lack of a quorum, it exits
    # with EXIT_FAILED in roll_back_journals.
    kind=resumed_rollback
  fi
  for path in "${!ORIGINAL_FILES[@]}"; do
    NEXT_FILES[${path}]=${ORIGINAL_FILES[${path}]}
  done
  [[ ${EXPECTED_RESTART} == pod ]] || needs_kubelet_restart || RESTARTS_KUBELET=no
  require_safe_stop "${kind}"
  ROLLBACK_STOP_KIND=${kind}
}

# Tests whether the rollback stops a running etcd, or starts a kubelet of another version, which may do that.
would_rollback_stop_etcd() {
  if [[ -z $(list_etcd_pids) ]]; then
    return 1
  elif [[ ${EXPECTED_RESTART} == no ]]; then
    [[ ${UNITS_TOUCHED} == yes ]] && may_kubelet_recreate_pod
  elif is_expected_etcd_running; then
    return 1
  fi
}

# Tests whether the other members lose their quorum if a rollback removes this member's Pod.
# Arguments: the directories of the journals to roll back, newest first.
would_end_quorum() {
  # A member that joined later is removed from the member list first, which lowers the quorum.
  if ! is_live_system || [[ -z $(list_etcd_pids) ]] || find_join_journal "$@" > /dev/null; then
    return 1
  fi
  assess_quorum
  [[ ${QUORUM_STATE} == lost || (${QUORUM_STATE} == small && ${#VOTERS[@]} == 2) ]]
}

# Warns if stopping this member for good leaves the cluster without a quorum. This is not an error, because it is also
# how a whole cluster is shut down.
# Arguments: the directories of the journals to roll back, newest first.
warn_if_quorum_will_be_lost() {
  if would_end_quorum "$@"; then
    # This run deletes the apply command.
    warn "without this member, the cluster has no quorum and cannot accept writes" \
      "To bring this member back, run its bundle again: $(RUN='sh' print_bundle_command_of "${CONF[HOST]}")"
  fi
}

# Exits unless it is this member's turn to stop for good. Call warn_if_quorum_will_be_lost first.
# Arguments: the directories of the journals to roll back, newest first.
require_final_turn() {
  local earlier_state=${QUORUM_STATE}
  require_turn
  if [[ -n ${LOCK_KEEPER_PID} ]] && would_end_quorum "$@"; then
    if [[ ${earlier_state} == kept ]]; then
      refuse "another member has stopped during this run, so the quorum now needs this one" \
        "Wait until that member is back. To end the whole cluster instead, run the same command again."
    fi
    # The claim could not be deleted afterward, and the gate lets no other member stop while the quorum needs them all.
    release_cluster_lock
    excuse_running_etcd
  fi
}

# Exits if the interrupted rollback would remove the Pod of a member that the quorum needs. Only an explicit rollback or
# uninstall may do that, because the cluster may have changed since the interruption. For the same reason, a restart has
# to pass the gate again. Call find_pending_rollback first.
require_quorum_after_pending_rollback() {
  load_rollback_state "${PENDING_JOURNALS[@]}"
  if [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent ]] && would_end_quorum "${PENDING_JOURNALS[@]}"; then
    refuse "an earlier ${PENDING_VERB} is unfinished, and finishing it would stop a member that the quorum needs" \
      "Start or repair any other member that is down, and then run this command again." \
      "To accept the downtime instead, first run: $(print_bundle_command "${PENDING_VERB}")"
  elif [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} != absent ]]; then
    prepare_rollback_wait "${PENDING_JOURNALS[@]}"
    require_safe_stop_for_rollback "${PENDING_JOURNALS[@]}"
  fi
}

# Asks before a rollback removes a member that serves. Without a terminal, that needs --yes.
confirm_removal_of_member() {
  if [[ ${VERB} == rollback && ! -t 0 && ${ASSUME_YES} == no ]] && ! has_interrupted_transaction \
    && ! has_unfinished_rollback && is_live_system && is_local_member_serving; then
    die "${EXIT_USAGE}" "this rollback removes the member ${CONF[HOST]} and moves its data aside; nothing was changed" \
      "$(describe_serving_member)." "To remove it, run the same command again with --yes."
  fi
  confirm_end_of_service
}

# On a terminal, prints what a serving member holds and asks whether to stop it, unless --yes was given.
confirm_end_of_service() {
  if [[ -t 0 && ${ASSUME_YES} == no ]] && is_live_system && is_local_member_serving; then
    log_info "$(describe_serving_member)."
    ask_for_confirmation
  fi
}

# Exits if an uninstall would be unsafe, in particular if an adopted etcd would start again with outdated data.
# With --no-etcd, journals instead that no etcd is to run here.
# Arguments: the directories of all journals, newest first.
require_safe_uninstall() {
  local oldest_journal reason
  (($# > 0)) || return 0
  oldest_journal=${!#}
  require_intact_journals "$@"
  # The data of an adopted member stays in place.
  if has_journal_entry "${oldest_journal}" data || has_journal_entry "${oldest_journal}" emptydata; then
    require_movable_data
  fi
  if [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} != absent ]]; then
    if [[ ${NO_ETCD} == yes ]]; then
      warn_if_quorum_will_be_lost "$@"
      confirm_end_of_service
      require_final_turn "$@"
      # A run that resumes this uninstall must see the decision. The oldest journal is the last to be discarded.
      if ! record_data_origin "${oldest_journal}" || ! write_journal "${oldest_journal}" left; then
        exit "${EXIT_FAILED}"
      fi
      return 0
    fi
    if reason=$(describe_stale_data); then
      refuse "the etcd that ran here before bundlegen would start with outdated data: ${reason}" \
        "To uninstall without starting that etcd, run: ${INSTALLED_COMMAND} uninstall --no-etcd" \
        "To return to that data instead, first roll back the restore on all hosts."
    fi
  fi
  require_safe_rollback "$@"
}

# Prints why this host's original etcd data is outdated: the cluster has been restored or re-created since.
# Call load_rollback_state first.
# Returns: 1 if there is no sign of that.
describe_stale_data() {
  local member cluster_id local_cluster_id
  if [[ " ${JOURNALED_CHANGES[*]} " =~ \ ([0-9]+-restore)\  ]]; then
    printf 'the cluster was restored from a snapshot in %s' "${BASH_REMATCH[1]}"
    return 0
  fi
  if ! is_live_system || ! read_local_wal_identity; then
    return 1
  fi
  printf -v local_cluster_id '%x' "${WAL_CLUSTER_ID}"
  for member in "${OTHER_MEMBERS[@]}"; do
    cluster_id=$(get_cluster_id_at "${MEMBER_ADDRESS[${member}]}")
    if [[ -n ${cluster_id} && ${cluster_id} != unknown && ${cluster_id} != "${local_cluster_id}" ]]; then
      printf '%s now belongs to a different cluster' "${member}"
      return 0
    fi
  done
  return 1
}

# Exits with EXIT_WRONG_HOST unless this bundle may roll back or uninstall the installation on this host.
# It may if it is for the installed member, or if it has changed this host before. The host may have lost its address,
# but the member must not be running elsewhere.
require_matching_installation() {
  local journal_dir
  local -a journal_dirs
  if [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    return 0
  fi
  if is_copy_of_running_member; then
    die "${EXIT_WRONG_HOST}" "this machine is a copy of ${CONF[HOST]}, which is running at ${CONF[ADDRESS]}" \
      "Nothing was changed. To clear this machine for another use, run: $(print_bundle_command uninstall --local)"
  fi
  if is_same_member_installed && is_same_cluster_lineage; then
    return 0
  fi
  mapfile -t journal_dirs < <(list_undoable_journals)
  for journal_dir in "${journal_dirs[@]}"; do
    if is_journal_of_this_bundle "${journal_dir}"; then
      return 0
    fi
  done
  die "${EXIT_WRONG_HOST}" \
    "this bundle was built for a different member (${CONF[HOST]}), or it predates a restore of the cluster" \
    "Nothing was changed. Run this bundle on the host that it was built for." \
    "To undo the installation on this host, run: ${INSTALLED_COMMAND} ${VERB}"
}

# On a terminal, asks before the rollback of a restore gives up the member's current data, unless --yes was given.
# Call load_rollback_state first.
# Arguments: the directories of the journals to roll back.
confirm_rollback_of_restore() {
  if [[ ! -t 0 || ${ASSUME_YES} == yes || " ${JOURNALED_CHANGES[*]} " != *'-restore '* ]]; then
    return 0
  fi
  # A restore that has only stopped the member has moved no data yet.
  if grep -q -s '^aside ' -- "${@/%//journal}"; then
    warn "this rolls back a restore, and moves aside everything that this member has written since" \
      "Continue only if you roll back all members, because they would otherwise belong to different clusters."
    ask_for_confirmation
  fi
}
