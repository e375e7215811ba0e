# shellcheck shell=bash
# Snapshots of this member's database, in the format of `etcdctl snapshot save`. They do not need a quorum.

SCHEDULED=no     # --scheduled
WITHOUT_WAL=no   # --without-wal
BASE_SNAPSHOT='' # --onto

# Takes a snapshot before a change that restarts or removes this member.
# It is skipped with --no-snapshot, and if the member is not serving.
take_pre_change_snapshot() {
  is_live_system || return 0
  if [[ ${TASK} != leave ]] && ! is_etcd_restart_needed; then
    return 0
  fi
  if [[ ${TAKE_SNAPSHOT} == no ]]; then
    log_info "  skipped the snapshot (--no-snapshot)"
  elif ! probe_installed_member; then
    warn "skipped the snapshot because this member is not serving requests"
  else
    take_snapshot ''
  fi
}

# Prints a command that saves the same data as this run.
# Arguments: the file to write, quoted for the shell, or an empty string for the default.
print_snapshot_command() {
  local output=$1 command=${INSTALLED_COMMAND}
  # The installer's copy on the host may be missing, or too old to work without etcd.
  if [[ ${VERB} == snapshot && -n ${BUNDLE_FILE} ]]; then
    printf -v command '%s %q --' "${SUDO}${RUN}" "${BUNDLE_FILE}"
  fi
  printf '%s snapshot%s%s' "${command}" "${output:+ --output ${output}}" \
    "${DATA_DIR_OPTION:+ --data-dir ${DATA_DIR_OPTION@Q}}"
  if [[ ${WITHOUT_WAL} == yes ]]; then
    printf ' --without-wal'
  elif [[ -n ${BASE_SNAPSHOT} ]]; then
    printf ' --onto %q' "${BASE_SNAPSHOT}"
  fi
}

# Prints the alternatives to a snapshot that has failed.
print_snapshot_alternatives() {
  printf 'To write the snapshot to another disk, change to a directory on that disk and run: %s\n' \
    "$(print_snapshot_command "\"\$PWD/${CONF[CLUSTER]}.db\"")"
  if [[ ${VERB} == maintain ]]; then
    printf 'Then run: %s\n' "$(print_tool_command maintain --no-snapshot)"
  elif [[ ${SCHEDULED} == yes ]]; then
    printf 'If space is short, free some or enlarge the disk, or set backup.directory to another disk.\n'
  elif [[ ${VERB} == install ]]; then
    printf 'To install without taking a snapshot, run: %s\n' "$(print_bundle_command install --no-snapshot)"
  fi
}

# Saves a snapshot of this member and prints its path, size and checksum. Exits on failure.
# Arguments: the file to create, or an empty string for a timestamped file in the state directory.
take_snapshot() {
  local file usable_kib method error
  choose_snapshot_file "$1" file
  require_snapshot_space "${file%/*}/" usable_kib
  choose_snapshot_method method "${file%/*}/"
  log_info "Taking a snapshot of ${CONF[HOST]} ..."
  if ! save_snapshot "${method}" "${file}" "$((usable_kib * 1024))"; then
    if ! error=$(probe_snapshot_dir "${file%/*}" 2>&1); then
      die "${EXIT_UNHEALTHY}" "cannot write to ${file%/*}/ (${error##*: }); ${file} was not written" \
        "Check its permissions, its attributes (lsattr -d) and its mount options. A share may map root to nobody." \
        "$(print_snapshot_alternatives)"
    fi
    die "${EXIT_UNHEALTHY}" "the snapshot is incomplete; ${file} was not written" \
      "Check the health of etcd: ${SUDO}${CONF[HEALTH_COMMAND]}" "$(print_snapshot_alternatives)"
  fi
  report_snapshot "${file}"
}

