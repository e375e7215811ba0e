#!/bin/bash
# shellcheck disable=SC2034 # The functions of install.sh read the variables that are set here.
# Feeds canned etcd responses to the installer's functions.
#
# Usage: malformed_responses.bash INSTALL_SH CASE_DIR...
#
# Each case directory has one raw HTTP response per endpoint. If NAME.endless exists, its content is repeated forever
# after the response NAME. The results are written to the files out, err and code in the case directory.
script=$1
shift
# shellcheck source=/dev/null
source <(sed '$d' "$script")
# Prints the current case's response for an endpoint.
# Arguments: the name of the response file.
print_response() {
  cat "$case_dir/$1" 2> /dev/null || true
  [[ ! -e $case_dir/$1.endless ]] || yes "$(< "$case_dir/$1.endless")" || true
}
send_tls_request() {
  local case_dir=$case_dir
  # The marker files "own" and "others" limit a case to the local member or to its peers.
  if [[ -e $case_dir/others && $1 == "${CONF[ADDRESS]}" || -e $case_dir/own && $1 != "${CONF[ADDRESS]}" ]]; then
    case_dir=${case_dir%/*}/valid
  fi
  case $4 in
    /health) print_response health ;;
    */status) print_response status ;;
    */list) print_response list ;;
    */alarm) print_response alarm ;;
    */hashkv) print_response hash ;;
    /version) print_response version ;;
    */snapshot | */member/*) print_response "${4##*/}" ;;
    *) ;;
  esac
}
send_write_request() {
  send_tls_request "$1" "${CONF[CLIENT_PORT]}" POST "$2" "$3"
}
send_plain_request() {
  local case_dir=$case_dir
  [[ ! -e $case_dir/others ]] || case_dir=${case_dir%/*}/valid
  print_response "${3#/}"
}
# Listener detection has its own tests, so report that etcd owns every port.
find_listeners() {
  LISTENERS=(1)
}
find_etcd_processes() {
  ETCD_PIDS=(1) ETCD_CONTAINERS=(/1)
}
describe_connection_failure() {
  printf 'a reason'
}
is_port_open() {
  return 1
}
sleep() {
  :
}
# Runs the functions that query etcd for an add, remove, adopt or upgrade, and the one that changes the membership.
run_operation_queries() {
  CONF[MEMBERS_BEFORE]=${CONF[MEMBERS]} CONF[REMOVES]=infra1
  run_checks versions alarms leader leaving
  can_add_member || record_verdict joining failed "$MEMBERSHIP_ERROR" "$MEMBERSHIP_HINT"
  compare_adopted_members
  request_member_change "${CONF[ADDRESS]}" promote '{}' || record_verdict change failed "$MEMBER_CHANGE_ERROR"
  stream_snapshot 100000 > /dev/null || true
}
# Runs the functions that parse etcd responses, and prints their verdicts as text and as JSON.
run_case() {
  SECONDS_TO_WAIT=0
  clear_verdicts
  probe_cluster_health
  report_member_health
  report_member_list
  report_alarms
  report_leader
  report_revision_regression
  report_cluster_consistency
  assess_quorum
  record_verdict quorum ok "$QUORUM_STATE: $QUORUM_MESSAGE" "$QUORUM_HINT"
  run_checks other-members newcomer
  wait_for_etcd_health waiting || true
  run_operation_queries
  update_member_record
  print_verdicts
  log_info "$(print_health_summary)"
  echo
  print_health_json "$((FAILED_CHECK_COUNT > 0 ? 14 : 0))"
}
PAYLOAD_DIR=${script%/*}
REQUIRE_ALL_MEMBERS=yes ETCD_RESTART_NEEDED=yes
clean_environment
load_bundle
# A parser that buffers an endless response fails at this memory limit.
ulimit -v 200000
trap '' PIPE
trap on_error ERR
for case_dir in "$@"; do
  code=0
  (run_case) > "$case_dir/out" 2> "$case_dir/err" || code=$?
  echo "$code" > "$case_dir/code"
done
