# shellcheck shell=bash
# Snapshots that are made from the data on disk, for a member that is stopped, unreachable or not installed.
#
# The database file lacks the most recent writes, which are only in the WAL. A temporary etcd therefore applies the WAL
# to a copy of the data. The original is only read.

DATA_SNAPSHOT_ERROR=''  # Why no snapshot was saved.
DATA_SNAPSHOT_HINT=''   # The remedy for that.
IS_SOURCE_UNREADABLE=no # Whether the reason is that etcd cannot read the data.
APPLIED_TERM=0          # The term of the last entry that the temporary etcd has applied.
APPLIED_INDEX=0         # The index of that entry.

# Saves a snapshot of the data that find_snapshot_source has found. With --onto, that file stands in for its database.
# Arguments: the file to create.
# Globals: sets DATA_SNAPSHOT_ERROR, DATA_SNAPSHOT_HINT and IS_SOURCE_UNREADABLE on failure.
# Returns: 1 if no snapshot was saved.
save_snapshot_from_data() {
  local file=$1 copy_dir database position last_index
  begin_data_snapshot "${file}" || return 1
  copy_dir=${PARTIAL_SNAPSHOT}/root/${COPY_MEMBER_NAME}
  database=${copy_dir}/member/snap/db
  if [[ -n ${BASE_SNAPSHOT} ]]; then
    copy_wal_onto_snapshot "${SOURCE_DIR}" "${SOURCE_WAL_DIR}" "${copy_dir}" "${BASE_SNAPSHOT}" || return 1
  else
    copy_member_data "${SOURCE_DIR}" "${SOURCE_WAL_DIR}" "${copy_dir}" || return 1
  fi
  position=$(print_wal_position "${copy_dir}/member/wal") || true
  parse_number last_index "${position#* }" || true
  run_with_any_etcd_image apply_wal_of_copy "${PARTIAL_SNAPSHOT}" || return 1
  # etcd takes a block of zeros for the end of the WAL, and discards the rest without an error.
  if ((APPLIED_INDEX < last_index)); then
    DATA_SNAPSHOT_ERROR="the WAL is damaged: etcd reads it only up to index ${APPLIED_INDEX} of ${last_index}"
    DATA_SNAPSHOT_HINT='Take the snapshot on another host.'
    IS_SOURCE_UNREADABLE=yes
    return 1
  fi
  log_info "Position: term ${APPLIED_TERM}, index ${APPLIED_INDEX}"
  DATA_SNAPSHOT_ERROR="cannot write ${file}"
  append_database_checksum "${database}" && publish_snapshot "${database}" "${file}"
}

# Saves a snapshot of the database file that find_database_source has found, after etcd has started from it.
# Arguments, globals and status: the same as for save_snapshot_from_data.
save_snapshot_from_database() {
  local file=$1 snapshot
  begin_data_snapshot "${file}" || return 1
  snapshot=${PARTIAL_SNAPSHOT}/root/${COPY_MEMBER_NAME}.db
  copy_consistent_database "${SOURCE_DIR}/snap/db" "${snapshot}" && append_database_checksum "${snapshot}" || return 1
  run_with_any_etcd_image start_restored_copy "${PARTIAL_SNAPSHOT}" || return 1
  DATA_SNAPSHOT_ERROR="cannot write ${file}"
  publish_snapshot "${snapshot}" "${file}"
}

# Takes the lock and creates the work directory, PARTIAL_SNAPSHOT.
# Arguments: the file to create.
# Globals: sets DATA_SNAPSHOT_ERROR and DATA_SNAPSHOT_HINT, on success to those for a failure to copy the data.
begin_data_snapshot() {
  local file=$1 database=${BASE_SNAPSHOT:-${SOURCE_DIR}/snap/db}
  DATA_SNAPSHOT_HINT='Take the snapshot on another host.'
  DATA_SNAPSHOT_ERROR="${database} is not an etcd database"
  is_database_file "${database}" || return 1
  # No bundle may move the data meanwhile, or remove the temporary container.
  take_lock
  log_info "Taking a snapshot of the data in ${SOURCE_DIR} ..."
  name_partial_snapshot "${file}"
  DATA_SNAPSHOT_ERROR="cannot copy ${SOURCE_DIR} to ${file%/*}/"
  create_partial_snapshot_dir
}