# Chooses the file for a new snapshot and prepares its directory. Exits if the file exists or the directory does not.
# Arguments: the requested file, or an empty string for a timestamped file in the state directory; result variable.
choose_snapshot_file() {
  local _file=$1 _result=$2
  if [[ -z ${_file} ]]; then
    _file=${HOST_STATE_DIR}/snapshots/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp).db
    create_snapshot_dir "${_file%/*}"
  fi
  if [[ ! -d ${_file%/*}/ ]]; then
    refuse "the directory ${_file%/*}/ does not exist" "Create it, or choose another file with --output."
  fi
  if [[ -e ${_file} || -L ${_file} ]]; then
    refuse "${_file} already exists" "Choose another file with --output."
  fi
  remove_stale_partial_snapshots "${_file%/*}"
  printf -v "${_result}" '%s' "${_file}"
}

# Chooses how to read the database, and warns if the member has no leader. The methods are:
#   etcdctl  Uses gRPC. It is the fastest for a large database, and the only one that works with authentication.
#   gateway  Uses etcd's HTTP gateway. It needs no container, so it is faster for a small database. It is also for any
#            other file system than this host needs anyway. If that hangs, etcdctl cannot be killed and keeps its stream
#            open, so that etcd's database grows with every write. Here, the writer holds no connection.
#   file     Copies the database file, because an etcd that has had no leader since it started serves no clients.
# Arguments: result variable; the directory of the snapshot.
choose_snapshot_method() {
  local _result=$1 _dir=$2 _method=gateway _has_leader=yes _bytes _probe_status=0 _http_status
  has_known_leader "${CONF[ADDRESS]}" || _has_leader=no
  _http_status=${HTTP_STATUS}
  if [[ ${_http_status} == 200 ]]; then
    parse_number _bytes "${JSON_FIELDS[dbsize]-}" || true
    if ((_bytes >= ETCDCTL_SNAPSHOT_MIN_BYTES)) && is_on_essential_file_system "${_dir}"; then
      _method=etcdctl
    fi
  else
    probe_installed_member || _probe_status=$?
    if [[ -n ${_http_status} ]]; then
      # etcd is running, but the gateway refuses requests.
      _method=etcdctl
      if ((_probe_status != 1)); then
        _has_leader=yes
      fi
    elif ((_probe_status == 1)); then
      _method='file'
    fi
  fi
  if [[ ${_has_leader} == no ]]; then
    warn "this member has no leader, so the snapshot may lack the most recent writes" \
      "If another member is healthy, take the snapshot on that host instead."
  fi
  printf -v "${_result}" '%s' "${_method}"
}

# Saves a snapshot. If etcdctl fails, for example because the container runtime is down, the gateway is tried next.
# Arguments: a method from choose_snapshot_method; the file to create; the maximum number of bytes to stream.
# Returns: nonzero if no complete snapshot was saved.
save_snapshot() {
  local method=$1 file=$2 max_bytes=$3
  if [[ ${method} == file ]]; then
    write_snapshot "${file}" stream_database_file "${max_bytes}"
  elif [[ ${method} != etcdctl ]] || ! save_snapshot_with_etcdctl "${file}"; then
    write_snapshot "${file}" stream_snapshot "${max_bytes}"
  fi
}

# Saves a snapshot with etcdctl. For a file system that might hang, it writes into the state directory first, if that
# has room, so that etcd's stream does not depend on the destination.
# Arguments: the file to create.
# Returns: nonzero if no complete snapshot was saved.
save_snapshot_with_etcdctl() {
  local file=$1 dir=${HOST_STATE_DIR}/snapshots copy copy_fd status=0
  if is_on_essential_file_system "${file%/*}/" || ! create_snapshot_dir "${dir}" \
    || ! (require_snapshot_space "${dir}/" _) 2> /dev/null; then
    write_snapshot_with_etcdctl "${file}"
    return "$?"
  fi
  remove_stale_partial_snapshots "${dir}"
  copy=${dir}/.staged.db.$$.$(machine_id)
  write_snapshot_with_etcdctl "${copy}" && exec {copy_fd}< "${copy}" || return 1
  PARTIAL_SNAPSHOT=${copy} remove_partial_snapshot
  write_snapshot "${file}" cat -- "/dev/fd/${copy_fd}" || status=$?
  exec {copy_fd}<&-
  return "${status}"
}

# Exits unless a directory has enough free space for a snapshot plus SNAPSHOT_RESERVE_KIB.
# A scheduled snapshot must also leave room for etcd and kubelet.
# Arguments: the directory; the name of the variable that receives the space that the snapshot may use, in KiB;
#   optionally the space that it needs in KiB, which is otherwise the size of the member's database.
require_snapshot_space() {
  local dir=$1 result_variable=$2 needed_kib free_kib problem reserve_kib=${SNAPSHOT_RESERVE_KIB}
  if ! parse_number needed_kib "${3-}" || ((needed_kib == 0)); then
    parse_number needed_kib "$(print_snapshot_kib)" || true
  fi
  parse_number free_kib "$(print_available_kib "${dir}")" || true
  if [[ ${SCHEDULED} == yes ]]; then
    parse_number reserve_kib "$(print_scheduled_reserve_kib "${dir}" "${needed_kib}" "${free_kib}")"
  fi
  free_kib=$((free_kib - reserve_kib))
  if ((free_kib <= needed_kib)); then
    problem="not enough space in ${dir}: the snapshot needs $((needed_kib / 1024 + 1)) MiB,"
    problem+=" and another $((reserve_kib / 1024)) MiB must remain free"
    refuse "${problem}" "$(print_snapshot_alternatives)"
  fi
  printf -v "${result_variable}" '%d' "${free_kib}"
}

# Writes a snapshot from etcd's maintenance API to standard output.
# Arguments: the maximum number of bytes to write.
stream_snapshot() {
  local max_bytes=$1
  local REQUEST_TIMEOUT_SECONDS=${SNAPSHOT_TIMEOUT_SECONDS}
  # The exit status of openssl is ignored; the decoder decides whether the response is valid.
  { (send_tls_request "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" POST /v3/maintenance/snapshot '{}') || true; } \
    | decode_snapshot_response | head -c "${max_bytes}"
}

# Writes a snapshot made from the database file to standard output: the file, followed by its binary SHA-256.
# This is consistent only while etcd has no leader, because it does not write to the database then.
# Arguments: the maximum number of bytes to write.
stream_database_file() {
  local max_bytes=$1 file=${CONF[DATA_DIR]}/member/snap/db escaped_checksum
  escaped_checksum=$(sha256 "${file}" | sed -E 's/../\\x&/g') || return 1
  { cat -- "${file}" && printf '%b' "${escaped_checksum}"; } | head -c "${max_bytes}"
}
