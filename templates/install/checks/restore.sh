# shellcheck shell=bash
# Is a member of the cluster of before, or of that which began with the snapshot? They differ by their id.

# [DATA_DIR WAL_DIR]: is the data here, or in these, that of the cluster which this bundle makes?
has_restored_data() {
  local data=${1-${CONF[DATA_DIR]}} log wanted
  [[ -s ${data}/member/snap/db ]] && log=$(first_wal_file "${data}" "${2-${CONF[WAL_DIR]}}") && read_wal_identity "${log}" \
    && wanted=$(initial_cluster_id) && [[ $(printf '%x' "${WAL_CLUSTER_ID}") == "${wanted}" ]]
}

has_restored_member_started() {
  read_member_record "${HOST_STATE_DIR}/member" && [[ $(printf '%x' "${MEMBER_RECORD[CLUSTER_ID]:-0}") == "$(initial_cluster_id)" ]]
}

# ADDRESS: the id of the cluster that runs there, `unknown` if the member does not say, nothing if none runs.
get_cluster_id_at() {
  local KEY_SOURCE=${KEY_SOURCE}
  ! has_bundle_keys || KEY_SOURCE=bundle
  is_peer_port_open "$1" || return 0
  fetch_peer_member_list "$1" || true
  printf '%s' "${HTTP_CLUSTER_ID:-unknown}"
}

# Prints those that still run.
members_of_before() {
  local member found wanted asked=' '
  wanted=$(initial_cluster_id)
  [[ -z $(list_etcd_pids) ]] || has_restored_data || printf ' %s (here)' "${CONF[HOST]}"
  for member in ${CONF[MEMBERS_BEFORE]} ${CONF[MEMBERS]}; do
    [[ ${asked} != *" ${member#*=} "* ]] || continue
    asked+="${member#*=} "
    found=$(get_cluster_id_at "${member#*=}")
    [[ -z ${found} || ${found} == "${wanted}" ]] || printf ' %s (%s)' "${member%%=*}" "${member#*=}"
  done
}

# While an old member runs, clients write data that is about to be replaced.
check_stopped() {
  local there
  there=$(members_of_before)
  [[ -z ${there} ]] || fail_check "these members of the old cluster still run:${there}" "Stop them first, each with its bundle: ${RUN} HOST.run -- stop"
}

# The same again, right before that.
require_old_cluster_stopped() {
  local there
  there=$(members_of_before)
  [[ -z ${there} ]] || fail "these members of the old cluster run again:${there}" "Stop them first: ${RUN} HOST.run -- stop"
}
