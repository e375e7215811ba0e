# shellcheck shell=bash
# The installer's lock, gate and stop, connected to the simulated cluster of tests/support/shell/stop_model.py.
#
# It is appended to the installer in place of the call of main. Only the requests to etcd, the clocks, the child that
# renews a claim and the changes to the host are replaced. Each writes a line, and reads the cluster's answer.
# A run hands its calls of the lock to the simulation, which executes each as a run of its own. All runs then share them.
# shellcheck disable=SC2004,SC2034,SC2123,SC2153,SC2154,SC2310,SC2317,SC2329

# Sends a request to the simulation, and sets REPLY. An empty line abandons the run.
ask() {
  echo "$*" >&3
  read -r <&4
  if [[ -z ${REPLY} ]]; then
    trap - EXIT
    exit 99
  fi
}

# The simulation knows this host's claims as PURPOSE.new and PURPOSE.old.
etcd_post_json() {
  local claim index=0
  JSON_FIELDS=()
  ask "${2##*/}" "${1##*.}"
  [[ ${REPLY} != no ]] || return 1
  for claim in ${REPLY#yes}; do
    case ${claim} in
      *.new) claim=${NEWEST_CLAIM:-${claim%.*}-1000.1-m1} ;;
      *.old) claim=${claim%.*}-1000.0-m1 ;;
      *) ;;
    esac
    JSON_FIELDS[roles.$((index++))]=${CLAIM_PREFIX}${claim}
  done
}

etcd_write_json() {
  local name=${3#*:\""${CLAIM_PREFIX}"}
  name=${name%\"*}
  [[ $2 != */add ]] || NEWEST_CLAIM=${name}
  case ${name} in
    *-1000.0-m1) name=${name%%-*}.old ;;
    *-m1) name=${name%%-*}.new ;;
    *) ;;
  esac
  ask "${2##*/}" "${1##*.}" "${name}"
}

probe_members_after_election() {
  local index
  local -a states
  ask probe
  read -r -a states <<< "${REPLY}"
  for index in "${!states[@]}"; do
    PROBED_STATE[index + 1]=${states[index]}
    case ${states[index]} in
      full | leaderless) MEMBER_STATE[m$((index + 1))]=unhealthy ;;
      *) MEMBER_STATE[m$((index + 1))]=${states[index]} ;;
    esac
  done
}

probe_local_member() {
  ask local
  ETCD_REPORTED_FAULT=''
  [[ ${REPLY} != 2 ]] || ETCD_REPORTED_FAULT=${NOSPACE_FAULT}
  return "${REPLY}"
}

