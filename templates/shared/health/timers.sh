# shellcheck shell=bash
# The health check of bundlegen's timers.

# Verdict "timers": Warns if a timer that the specification turns on is stopped, or would not start at the next boot.
report_timers() {
  local timer wanted_timers='' idle_timers=''
  for timer in "${OPTIONAL_TIMERS[@]}"; do
    if [[ $(print_timer_action "${timer}") == enable ]]; then
      wanted_timers+=" ${timer}"
    fi
  done
  if [[ -n ${CONF[BACKUP_SCHEDULE]-} ]]; then
    wanted_timers+=" ${SNAPSHOT_TIMER}"
  fi
  for timer in ${wanted_timers}; do
    if ! is_timer_enabled "${timer}" || ! systemctl is-active "${timer}" > /dev/null 2>&1; then
      idle_timers+=" ${timer}"
    fi
  done
  if [[ -z ${wanted_timers} ]]; then
    record_not_applicable timers "the specification turns on no timer"
  elif [[ -n ${idle_timers} ]]; then
    record_verdict timers warning "these timers should run, but are stopped or disabled:${idle_timers}" \
      "Start them: ${SUDO}systemctl enable --now${idle_timers}"
  fi
  pass_check_by_default timers "these timers are running:${wanted_timers}"
}
