# shellcheck shell=bash
# The `snapshot` verb, which saves the etcd cluster that the API server uses before the switch.

OLD_DATABASE_BYTES=0 # The size that require_possible_snapshot has found.

# Implements `snapshot`: saves a snapshot of the old etcd as SNAPSHOT_FILE.
do_snapshot() {
  require_possible_snapshot
  save_old_etcd_snapshot
}

# Exits unless the old etcd responds, and its snapshot can be written to SNAPSHOT_FILE.
# Globals:
#   Sets OLD_ETCD_URL and OLD_DATABASE_BYTES.
require_possible_snapshot() {
  local shortage
  if ! is_switch_needed; then
    refuse "a control plane saves only the etcd that it uses before a switch, and this bundle has none to make here" \
      "To save a snapshot of ${CONF[CLUSTER]}, run this on a member: ${INSTALLED_COMMAND} snapshot"
  elif [[ ! -d ${SNAPSHOT_FILE%/*}/ ]]; then
    refuse "the directory ${SNAPSHOT_FILE%/*}/ does not exist" "Create it, or choose another file."
  elif [[ -e ${SNAPSHOT_FILE} || -L ${SNAPSHOT_FILE} ]]; then
    refuse "${SNAPSHOT_FILE} already exists" "If it is from an earlier attempt, delete it. Or choose another file name."
  elif ! find_old_etcd false; then
    die "${EXIT_UNHEALTHY}" "$(describe_silent_old_etcd); ${SNAPSHOT_FILE} was not written" \
      "$(print_etcdctl_hint "${SNAPSHOT_FILE}")"
  fi
  if query_old_etcd /v3/maintenance/status '{}' && parse_json "${HTTP_BODY}"; then
    parse_number OLD_DATABASE_BYTES "${JSON_FIELDS[dbsize]-}" || true
  fi
  shortage=$(describe_space_shortage "${SNAPSHOT_FILE%/*}/" "$((OLD_DATABASE_BYTES / 1024 + SNAPSHOT_RESERVE_KIB))")
  if [[ -n ${shortage} ]]; then
    refuse "the snapshot and a reserve need ${shortage}" "Choose a file on another disk."
  fi
}

# Writes a snapshot of the old etcd to SNAPSHOT_FILE. Call require_possible_snapshot first. Exits on failure.
save_old_etcd_snapshot() {
  local running_host=''
  if ! has_api_server_manifest; then
    capture_first_line running_host list_running_control_planes
  fi
  log_info "Taking a snapshot of ${OLD_ETCD_URL} ..."
  # A member that has served a linearizable read has applied every write that was acknowledged before it.
  if ! find_old_etcd false || ! write_old_etcd_snapshot; then
    die "${EXIT_UNHEALTHY}" "the snapshot is incomplete; ${SNAPSHOT_FILE} was not written" \
      "$(print_etcdctl_hint "${SNAPSHOT_FILE}")"
  fi
  report_snapshot "${SNAPSHOT_FILE}"
  if has_api_server_manifest; then
    log_info "The API server is still running, so this snapshot serves only for a rehearsal."
  elif [[ -n ${running_host} ]]; then
    warn "the API server on ${running_host} is still running, so this snapshot may lack its last writes" \
      "Stop it, and take another snapshot.
On ${running_host}: $(print_bundle_command_of "${running_host}" stop --accept-downtime)"
  fi
}

# Writes SNAPSHOT_FILE with the etcdctl of a stacked etcd's image, or else through the much slower HTTP gateway.
# Returns:
#   Nonzero if no complete snapshot was saved.
write_old_etcd_snapshot() {
  if [[ -f ${POD_MANIFEST} ]] && ((OLD_DATABASE_BYTES >= ETCDCTL_SNAPSHOT_MIN_BYTES)) \
    && has_command "$(get_image_tool)" && write_snapshot_with_etcdctl "${SNAPSHOT_FILE}"; then
    return 0
  fi
  write_snapshot "${SNAPSHOT_FILE}" stream_old_etcd_snapshot
}
