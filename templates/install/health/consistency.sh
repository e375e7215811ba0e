# shellcheck shell=bash
# Do the members agree? Two histories of one cluster look healthy to each of its members.

declare -A CLUSTERS=() LEADERS=() # by what members say: the names of those that say it
LOWEST=''                         # the lowest revision of all

ask_statuses() {
  local name revision
  CLUSTERS=() LEADERS=() LOWEST=''
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/status '{}' "${MEMBERS[@]}"
  for name in "${MEMBERS[@]%%=*}"; do
    { parse_json "${HTTP_BODY_BY_MEMBER[${name}]}" && is_uint64 "${JSON_FIELDS[header.cluster_id]-}" && is_uint64 "${JSON_FIELDS[leader]-0}"; } || continue
    CLUSTERS[${JSON_FIELDS[header.cluster_id]}]+=" ${name}"
    LEADERS[${JSON_FIELDS[leader]-0}]+=" ${name}"
    revision=${JSON_FIELDS[header.revision]-}
    ! is_uint64 "${revision}" || { [[ -n ${LOWEST} ]] && ! is_greater_decimal "${LOWEST}" "${revision}"; } || LOWEST=${revision}
  done
}

# ARRAY: which value is whose.
name_holders() {
  local -n holders=$1
  local value
  for value in "${!holders[@]}"; do
    printf ' %x (%s)' "${value}" "${holders[${value}]# }"
  done
}

# NAME TEXT
diverged() {
  HEALTH_LEVEL=diverged
  record_verdict "$1" failed "$2" \
    "Change nothing yet. Take a snapshot of each member, see which is right, and replace the others: bundlegen replace SPEC HOST"
}

# Compares what this member has reached with what was written down.
report_revision_regression() {
  local what=''
  fetch_local_status && read_member_record "${HOST_STATE_DIR}/member" || return 0
  ! is_greater_decimal "${MEMBER_RECORD[RAFT_INDEX]-0}" "${STATUS_INDEX}" || what="raft index ${STATUS_INDEX}, and has been at ${MEMBER_RECORD[RAFT_INDEX]}"
  ! is_greater_decimal "${MEMBER_RECORD[REVISION]-0}" "${STATUS_REVISION}" || what="revision ${STATUS_REVISION}, and has been at ${MEMBER_RECORD[REVISION]}"
  [[ -z ${what} ]] || diverged past "this member is at ${what}: its data is an older copy"
  pass_check_by_default past "this member has all the data that it had before (revision ${STATUS_REVISION})"
}

# etcd serves from an older copy as if nothing were missing. Undoing the install brings no data back.
require_no_revision_regression() {
  [[ ${HEALTH_LEVEL} == @(member|cluster) ]] || return 0
  clear_verdicts
  report_revision_regression
  [[ ${HEALTH_LEVEL} == diverged ]] || return 0
  print_check_problems
  log_info "$(print_health_summary)"
  exit "${EXIT_UNHEALTHY}"
}

report_cluster_consistency() {
  local attempt id text=''
  # a moment after an election they may still differ
  for attempt in 1 2 3; do
    ask_statuses
    ((${#LEADERS[@]} > 1 && attempt < 3)) || break
    sleep 1
  done
  ((${#LEADERS[@]} < 2)) || record_verdict one-leader failed "the members follow different leaders:$(name_holders LEADERS)" \
    "Is the network whole? Ask again."
  pass_check_by_default one-leader "all that answer follow one leader"
  ((${#CLUSTERS[@]} < 2)) || diverged cluster-id "the members are of different clusters:$(name_holders CLUSTERS)"
  pass_check_by_default cluster-id "those that answer are of one cluster"
  ! fetch_member_list "${CONF[ADDRESS]}" local || for id in "${MEMBER_IDS[@]}"; do
    [[ ${PUBLISHED_MEMBER_IDS} == *" ${id} "* ]] || text+=" $(describe_member "${id}") has never started;"
    [[ ${MEMBER_ROLE_BY_ID[${id}]} == voter ]] || text+=" $(describe_member "${id}") has no vote;"
  done
  [[ -z ${text} ]] || record_verdict voters failed "not all members take part:${text%;}" "Run their bundles again."
  pass_check_by_default voters "every member has started, and votes"
  [[ ${COMPARE_HASHES} == no ]] || compare_hashes
}

# They discard old revisions a moment apart. etcd 3.4 and 3.5.1 cannot tell.
compare_hashes() {
  local attempt name without discarded
  local -A hashes points
  for attempt in 1 2 3; do
    ((attempt == 1)) || { sleep 1 && ask_statuses; }
    [[ -n ${LOWEST} ]] || return 0
    etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/hashkv "{\"revision\":\"${LOWEST}\"}" "${MEMBERS[@]}"
    without='' hashes=() points=()
    for name in "${MEMBERS[@]%%=*}"; do
      # a hash of zero is left out; the header never is
      if parse_json "${HTTP_BODY_BY_MEMBER[${name}]}" && [[ -n ${JSON_FIELDS[header]-} ]] && is_uint64 "${JSON_FIELDS[hash]-0}" \
        && discarded=${JSON_FIELDS[compact_revision]-0} && is_uint64 "${discarded#-}"; then # -1: nothing was discarded yet
        hashes[${JSON_FIELDS[hash]-0}]+=" ${name}"
        points[${discarded}]=yes
      elif [[ ${MEMBER_STATE[${name}]} != silent ]]; then
        without+=" ${name} (status ${HTTP_STATUS_BY_MEMBER[${name}]:-none});"
      fi
    done
    ((${#hashes[@]} > 1 || ${#points[@]} > 1)) || [[ ${HTTP_BODY_BY_MEMBER[*]} == *compacted* ]] || break
  done
  if ((${#hashes[@]} > 1 && ${#points[@]} > 1)); then
    record_verdict hash warning "data could not be compared: members have discarded different revisions" "Ask again in a minute."
  elif ((${#hashes[@]} > 1)); then
    diverged hash "THE MEMBERS HOLD DIFFERENT DATA at revision ${LOWEST}:$(name_holders hashes)"
  elif [[ -n ${without} ]]; then
    record_verdict hash warning "data could not be compared with:${without%;}" "Try etcdctl endpoint hashkv."
  fi
  pass_check_by_default hash "all that answer hold the same data (revision ${LOWEST})"
}
