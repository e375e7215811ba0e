# shellcheck shell=bash
# Waiting: until etcd is as a run wants it, or cannot become so.

RETRY_ELAPSED_SECONDS=0  # seconds, in what `retry` calls
JUDGED=''                # the second in which it was last asked whether waiting is pointless
ROLLBACK_HEALTH_ERROR='' # why etcd does not serve again after an undo

readonly PEER_DISCOVERY_SECONDS=30 # in which members that run notice each other
readonly RETURN_SECONDS=180        # for the earlier etcd after an undo: a new Pod again, perhaps after a crash loop

# SECONDS PAUSE COMMAND...: while it fails with 1. Says REASON every 10 s.
retry() {
  local start moment code said=0
  get_uptime_seconds start
  while true; do
    get_uptime_seconds moment
    RETRY_ELAPSED_SECONDS=$((moment - start)) code=0
    "${@:3}" || code=$?
    ((code == 1 && RETRY_ELAPSED_SECONDS < $1)) || return "${code}"
    ((RETRY_ELAPSED_SECONDS < said + 10)) || { said=${RETRY_ELAPSED_SECONDS} && log_info "  ${RETRY_ELAPSED_SECONDS} s: ${HEALTH_REASON}"; }
    sleep "$2"
  done
}

# waiting|member: see has_reached_health_level.
wait_for_etcd_health() {
  retry "${SECONDS_TO_WAIT}" 0.2 has_reached_health_level "$1" || [[ ${HEALTH_LEVEL} == member ]]
}

# waiting|member: `waiting` is enough if too few others run to elect a leader. Fails with 2 if etcd cannot become well.
has_reached_health_level() {
  HEALTH_LEVEL=down HEALTH_REASON='kubelet has not started etcd yet'
  ! is_expected_etcd_running || probe_cluster_health served
  case ${HEALTH_LEVEL} in
    cluster) ;;
    member)
      # those that do not run yet are not waited for
      ((RETRY_ELAPSED_SECONDS >= PEER_DISCOVERY_SECONDS || $(count_other_members_where can_form_quorum_with "${MEMBERS[@]}") < HEALTHY_MEMBER_COUNT))
      ;;
    waiting)
      [[ $1 == member ]] || ((AVAILABLE_VOTER_COUNT > ${#VOTERS[@]} / 2)) || return 0
      HEALTH_REASON+=", and enough of them run"
      return 1
      ;;
    *)
      # as it was before, nothing else is wrong with it
      [[ ${DATABASE_WAS_FULL} == no || ${HEALTH_REASON} != "${NOSPACE_REASON}" ]] || return 0
      [[ ${JUDGED} != "${RETRY_ELAPSED_SECONDS}" ]] || return 1
      JUDGED=${RETRY_ELAPSED_SECONDS}
      ! has_fatal_etcd_error || return 2
      return 1
      ;;
  esac
}

# [WHAT TO DO]
fail_unhealthy() {
  fail "etcd did not become healthy: ${HEALTH_REASON}" "$@" "kubelet's last words:" "$(kubelet_log 8)"
}

# For the etcd that prepare_rollback_wait expects.
wait_for_etcd_after_rollback() {
  local SECONDS_TO_WAIT=$((SECONDS_TO_WAIT > RETURN_SECONDS ? SECONDS_TO_WAIT : RETURN_SECONDS)) members=${CONF[MEMBERS]}
  [[ ${AWAITED} != no ]] || return 0
  # a restored cluster may have others, fewer or more
  set_members "$(installed_conf_value MEMBERS || printf '%s' "${members}")"
  # on a slow machine the failed one may have ended more than once while files were put back
  reset_etcd_exit_count
  log_info "Waiting for the earlier etcd to serve again (at most ${SECONDS_TO_WAIT} s) ..."
  if wait_for_etcd_health waiting; then
    log_info "etcd runs again as before. $(print_health_summary)"
  else
    ROLLBACK_HEALTH_ERROR=${HEALTH_REASON}
    log_error "etcd does not serve again: ${HEALTH_REASON}" "Ask again in a while: ${CONF[HEALTH_COMMAND]}"
  fi
  set_members "${members}"
}