# Records why etcd or its restore tool has failed on the copy.
# Arguments: what has failed; the work directory.
# Globals: sets DATA_SNAPSHOT_ERROR, DATA_SNAPSHOT_HINT and IS_SOURCE_UNREADABLE.
note_failure_on_copy() {
  local problem=$1 log_file=$2/log
  DATA_SNAPSHOT_ERROR="${problem}: $(last_etcd_error "${log_file}" || true)"
  DATA_SNAPSHOT_HINT='If the data is damaged, take the snapshot on another host.'
  # Otherwise, the container did not even start.
  if grep -q -a -E '^[{]"level":|^panic:|^Error:' -- "${log_file}"; then
    IS_SOURCE_UNREADABLE=yes
  fi
}

# Restores the snapshot in the work directory as a cluster of one member, and starts etcd on it. That reads every key.
# Arguments: the same as for start_etcd_on_copy.
# Globals: sets DATA_SNAPSHOT_ERROR and DATA_SNAPSHOT_HINT on failure.
start_restored_copy() {
  local work_dir=$1 image=$2
  if ! restore_snapshot_as_copy "${work_dir}" "${image}"; then
    note_failure_on_copy "etcd cannot restore this database" "${work_dir}"
    return 1
  fi
  apply_wal_of_copy "${work_dir}" "${image}"
}

# Calls a function with an etcd image of the container runtime or, if that fails, of the payload.
# Arguments: the function, which takes the arguments of start_etcd_on_copy; the work directory.
# Globals: sets DATA_SNAPSHOT_ERROR and DATA_SNAPSHOT_HINT on failure.
run_with_any_etcd_image() {
  local action=$1 work_dir=$2 installed_image='' bundle_image image archive image_id name
  if [[ -f ${POD_MANIFEST} ]]; then
    capture_first_line installed_image manifest_image "${POD_MANIFEST}"
  fi
  get_etcd_image bundle_image
  get_full_image_name "${bundle_image}" bundle_image
  DATA_SNAPSHOT_ERROR="the image ${bundle_image} is neither in a running container runtime nor in this bundle"
  DATA_SNAPSHOT_HINT="Start the container runtime, and import the image: $(import_command)"
  for image in ${installed_image} "${bundle_image}"; do
    if has_runtime_image "${image}"; then
      "${action}" "${work_dir}" "${image}" && return 0
      break
    fi
  done
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    while read -r image_id name; do
      [[ ${name} == "${bundle_image}" ]] || continue
      locate_items "${archive}"
      if [[ -z ${ITEM_SOURCE[${archive}]-} ]]; then
        if [[ ${IS_SOURCE_UNREADABLE} == no ]]; then
          DATA_SNAPSHOT_HINT=$(print_payload_hint "${archive}")
        fi
      elif ! unpack_image "${archive}" "${image_id}" "${work_dir}" "${work_dir}/root"; then
        DATA_SNAPSHOT_ERROR="cannot unpack ${name} in ${work_dir%/*}/"
        DATA_SNAPSHOT_HINT='Choose a directory on a Linux file system with more free space for --output.'
      elif "${action}" "${work_dir}" ''; then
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
    note_failure_on_copy "etcd does not start on a copy of this data" "${work_dir}"
  fi
  ((status == 0))
}

# Makes one attempt to have the copy's whole WAL applied. Called by `retry`.
# Arguments: the work directory; the process ID of the background job that runs etcd.
# Globals: sets APPLIED_TERM and APPLIED_INDEX once it is.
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
    APPLIED_TERM=${last_term} APPLIED_INDEX=$((last_index))
    return 0
  fi
  read_wal_identity "$(first_wal_file "${work_dir}/root/${COPY_MEMBER_NAME}")" || return 2
  printf -v cluster_id '%x' "${WAL_CLUSTER_ID}"
  [[ ${log} =~ \"etcd-version\":\"([0-9.]+) ]] || return 2
  # Without peers, etcd raises its own term at most once per second.
  commit_wal_of_copy "${BASH_REMATCH[1]}" "${cluster_id}" "${WAL_MEMBER_ID}" "$((term + 100000))" "${last_index}"
  return 1
}
