#!/bin/bash
# shellcheck disable=SC2034 # what is set here is read by the functions of install.sh
# answers.bash INSTALL_SH FOLDER...: lets the installer's functions read the raw answers of each folder, as if etcd had given
# them. FOLDER/out, err and code say what came of it. NAME.endless: what is repeated for ever after what is in NAME.
script=$1
shift
# shellcheck source=/dev/null
source <(sed '$d' "$script")
answer() {
  cat "$folder/$1" 2> /dev/null || true
  [[ ! -e $folder/$1.endless ]] || yes "$(< "$folder/$1.endless")" || true
}
send_tls_request() {
  local folder=$folder
  # a case may be about this member alone, or about the others
  if [[ -e $folder/others && $1 == "${CONF[ADDRESS]}" || -e $folder/own && $1 != "${CONF[ADDRESS]}" ]]; then
    folder=${folder%/*}/usual
  fi
  case $4 in
    /health) answer health ;;
    */status) answer status ;;
    */list) answer list ;;
    */alarm) answer alarm ;;
    */hashkv) answer hash ;;
    /version) answer version ;;
    */snapshot | */member/*) answer "${4##*/}" ;;
    *) ;;
  esac
}
send_write_request() {
  send_tls_request "$1" "${CONF[CLIENT_PORT]}" POST "$2" "$3"
}
send_plain_request() {
  local folder=$folder
  [[ ! -e $folder/others ]] || folder=${folder%/*}/usual
  answer "${3#/}"
}
# who listens is tried in test_strangers.py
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
# read_more_answers: what asks before members come, go, are adopted or go up to another etcd, and what changes the list.
read_more_answers() {
  CONF[MEMBERS_BEFORE]=${CONF[MEMBERS]} CONF[REMOVES]=infra1
  run_checks versions alarms leader leaving
  can_add_member || record_verdict joining failed "$MEMBERSHIP_ERROR" "$MEMBERSHIP_HINT"
  compare_adopted_members
  request_member_change "${CONF[ADDRESS]}" promote '{}' || record_verdict change failed "$MEMBER_CHANGE_ERROR"
  stream_snapshot 100000 > /dev/null || true
}
# what reads answers: the health report, the judging after an install, the quorum, and whether a member is new
read_answers() {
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
  read_more_answers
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
# no case may take more memory
ulimit -v 200000
trap '' PIPE
trap on_error ERR
for folder in "$@"; do
  code=0
  (read_answers) > "$folder/out" 2> "$folder/err" || code=$?
  echo "$code" > "$folder/code"
done
