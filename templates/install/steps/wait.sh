# shellcheck shell=bash
# Waiting for etcd to become healthy after an install or a rollback.

LAST_FATAL_CHECK=''      # The value of RETRY_ELAPSED_SECONDS at the last call of has_fatal_etcd_error.
ROLLBACK_HEALTH_ERROR='' # Why etcd is not serving after a rollback. Empty if it is.

readonly PEER_DISCOVERY_SECONDS=30 # How long running members may take to connect to each other.
readonly ROLLBACK_WAIT_SECONDS=180 # Long enough for kubelet to start the previous Pod after a crash loop.

# Waits up to SECONDS_TO_WAIT for etcd to reach a health level. A member that is serving at the timeout also passes.
# Arguments: the minimum level, waiting or member (see has_reached_health_level).
# Returns: 1 if etcd is not healthy; HEALTH_REASON explains why.
wait_for_etcd_health() {
  local minimum_level=$1
  if ! retry "${SECONDS_TO_WAIT}" 0.1 has_reached_health_level "${minimum_level}" \
    && [[ ${HEALTH_LEVEL} != member ]]; then
    quote_fatal_etcd_error
    return 1
  fi
}

# Probes etcd once and tests whether it is healthy enough to stop waiting.
# Arguments: the minimum level: "member" if this member must be serving, or "waiting" if it may lack a leader while
#   too few members are running to elect one.
# Globals: those of probe_cluster_health
# Returns: 0 if so, 1 to keep waiting, 2 if etcd cannot become healthy.
has_reached_health_level() {
  local minimum_level=$1
  HEALTH_LEVEL=down
  HEALTH_REASON='etcd is not running from the current Pod manifest yet'
  if [[ -n ${POD_START_ERROR} ]]; then
    HEALTH_REASON="kubelet cannot start the etcd Pod: ${POD_START_ERROR}"
  fi
  ETCD_REPORTED_FAULT=''
  if is_expected_etcd_running; then
    probe_cluster_health served
  elif has_pod_service_stayed_stopped; then
    return 2
  fi
  case ${HEALTH_LEVEL} in
    cluster) return 0 ;;
    member)
      if ((RETRY_ELAPSED_SECONDS >= PEER_DISCOVERY_SECONDS)); then
        return 0
      fi
      # Wait only for members that are running but not healthy yet. The healthy count includes this member.
      (($(count_other_members_where can_form_quorum_with "${MEMBERS[@]}") < HEALTHY_MEMBER_COUNT))
      ;;
    waiting)
      if ((AVAILABLE_VOTER_COUNT > ${#VOTERS[@]} / 2)); then
        HEALTH_REASON+="; enough members accept connections"
      elif [[ ${minimum_level} != member ]]; then
        return 0
      fi
      wait_for_client_service
      return 1
      ;;
    *)
      if [[ ${VERB} == install && ${TASK} == restore && ${ETCD_REPORTED_FAULT} == 'ALARM '* ]]; then
        handle_alarms_after_restore
      fi
      if [[ ${ETCD_REPORTED_FAULT} == "${NOSPACE_FAULT}" ]] && ! may_have_caused_full_database; then
        return 0
      fi
      # Reading the logs is expensive, so look for a fatal error at most once per second.
      if [[ ${LAST_FATAL_CHECK} != "${RETRY_ELAPSED_SECONDS}" ]]; then
        LAST_FATAL_CHECK=${RETRY_ELAPSED_SECONDS}
        if has_fatal_etcd_error; then
          return 2
        fi
      fi
      return 1
      ;;
  esac
}

# Tests whether this run may be the reason for the NOSPACE alarm. A client can fill the database during any run.
may_have_caused_full_database() {
  if [[ ${DATABASE_WAS_FULL} == yes || ${VERB} != install || ${IS_RETURNING_MEMBER} == yes ]]; then
    return 1
  fi
  [[ ${TASK} == @(create|restore) || ${LOWERS_QUOTA} == yes ]]
}

# Waits up to a second for the event that a starting member begins to serve. etcd opens its client port at once, but
# answers there only when it has a leader (etcd server/embed/serve.go).
wait_for_client_service() {
  local REQUEST_TIMEOUT_SECONDS=1
  etcd_request "${CONF[ADDRESS]}" GET /version || true
}

# Fails the install because etcd is not healthy, printing HEALTH_REASON and the end of the kubelet log.
# Arguments: optional hints.
fail_unhealthy() {
  if [[ ${ETCD_REPORTED_FAULT} == 'ALARM '* ]]; then
    set -- "$@" "$(print_disarm_hint "${CONF[HOST]}")"
  elif is_stopped_service_the_reason; then
    set -- "$(print_stopped_services_hint)"
  elif [[ -n ${POD_START_ERROR} && ${HEALTH_REASON} == *"${POD_START_ERROR}"* ]]; then
    set -- "$(print_pod_start_remedy "${POD_START_ERROR}")"
  fi
  fail "etcd did not become healthy: ${HEALTH_REASON}" "$@" "Last lines of the kubelet log:" "$(kubelet_log 8)"
}

# Waits for the kubelet that a rollback has started with its previous files, and tests whether that kubelet, or the one
# that it replaces, has ended etcd.
# Globals: those of wait_for_admission
has_kubelet_restart_ended_etcd() {
  local earlier_denial=${ADMISSION_ERROR} HEALTH_REASON='waiting for kubelet to start'
  [[ ${MARK_BEFORE_RESTORED_KUBELET} != none ]] || return 1
  if ! retry "${KUBELET_RETURN_SECONDS}" 0.1 has_kubelet_process \
    || ! wait_for_kubelet_return "${MARK_BEFORE_RESTORED_KUBELET}"; then
    warn "kubelet does not keep running with its previous files" "$(print_kubelet_failure_hint)"
    return 1
  elif ! wait_for_admission; then
    ROLLBACK_HEALTH_ERROR=${ADMISSION_ERROR}
    log_error "after the rollback, ${ADMISSION_ERROR}" "$(print_admission_remedy)"
    return 1
  fi
  find_etcd_processes
  [[ -n ${earlier_denial} || ${#ETCD_PIDS[@]} == 0 || " ${ETCD_CONTAINERS[*]} " != "${ETCD_BEFORE}" ]]
}

# Waits for etcd to become healthy again, if the rollback restarted it (see prepare_rollback_wait).
# Globals: ROLLBACK_HEALTH_ERROR
wait_for_etcd_after_rollback() {
  local SECONDS_TO_WAIT=$((SECONDS_TO_WAIT > ROLLBACK_WAIT_SECONDS ? SECONDS_TO_WAIT : ROLLBACK_WAIT_SECONDS))
  local STOPPED_SERVICE_GRACE_SECONDS=0 hint="Check again in a few minutes: ${SUDO}${CONF[HEALTH_COMMAND]}"
  if [[ ${EXPECTED_RESTART} == no ]] && ! has_kubelet_restart_ended_etcd; then
    return 0
  fi
  # The cluster may have had different members before the change, for example before a restore.
  load_members "$(installed_conf_value MEMBERS || printf '%s' "${CONF[MEMBERS]}")"
  # On a slow machine, the failed etcd may have crashed several times while the files were being restored.
  reset_etcd_exit_count
  log_info "Waiting up to ${SECONDS_TO_WAIT} s for etcd to start with its previous configuration ..."
  if wait_for_etcd_health waiting; then
    # The usual next step, to run the other hosts' bundles, would continue the restore.
    if [[ ${VERB} == rollback && ${JOURNALED_CHANGES[*]} == *-restore* ]]; then
      local NEXT_STEP_HINT='To cancel the restore, roll it back on the other hosts too.'
    fi
    log_info "etcd is running with its previous configuration. $(print_health_summary)"
  else
    ROLLBACK_HEALTH_ERROR=${HEALTH_REASON}
    if is_stopped_service_the_reason; then
      hint=$(print_stopped_services_hint)
    fi
    log_error "etcd is not healthy after the rollback: ${HEALTH_REASON}" "${hint}"
  fi
  load_members "${CONF[MEMBERS]}"
}
