# shellcheck shell=bash
# The "rejoin" verb, which re-creates the installed member from its peers under a new member ID.

ACCEPTS_LOSS=no # --accept-loss

# Implements the `rejoin` verb.
do_rejoin() {
  require_rejoinable_host
  read_rejoin_state || true
  if has_rejoined_wal; then
    log_info "An earlier rejoin has already created the new member; finishing it."
  else
    recreate_member
  fi
  start_rejoined_member
  log_info "$(printf 'Rejoined as member %x.' "${REJOIN_STATE[new_member_id]}")" \
    "To check this host's health, run: ${CONF[HEALTH_COMMAND]}"
}

# Replaces this host's member with a learner that has an empty WAL.
recreate_member() {
  local is_serving=no suffix dir
  if ((${#DATA_POSITION[@]} == 0)); then
    read_data_position || true
  fi
  if is_local_member_serving; then
    is_serving=yes
    # Two serving members must not each count on the other.
    take_restart_lock
  fi
  require_capable_peers "${is_serving}"
  require_peers_up_to_date
  require_rejoin_space
  if [[ -n ${BLOCKING_PEERS} ]]; then
    leave_until_peers_rejoin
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
  retire_member_data "${suffix}"
  add_own_learner
  create_rejoined_wal
}

# Removes this broken member from the member list, and exits with EXIT_UNHEALTHY. etcd admits no new member while a
# voter is down, so of several broken members, all but the last have to leave first.
leave_until_peers_rejoin() {
  local blocking_peers=${BLOCKING_PEERS}
  begin_rejoin
  remove_own_member no
  # `diagnose` must advise this command again, which it does not after a failure.
  IS_RUN_RECORDED=no
  die "${EXIT_UNHEALTHY}" \
    "${CONF[HOST]} has left the member list, and cannot join again while these are not serving: ${blocking_peers}" \
    "Its data has not been moved. Start those members, or run \`rejoin\` on them if they are broken." \
    "Then run this command again here."
}
