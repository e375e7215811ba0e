# shellcheck shell=bash
# The "rejoin" verb, which re-creates the installed member from its peers under a new member ID.

ACCEPTS_LOSS=no # --accept-loss

# Implements the `rejoin` verb.
do_rejoin() {
  require_tools
  require_rejoinable_host
  read_rejoin_state || true
  if has_rejoined_wal; then
    log_info "An earlier rejoin has already created the new member; finishing it."
  else
    recreate_member
  fi
  start_rejoined_member
  log_info "$(printf 'Rejoined as member %x.' "${REJOIN_STATE[new_member_id]}")" \
    "To check this host's health, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
}

# Replaces this host's member with a learner that has an empty WAL.
recreate_member() {
  local is_serving=no suffix dir
  if ((${#DATA_POSITION[@]} == 0)); then
    read_data_position || true
  fi
  if is_local_member_serving; then
    is_serving=yes
  fi
  require_capable_peers "${is_serving}"
  require_admission
  require_peers_up_to_date
  require_rejoin_space
  keep_open_database
  if [[ ${is_serving} == yes ]]; then
    require_incoming_peer_connections
  fi
  if [[ -n $(list_etcd_pids) ]]; then
    require_safe_stop rejoin
    # The gate overwrites the loaded member list and may transfer the leadership, so query the peers again.
    survey_peers || refuse "${REJOIN_ERROR}" "${REJOIN_HINT}"
  fi

  log_info "Re-creating ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) from the other members ..."
  if [[ ${is_serving} == yes ]]; then
    log_info "  $(describe_serving_member)"
  fi
  suffix=$(choose_retired_suffix)
  for dir in $(list_member_data_dirs); do
    log_info "  ${dir} will be kept as ${dir}${suffix}"
  done
  begin_rejoin
  remove_own_member "${is_serving}"
  # etcd may refuse while another member is down. The data then stays in place until the next attempt.
  if [[ -n ${ABSENT_PEERS} ]]; then
    add_own_learner
  fi
  retire_member_data "${suffix}"
  add_own_learner
  create_rejoined_wal
}
