# shellcheck shell=bash
# All that this member holds, as `etcdctl snapshot save` writes it. It works without a quorum.

readonly SNAPSHOT_SECONDS=3600
readonly SNAPSHOT_RESERVE_KIB=262144 # of room in the folder, which no snapshot takes
readonly SNAPSHOT_MEMORY_KIB=65536   # for what reads the lines, which have chunks of 32 KiB

readonly OTHER_WAYS='Elsewhere: snapshot --output FILE. Without: install --no-snapshot'

SCHEDULED=no # --scheduled

do_snapshot() {
  require_target_host
  [[ -d ${HOST_STATE_DIR} ]] || refuse "nothing of ${CONF[CLUSTER]} is installed here"
  if [[ ${SCHEDULED} == yes ]]; then
    take_lock
    take_scheduled_snapshot
  else
    take_snapshot "${SNAPSHOT_OUTPUT}"
  fi
}

take_pre_change_snapshot() {
  is_live_system && { [[ ${TASK} == leave ]] || is_etcd_restart_needed; } || return 0
  if [[ ${TAKE_SNAPSHOT} == no ]]; then
    log_info "  no snapshot is taken: --no-snapshot"
  elif ! probe_installed_member; then
    warn "this member does not serve, so no snapshot of it is taken"
  else
    take_snapshot ''
  fi
}

# FILE: to this new file; without a name, to one of this moment.
take_snapshot() {
  local file=$1 folder room size source=stream_snapshot
  if [[ -z ${file} ]]; then
    file=${HOST_STATE_DIR}/snapshots/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp).db
    create_snapshot_dir "${file%/*}"
  fi
  folder=${file%/*}/
  [[ -d ${folder} ]] || refuse "there is no folder ${folder}" "Make it, or name another file with --output."
  [[ ! -e ${file} && ! -L ${file} ]] || refuse "${file} is there already" "Name another file with --output."
  remove_stale_partial_snapshots "${folder%/}"
  require_snapshot_space "${folder}" room
  if ! has_known_leader "${CONF[ADDRESS]}"; then
    # etcd answers no client if it has had no leader since it started
    [[ -n ${HTTP_STATUS} ]] || probe_installed_member || (($? != 1)) || source=file_bytes
    warn "this member knows no leader, and may lack the newest writes" "Take it where a member serves."
  fi
  log_info "Taking a snapshot of ${CONF[HOST]} ..."
  write_snapshot "${file}" "${source}" "$((room * 1024))" \
    || die "${EXIT_UNHEALTHY}" "the snapshot did not come whole; there is no ${file}" \
      "Is etcd well? Ask: ${CONF[HEALTH_COMMAND]}" "${OTHER_WAYS}"
  parse_number size "$(stat -c %s -- "${file}")" || true
  log_info "Snapshot: ${file} ($((size / 1024)) KiB)"
  log_info "SHA-256:  $(sha256 "${file}")"
}

require_snapshot_space() {
  local size=0 free
  local -a available
  ! fetch_etcd_status "${CONF[ADDRESS]}" || parse_number size "${JSON_FIELDS[dbsize]-}" || true
  size=$((size / 1024))
  ((size > 0)) || size=$(database_kib)
  mapfile -t available < <(df --block-size=1K --output=avail -- "$1")
  parse_number free "${available[1]//[[:space:]]/}" || true
  free=$((free - SNAPSHOT_RESERVE_KIB))
  ((free > size)) || refuse "$1 needs room for $((size / 1024 + 1)) MiB, and $((SNAPSHOT_RESERVE_KIB / 1024)) more that stay free" "${OTHER_WAYS}"
  printf -v "$2" '%d' "${free}"
}

# MOST: the member sends lines of JSON with a chunk in base64.
stream_snapshot() {
  local REQUEST_TIMEOUT_SECONDS=${SNAPSHOT_SECONDS}
  # awk tells whether it is a reply, and not how openssl ends
  { (send_tls_request "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" POST /v3/maintenance/snapshot '{}') || true; } \
    | (ulimit -v "${SNAPSHOT_MEMORY_KIB}" && LC_ALL=C exec awk -F '"' '
        NR == 1 && $0 !~ /^HTTP\/1\.[01] 200/ { exit 1 }
        $2 == "result" { for (i = 3; i < NF - 1; i++) if ($i == "blob" && $(i + 1) ~ /^ *: *$/) { print $(i + 2); break }; next }
        body || NR > 100 { exit 1 }
        /^\r?$/ { body = 1 }' 2> /dev/null) \
    | base64 -d 2> /dev/null \
    | head -c "$1"
}

# MOST: the same from the data folder, where etcd writes nothing without a leader.
file_bytes() {
  local file=${CONF[DATA_DIR]}/member/snap/db sum
  sum=$(sha256 "${file}" | sed -E 's/../\\x&/g') || return 1
  { cat -- "${file}" && printf '%b' "${sum}"; } | head -c "$1"
}

# FILE: a snapshot is the database, in pages, and its SHA-256 (etcd, etcdutl/snapshot/v3_snapshot.go).
is_snapshot_intact() {
  local size sum wanted
  parse_number size "$(stat -c %s -- "$1")" && ((size > 32 && size % 512 == 32)) || return 1
  sum=$(head -c -32 -- "$1" | sha256sum)
  wanted=$(tail -c 32 -- "$1" | od -An -v -tx1)
  [[ ${sum:0:64} == "${wanted//[[:space:]]/}" ]]
}
