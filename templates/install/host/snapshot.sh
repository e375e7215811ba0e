# shellcheck shell=bash
# Snapshots of this member's database, in the format of `etcdctl snapshot save`. They do not need a quorum.

readonly SNAPSHOT_TIMEOUT_SECONDS=3600
readonly SNAPSHOT_RESERVE_KIB=262144 # Disk space that must remain free after a snapshot.
readonly SNAPSHOT_MEMORY_KIB=65536   # The memory limit for parsing the stream. Each line holds a 32 KiB chunk.

SCHEDULED=no # --scheduled

# Implements the "snapshot" verb: takes a manual snapshot, or a scheduled one with --scheduled.
do_snapshot() {
  require_target_host
  [[ -d ${HOST_STATE_DIR} ]] || refuse "no member of ${CONF[CLUSTER]} is installed on this host"
  if [[ ${SCHEDULED} == yes ]]; then
    take_lock
    take_scheduled_snapshot
  else
    take_snapshot "${SNAPSHOT_OUTPUT}"
  fi
}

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

# Prints the alternatives to a snapshot that has failed.
print_snapshot_alternatives() {
  printf 'To write the snapshot to another disk, change to a directory on that disk and run: %s\n' \
    "${INSTALLED_COMMAND} snapshot --output \"\$PWD/${CONF[CLUSTER]}.db\""
  if [[ ${VERB} == install ]]; then
    printf 'To install without taking a snapshot, run: %s\n' "${RUN} ${CONF[HOST]}.run -- install --no-snapshot"
  fi
}

# Saves a snapshot of this member and prints its path, size and checksum. Exits on failure.
# Arguments: the file to create, or an empty string for a timestamped file in the state directory.
take_snapshot() {
  local file=$1 dir usable_kib size probe_status=0 producer=stream_snapshot
  if [[ -z ${file} ]]; then
    file=${HOST_STATE_DIR}/snapshots/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp).db
    create_snapshot_dir "${file%/*}"
  fi
  dir=${file%/*}/
  if [[ ! -d ${dir} ]]; then
    refuse "the directory ${dir} does not exist" "Create it, or choose another file with --output."
  fi
  if [[ -e ${file} || -L ${file} ]]; then
    refuse "${file} already exists" "Choose another file with --output."
  fi
  remove_stale_partial_snapshots "${dir%/}"
  require_snapshot_space "${dir}" usable_kib
  if ! has_known_leader "${CONF[ADDRESS]}"; then
    # An etcd that has had no leader since it started does not respond to clients, so its database file is copied.
    if [[ -z ${HTTP_STATUS} ]]; then
      probe_installed_member || probe_status=$?
    fi
    if ((probe_status == 1)); then
      producer=stream_database_file
    fi
    warn "this member has no leader, so the snapshot may lack the most recent writes" \
      "If another member is healthy, take the snapshot on that host instead."
  fi
  log_info "Taking a snapshot of ${CONF[HOST]} ..."
  if ! write_snapshot "${file}" "${producer}" "$((usable_kib * 1024))"; then
    die "${EXIT_UNHEALTHY}" "the snapshot is incomplete; ${file} was not written" \
      "Check the health of etcd: ${CONF[HEALTH_COMMAND]}" "$(print_snapshot_alternatives)"
  fi
  parse_number size "$(stat -c %s -- "${file}")" || true
  log_info "Snapshot: ${file} ($((size / 1024)) KiB)"
  log_info "SHA-256:  $(sha256 "${file}")"
}

# Exits unless a directory has enough free space for a snapshot plus SNAPSHOT_RESERVE_KIB.
# Arguments: the directory; the name of the variable that receives the space that the snapshot may use, in KiB.
require_snapshot_space() {
  local dir=$1 result_variable=$2 database_bytes=0 needed_kib free_kib problem
  local -a df_lines
  if fetch_etcd_status "${CONF[ADDRESS]}"; then
    parse_number database_bytes "${JSON_FIELDS[dbsize]-}" || true
  fi
  needed_kib=$((database_bytes / 1024))
  if ((needed_kib == 0)); then
    needed_kib=$(database_kib)
  fi
  mapfile -t df_lines < <(df --block-size=1K --output=avail -- "${dir}")
  parse_number free_kib "${df_lines[1]//[[:space:]]/}" || true
  free_kib=$((free_kib - SNAPSHOT_RESERVE_KIB))
  if ((free_kib <= needed_kib)); then
    problem="not enough space in ${dir}: the snapshot needs $((needed_kib / 1024 + 1)) MiB,"
    problem+=" and another $((SNAPSHOT_RESERVE_KIB / 1024)) MiB must remain free"
    refuse "${problem}" "$(print_snapshot_alternatives)"
  fi
  printf -v "${result_variable}" '%d' "${free_kib}"
}

# Writes a snapshot from etcd's maintenance API to standard output.
# etcd sends one JSON object per line, each with a base64-encoded chunk in its "blob" field.
# Arguments: the maximum number of bytes to write.
stream_snapshot() {
  local max_bytes=$1
  local REQUEST_TIMEOUT_SECONDS=${SNAPSHOT_TIMEOUT_SECONDS}
  # The exit status of openssl is ignored; awk decides whether the response is valid.
  { (send_tls_request "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" POST /v3/maintenance/snapshot '{}') || true; } \
    | (ulimit -v "${SNAPSHOT_MEMORY_KIB}" && LC_ALL=C exec awk -F '"' '
        NR == 1 && $0 !~ /^HTTP\/1\.[01] 200/ { exit 1 }
        $2 == "result" {
          for (i = 3; i < NF - 1; i++) if ($i == "blob" && $(i + 1) ~ /^ *: *$/) { print $(i + 2); break }
          next
        }
        in_body || NR > 100 { exit 1 }
        /^\r?$/ { in_body = 1 }' 2> /dev/null) \
    | base64 -d 2> /dev/null \
    | head -c "${max_bytes}"
}

# Writes a snapshot made from the database file to standard output: the file, followed by its binary SHA-256.
# This is consistent only while etcd has no leader, because it does not write to the database then.
# Arguments: the maximum number of bytes to write.
stream_database_file() {
  local max_bytes=$1 file=${CONF[DATA_DIR]}/member/snap/db escaped_checksum
  escaped_checksum=$(sha256 "${file}" | sed -E 's/../\\x&/g') || return 1
  { cat -- "${file}" && printf '%b' "${escaped_checksum}"; } | head -c "${max_bytes}"
}

# Tests whether the given snapshot file is complete: whole database pages, followed by their SHA-256
# (etcd, etcdutl/snapshot/v3_snapshot.go).
is_snapshot_intact() {
  local file=$1 size actual_checksum stored_checksum
  parse_number size "$(stat -c %s -- "${file}")" || return 1
  ((size > 32 && size % 512 == 32)) || return 1
  actual_checksum=$(head -c -32 -- "${file}" | sha256sum)
  stored_checksum=$(tail -c 32 -- "${file}" | od -An -v -tx1)
  [[ ${actual_checksum:0:64} == "${stored_checksum//[[:space:]]/}" ]]
}
