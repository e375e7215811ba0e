# shellcheck shell=bash
# The "stop" verb. It precedes a restore on every host or, with --local, only stops the member.

readonly ELECTION_SECONDS=5 # How long a member without a leader has to find one, before the others are asked.

# Implements the `stop` verb.
do_stop() {
  if [[ ${ACTS_LOCALLY} == yes ]]; then
    stop_locally
  else
    stop_for_restore
  fi
}

# Stops kubelet and etcd without changing any file. Exits if the gate refuses to stop a serving member.
stop_locally() {
  local member is_serving=yes is_stuck=no downtime=any
  # kubelet may run other Pods on a machine that is not a member.
  if ! is_same_host_installed && ! is_own_manifest && [[ -z $(list_etcd_pids) ]]; then
    if grep -q -s -x etcd /proc/[0-9]*/comm; then
      refuse "the etcd on this machine is not ${CONF[HOST]} of ${CONF[CLUSTER]}" "Check that this is the right machine."
    fi
    log_info "No member of ${CONF[CLUSTER]} is installed or running on this machine; nothing was changed."
    return 0
  fi
  if ! is_local_member_serving; then
    # etcd may exit during the wait for an election, which would lose a database that was deleted.
    keep_open_database
    has_leader_after_election || is_serving=no
  fi
  if [[ ${is_serving} == yes ]]; then
    if [[ ${DOWNTIME} != yes ]]; then
      downtime=none
    fi
    require_safe_local_stop "${downtime}"
  elif [[ -n $(list_etcd_pids) ]]; then
    is_stuck=yes
  fi
  watch_run stop
  keep_open_database
  log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  stop_member_processes "${downtime}"
  if [[ ${is_stuck} == yes ]]; then
    note_restart
  fi
  for member in "${VOTERS[@]}"; do
    if [[ ${member} != "${CONF[HOST]}" && ${MEMBER_STATE[${member}]-} == healthy ]]; then
      release_restart_lock_at "${MEMBER_ADDRESS[${member}]}"
      break
    fi
  done
  log_info "kubelet and etcd are stopped until the next boot. To start them again, run: ${SUDO}systemctl start kubelet"
}

# Tests whether a running member serves after an election, in which its vote may be needed. With --accept-downtime, the
# quorum does not matter.
has_leader_after_election() {
  local timeout_ms seconds=0
  [[ ${DOWNTIME} != yes && -n $(list_etcd_pids) ]] || return 1
  if retry "${ELECTION_SECONDS}" 0.5 is_local_member_serving; then
    return 0
  elif is_vote_needed; then
    parse_number timeout_ms "$(list_pod_flags "${POD_MANIFEST}" | select_flag_value election-timeout)" 1000 || true
    # A member stands for election after up to twice this timeout, and the first attempts can fail.
    seconds=$((ELECTION_SECONDS + 5 * timeout_ms / 1000))
  fi
  retry "${seconds}" 0.5 is_local_member_serving
}

# Tests whether the other members have no quorum of their own, but enough of them are reachable to form one with this
# member.
is_vote_needed() {
  local serving_count reachable_count quorum=$((${#MEMBERS[@]} / 2 + 1))
  parse_number serving_count "$(count_other_members_where has_known_leader "${MEMBERS[@]}")" || true
  ((serving_count < quorum)) || return 1
  parse_number reachable_count "$(count_other_members_where is_peer_port_open "${MEMBERS[@]}")" || true
  ((reachable_count + 1 >= quorum))
}

# Asks for confirmation, and exits unless the serving member passes the gate.
# Arguments: the accepted downtime.
require_safe_local_stop() {
  local downtime=$1
  local -a waived=()
  # A step of a recovery gives this member up, or repairs it next.
  if [[ -n ${EXPECTED_DATA} ]]; then
    waived=(restart)
  fi
  # The quorum is asked about first, so that a refusal waits neither for the user nor for the lock.
  if ! find_stop_obstacle "${downtime}" restart; then
    confirm_end_of_service
    if can_stop_member "${downtime}" "${waived[@]}"; then
      return 0
    fi
  fi
  if [[ ${STOP_CHECK} == quorum ]]; then
    STOP_ERROR="$(describe_serving_member), and this host finds no quorum without it among the voters (${VOTERS[*]})"
    STOP_ERROR+=${UNHEALTHY_VOTERS:+:}${UNHEALTHY_VOTERS}
    STOP_HINT='To make the cluster unavailable anyway, run the same command with --accept-downtime.'
  fi
  refuse_stop
}

# Removes the Pod manifest and stops etcd in preparation for a restore.
# The journal stays open and the restore continues it, so that one rollback undoes both.
# Globals: sets TRANSACTION_STATE.
stop_for_restore() {
  local rollback_command
  local -a waived=(host images etcd data peers)
  rollback_command=$(print_bundle_command rollback)
  if is_moving_in; then
    die_usage "this bundle starts a new cluster, so there is no member to stop"
  fi
  take_lock
  finish_interrupted_run
  if has_restored_data; then
    log_info "This member has already been restored from the snapshot, so it was not stopped; nothing was changed."
    log_info "To return to the previous data, roll back every host. On this host, run: ${rollback_command}"
    return 0
  fi
  if [[ -z $(list_etcd_pids) && ! -e ${POD_MANIFEST} ]]; then
    log_info "etcd is not running on this host, and there is no Pod manifest that would start it."
  else
    # Do not stop a member that could not be restored afterward.
    watch_run stop
    gather_payload
    clear_verdicts
    run_checks host-keys release history unfinished binaries restorer images data-dir snapshot edits restart
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || refuse "etcd was not stopped, because the restore would fail on this host"
    if is_local_member_serving; then
      require_code_for_restore
      warn "$(describe_serving_member)" "The restore will lose all writes that were made after its snapshot."
      if [[ -t 0 && ${ASSUME_YES} == no ]]; then
        ask_for_confirmation
      fi
    fi
    keep_open_database
    if is_runtime_restored_by_run; then
      waived+=(containers)
    fi
    require_safe_stop outage "${waived[@]}"
    log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    begin_transaction roll_back_failed_install
    remember_unlock_code
    save_discarded_edits
    if ! is_stopped_for_restore; then
      journal_append stopped
    fi
    if [[ -e ${POD_MANIFEST} ]]; then
      # Without its manifest, etcd gets SIGTERM from kubelet at once, and then accepts no request to hand over.
      hand_over_leadership || true
      remove_files "${POD_MANIFEST}"
    fi
    # Disable the automatic rollback on exit. From here on, only the `rollback` verb starts the old member again.
    TRANSACTION_STATE=none
    stop_etcd_or_fail
    write_receipt 0 stopped
  fi
  log_info "etcd has been stopped on this host. Its data has not been moved."
  log_info "When all members are stopped, run each bundle again without \`stop\`. To cancel, run: ${rollback_command}"
}