has_known_leader() { [[ ${PROBED_STATE[${1##*.}]-} == full ]]; }
has_peer_connection() { ask connections && [[ ${REPLY} == yes ]]; }
start_lock_keeper() { ask keeper on && LOCK_KEEPER_PID=1; }
stop_lock_keeper() { [[ -z ${LOCK_KEEPER_PID} ]] || { ask keeper off && LOCK_KEEPER_PID=''; }; }
sleep() { ask sleep && UPTIME=$((UPTIME + 400)); }
get_uptime_seconds() { printf -v "$1" %d "${UPTIME}"; }
get_epoch_seconds() { printf -v "$1" 1000; }
find_voters() { VOTERS=("$@"); }
list_etcd_pids() { echo 100; }
try_next_start() { ask kubelet; }
stop_kubelet_and_etcd() { ask stop; }
has_passed_health_checks() { ((FAILED_CHECK_COUNT == 0)); }

for name in report_start_obstacles report_changing_obstacles report_trial_pod is_same_host_installed keep_open_database \
  confirm_end_of_service watch_run note_restart control_unit kubelet_state is_etcd_restart_needed load_rollback_state \
  detect_expected_restart foresee_next_pod needs_kubelet_restart log_info log_error log_effect warn format_member \
  print_unhealthy_members_hint describe_connection_failure print_verb_command print_diagnose_hint; do
  eval "${name}() { :; }"
done
for name in hand_over_leadership would_kubelet_restart_stop_etcd is_run_in_progress is_defragmenting has_address \
  is_authentication_refusal has_managed_binaries; do
  eval "${name}() { false; }"
done

# Each run is the real call that leads to a stop, and then the stop itself where that is not part of the call.
run_restart() {
  TASK=configure
  require_turn_for_install
  require_safe_restart
  ask stop
  ask start
}

run_stop() {
  VERB=stop
  stop_locally
}

run_maintenance() {
  require_turn_for_maintenance first
  require_turn_for_maintenance last
  ask stop
  ask start
}

run_reboot() {
  VERB=health
  report_stop_for_reboot
  has_passed_health_checks || exit "${EXIT_UNHEALTHY}"
  release_cluster_lock_at_exit
  EXIT_HANDLERS=()
  ask stop
  mark_claim_as_rebooting
  ask start
}

readonly LOCK_FUNCTIONS=({take,claim,release}_cluster_lock release_cluster_lock_at_exit mark_claim_as_rebooting)

# Replaces each function of the lock, except the given one, with a request that the simulation call it.
delegate_lock_functions() {
  local name
  for name in "${LOCK_FUNCTIONS[@]}"; do
    [[ ${name} == "$1" ]] || eval "${name}() { call_lock ${name} \"\$@\"; }"
  done
}

# Only a reboot has claims that are treated differently, so all other purposes share their calls.
call_lock() {
  local status purpose=${2:+restart} variables=${LOCK_KEEPER_PID}:${CLAIM_PURPOSE}:${LOCK_ADDRESS}
  [[ ${2-} != reboot ]] || purpose=reboot
  ask call "${variables}:${LOCK_WAIT_SECONDS}:$((RUN_EXIT_STATUS != 0))" "$1" "${purpose}"
  IFS=: read -r status LOCK_KEEPER_PID CLAIM_PURPOSE LOCK_ADDRESS <<< "${REPLY}"
  return "${status}"
}

# Runs a function of the lock, and reports its status and the variables that outlast it.
# Arguments: the variables from call_lock; the function and its arguments.
run_lock() {
  local status=0
  IFS=: read -r LOCK_KEEPER_PID CLAIM_PURPOSE LOCK_ADDRESS LOCK_WAIT_SECONDS RUN_EXIT_STATUS <<< "$1"
  HELD_CLAIM=${CLAIM_PREFIX}${CLAIM_PURPOSE}-1000.1-m1
  delegate_lock_functions "$2"
  "${@:2}" || status=$?
  echo "return ${status}:${LOCK_KEEPER_PID}:${CLAIM_PURPOSE}:${LOCK_ADDRESS}" >&3
}

# Starts a run for each line of input, which has the number of members, the kind of run and its arguments.
serve_runs() {
  local size kind arguments number members
  exec 3>&1 4<&0 1>&2
  PATH=/nonexistent UPTIME=0
  CONF=([HOST]=m1 [ADDRESS]=10.0.0.1 [CLIENT_PORT]=2379 [PEER_PORT]=2380 [OPERATION]=configure [CLUSTER]=test)
  set +e
  while read -r size kind arguments <&4; do
    if ((size != ${#MEMBERS[@]})); then
      members=''
      for ((number = 1; number <= size; number++)); do members+="m${number}=10.0.0.${number} "; done
      load_members "${members}"
    fi
    if [[ ${kind} == lock ]]; then
      # shellcheck disable=SC2086 # The arguments are words.
      (run_lock ${arguments}) || echo "exit $?" >&3
      continue
    fi
    (
      set -e
      delegate_lock_functions none
      RUN_PID=${BASHPID} EXIT_HANDLERS=(release_cluster_lock_at_exit)
      trap on_exit EXIT
      "run_${kind}"
    )
    echo "exit $?" >&3
  done
}
