# shellcheck shell=bash
# Snapshots that are made from the data on disk, for a member that is stopped, unreachable or not installed.
#
# The database file lacks the most recent writes, which are only in the WAL. A temporary etcd therefore applies the WAL
# to a copy of the data. The original is only read.

DATA_SNAPSHOT_ERROR='' # Why save_snapshot_from_data failed.
DATA_SNAPSHOT_HINT=''  # The remedy for that.

# Saves a snapshot of the data that find_snapshot_source has found.
# Arguments: the file to create.
# Globals: sets DATA_SNAPSHOT_ERROR and DATA_SNAPSHOT_HINT on failure.
# Returns: 1 if no snapshot was saved.
save_snapshot_from_data() {
  local file=$1 copy_dir database
  DATA_SNAPSHOT_HINT='Take the snapshot on another host.'
  DATA_SNAPSHOT_ERROR="${SOURCE_DIR}/snap/db is not an etcd database"
  is_database_file "${SOURCE_DIR}/snap/db" || return 1
  # No bundle may move the data meanwhile, or remove the temporary container.
  take_lock
  log_info "Taking a snapshot of the data in ${SOURCE_DIR} ..."
  name_partial_snapshot "${file}"
  copy_dir=${PARTIAL_SNAPSHOT}/root/${COPY_MEMBER_NAME}
  database=${copy_dir}/member/snap/db
  DATA_SNAPSHOT_ERROR="cannot copy ${SOURCE_DIR} to ${file%/*}/"
  create_partial_snapshot_dir && copy_member_data "${SOURCE_DIR}" "${SOURCE_WAL_DIR}" "${copy_dir}" || return 1
  apply_wal_with_any_image "${PARTIAL_SNAPSHOT}" || return 1
  DATA_SNAPSHOT_ERROR="cannot write ${file}"
  append_database_checksum "${database}" && publish_snapshot "${database}" "${file}"
}

# Applies the WAL of the copy with an etcd image of the container runtime or, if that fails, of the payload.
# Arguments: the work directory.
# Globals: sets DATA_SNAPSHOT_ERROR and DATA_SNAPSHOT_HINT on failure.
apply_wal_with_any_image() {
  local work_dir=$1 installed_image='' bundle_image image archive image_id name
  if [[ -f ${POD_MANIFEST} ]]; then
    capture_first_line installed_image manifest_image "${POD_MANIFEST}"
  fi
  get_etcd_image bundle_image
  get_full_image_name "${bundle_image}" bundle_image
  DATA_SNAPSHOT_ERROR="the image ${bundle_image} is neither in a running container runtime nor in this bundle"
  DATA_SNAPSHOT_HINT="Start the container runtime, and import the image: $(import_command)"
  for image in ${installed_image} "${bundle_image}"; do
    if has_runtime_image "${image}"; then
      apply_wal_of_copy "${work_dir}" "${image}" && return 0
      break
    fi
  done
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    while read -r image_id name; do
      [[ ${name} == "${bundle_image}" ]] || continue
      locate_items "${archive}"
      if [[ -z ${ITEM_SOURCE[${archive}]-} ]]; then
        DATA_SNAPSHOT_HINT=$(print_payload_hint "${archive}")
      elif ! unpack_image "${archive}" "${image_id}" "${work_dir}" "${work_dir}/root"; then
        DATA_SNAPSHOT_ERROR="cannot unpack ${name} in ${work_dir%/*}/"
        DATA_SNAPSHOT_HINT='Choose a directory on a Linux file system with more free space for --output.'
      elif apply_wal_of_copy "${work_dir}" ''; then
        return 0
      fi
    done < <(list_bundled_images "${archive}")
  done
  return 1
}

# Runs etcd on the copy until it has applied every entry in the WAL.
# Arguments: the same as for start_etcd_on_copy.
# Globals: sets DATA_SNAPSHOT_ERROR and DATA_SNAPSHOT_HINT on failure.
apply_wal_of_copy() {
  local work_dir=$1 image=$2 job status=0 HEALTH_REASON='etcd is applying the WAL'
  start_etcd_on_copy "${work_dir}" "${image}"
  job=$!
  retry "${SECONDS_TO_WAIT}" 0.2 try_apply_wal "${work_dir}" "${job}" || status=$?
  stop_etcd_on_copy
  if [[ -n ${image} ]]; then
    remove_helper_container
  fi
  wait "${job}" 2> /dev/null || true
  if ((status == 1)); then
    DATA_SNAPSHOT_ERROR="etcd did not apply the WAL within ${SECONDS_TO_WAIT} seconds"
    DATA_SNAPSHOT_HINT='Check that nsenter is installed, and run the same command with --wait 3000.'
  elif ((status != 0)); then
    DATA_SNAPSHOT_ERROR="etcd does not start on a copy of this data: $(last_etcd_error "${work_dir}/log" || true)"
    DATA_SNAPSHOT_HINT='If the data is damaged, take the snapshot on another host.'
  fi
  ((status == 0))
}

# Makes one attempt to have the copy's whole WAL applied, and prints its position once it is. Called by `retry`.
# Arguments: the work directory; the process ID of the background job that runs etcd.
# Returns: 0 if the WAL is applied, 1 to try again, 2 if etcd has exited.
try_apply_wal() {
  local work_dir=$1 job=$2 log term last_index last_term applied cluster_id MAX_RESPONSE_BYTES=1048576
  local state_pattern='newRaft .* term: ([0-9]+), commit: .* lastindex: ([0-9]+), lastterm: ([0-9]+)'
  local applied_pattern=$'\netcd_server_proposals_applied_total ([0-9.e+]+)'
  [[ -d /proc/${job} ]] || return 2
  log=$(grep -a -m 2 -E '"starting an etcd server"|newRaft ' -- "${work_dir}/log") || return 1
  [[ ${log} =~ ${state_pattern} ]] || return 1
  last_term=${BASH_REMATCH[3]}
  parse_number term "${BASH_REMATCH[1]}" && parse_number last_index "${BASH_REMATCH[2]}" || return 1

  read_http_response < <(request_copy "${COPY_METRICS_PORT}" 'GET /metrics HTTP/1.0\r\n\r\n') || return 1
  [[ ${HTTP_BODY} =~ ${applied_pattern} ]] || return 1
  parse_number applied "$(printf '%.0f' "${BASH_REMATCH[1]}")" || return 1
  if ((applied >= last_index)); then
    log_info "Position: term ${last_term}, index ${last_index}"
    return 0
  fi
  read_wal_identity "$(first_wal_file "${work_dir}/root/${COPY_MEMBER_NAME}")" || return 2
  printf -v cluster_id '%x' "${WAL_CLUSTER_ID}"
  [[ ${log} =~ \"etcd-version\":\"([0-9.]+) ]] || return 2
  # Without peers, etcd raises its own term at most once per second.
  commit_wal_of_copy "${BASH_REMATCH[1]}" "${cluster_id}" "${WAL_MEMBER_ID}" "$((term + 100000))" "${last_index}"
  return 1
}
