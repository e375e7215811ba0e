# shellcheck shell=bash
# The parts of a report that only an etcd host has: its data, its etcd process, and its view of the other members.

readonly REPORT_SNAPSHOT_COUNT=5

# Prints the fields of the facts that describe etcd, each followed by a comma. Call it in a subshell.
# Globals: changes CONF and the member tables to those of the installed bundle, which the running etcd was started with.
print_role_facts() {
  local key value data_fd
  local -a databases
  for key in HOST ADDRESS MEMBERS BACKUP_DIR; do
    if value=$(installed_conf_value "${key}"); then
      CONF[${key}]=${value}
    fi
  done
  load_members "${CONF[MEMBERS]}"
  if [[ ${VERB} != health ]]; then
    find_unreachable_ports "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"
  fi
  has_missing_mount "${CONF[DATA_DIR]}" || has_missing_mount "${LOCAL_WAL_DIR}" || true
  json_printf '"missingMount": %s,\n' "${MISSING_MOUNT}"
  json_printf '"dataMount": %s,\n' "$(findmnt --noheadings --output TARGET --target "${CONF[DATA_DIR]}" | tail -n 1)"
  if [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    # The receipts are older than report.run, and the comparison with its date would skip them.
    CONF[ISSUED_AT]=0
    find_last_uninstalled_change
    json_printf '"uninstalledChange": %s,\n' "${LAST_UNINSTALLED_CHANGE}"
  fi
  # The record and the database are read first, so that they are never ahead of an intact WAL.
  if read_member_record "${HOST_STATE_DIR}/member"; then
    printf '"recordedData": {"memberId": "%x", "clusterId": "%x", "index": %u},\n' \
      "${MEMBER_RECORD[MEMBER_ID]-0}" "${MEMBER_RECORD[CLUSTER_ID]-0}" "${MEMBER_RECORD[RAFT_INDEX]-0}"
  fi
  printf '"database": %s,\n' "$(print_database_facts || printf null)"
  # Verifying the end of the WAL takes as long as the next facts together.
  exec {data_fd}< <(print_data_facts || printf null)
  printf '"otherData": [\n%s\n],\n' "$(list_other_data_facts | join_json_items)"
  printf '"loneWal": %s,\n' "$(print_lone_wal_facts || printf null)"
  printf '"misplacedWal": %s,\n' "$(print_misplaced_wal_facts || printf null)"
  mapfile -t databases < <(list_member_databases)
  printf '"misplacedDatabase": %s,\n' "$(print_misplaced_database_facts "${databases[@]}" || printf null)"
  printf '"hiddenData": %s,\n' "$(print_hidden_data_facts || printf null)"
  if ! is_local_member_serving; then
    printf '"archives": [\n%s\n],\n' "$(list_archive_facts | join_json_items)"
  fi
  printf '"isRejoining": %s,\n' "$(print_json_boolean read_rejoin_state)"
  printf '"wasRestartTried": %s,\n' "$(print_json_boolean was_restart_tried)"
  printf '"etcd": %s,\n' "$(print_etcd_facts)"
  printf '"snapshots": [\n%s\n],\n' "$(list_reachable_snapshot_facts "${databases[@]}" | join_json_items)"
  printf '"data": %s,\n' "$(cat <&"${data_fd}")"
  # The members are asked last. Otherwise, they would seem to lack the writes that have reached this WAL since.
  printf '"peers": [\n%s\n],\n' "$(list_peer_facts | join_json_items)"
}

# Tests whether the container runtime has the etcd image that the member runs.
has_role_images() {
  local image=''
  if [[ -f ${POD_MANIFEST} ]]; then
    capture_first_line image manifest_image "${POD_MANIFEST}"
  fi
  has_runtime_image "${image:-${CONF[ETCD_IMAGE]}}"
}

# Prints the identity and the position of the data on disk as a JSON object.
# Returns: 1, without any output, if there is no data.
print_data_facts() {
  local size quota modified_at
  read_data_position || return 1
  parse_number size "$(stat -c %s -- "${SOURCE_DIR}/snap/db")" || true
  parse_number modified_at "$(stat -L -c %Y -- "${SOURCE_DIR}/snap/db")" || true
  parse_number quota "$(read_quota)" || true
  json_printf '{"memberId": %s, "clusterId": %s, "path": %s,\n' \
    "${DATA_POSITION[member_id]}" "${DATA_POSITION[cluster_id]}" "$(escape_path "${SOURCE_DIR}")"
  printf '  "term": %d, "index": %d, "commit": %d, "isWalDamaged": %s,\n' \
    "${DATA_POSITION[term]}" "${DATA_POSITION[index]}" "${DATA_POSITION[commit]}" "${DATA_POSITION[is_wal_damaged]}"
  printf '  "isDatabaseOutdated": %s,\n' "$(print_json_boolean is_database_outdated "${SOURCE_DIR}")"
  printf '  "isSetAside": %s, "databaseBytes": %d, "quotaBytes": %d, "modifiedAt": %d}' \
    "$(print_json_boolean is_set_aside_dir "${SOURCE_DIR}")" "${size}" "${quota}" "${modified_at}"
}

# Prints the identity and the position of a WAL whose database file is missing or empty, as a JSON object.
# Returns: 1, without any output, if there is no such WAL.
print_lone_wal_facts() {
  local term index commit is_damaged
  if [[ -s ${CONF[DATA_DIR]}/member/snap/db ]] || ! read_local_wal_identity; then
    return 1
  fi
  read -r term index commit is_damaged <<< "$(print_wal_summary "${LOCAL_WAL_DIR}")"
  printf '{"memberId": "%x", "clusterId": "%x", "term": %d, "index": %d, "commit": %d, "isWalDamaged": %s}' \
    "${WAL_MEMBER_ID}" "${WAL_CLUSTER_ID}" "${term:-0}" "${index:-0}" "${commit:-0}" "${is_damaged:-false}"
}

# Prints the database file as a JSON object. Its index and revision are 0 if etcd has written to it meanwhile.
# Returns: 1, without any output, if there is none.
print_database_facts() {
  local file size modified_at commit_mark index revision was_changing=false
  find_database_source || return 1
  file=${SOURCE_DIR}/snap/db
  parse_number size "$(stat -L -c %s -- "${file}")" || true
  parse_number modified_at "$(stat -L -c %Y -- "${file}")" || true
  commit_mark=$(print_database_commit_mark "${file}")
  index=$(print_database_index "${file}")
  revision=$(print_database_revision "${file}") || revision=0
  if [[ $(print_database_commit_mark "${file}") != "${commit_mark}" ]]; then
    index=0 revision=0 was_changing=true
  fi
  json_printf '{"path": %s, ' "${file}"
  printf '"wasChanging": %s, ' "${was_changing}"
  printf '"appliedIndex": %d, "bytes": %d, "modifiedAt": %d, "revision": %d, "isSetAside": %s}' "${index}" "${size}" \
    "${modified_at}" "${revision}" "$(print_json_boolean is_set_aside_dir "${SOURCE_DIR}")"
}

# Tests whether the installer has moved a directory aside.
is_set_aside_dir() {
  [[ $1 == *.bundlegen-* ]]
}

# Prints the state of the local etcd process as a JSON object.
print_etcd_facts() {
  local MAX_RESPONSE_BYTES=1048576 status=0 has_leader=false error='' error_class='' id alarm
  probe_local_member || status=$?
  if ((status == 3)); then
    if error=$(find_fatal_etcd_error); then
      error_class=$(classify_etcd_error "${error}")
    fi
  elif request_metrics_port /metrics && [[ ${HTTP_BODY} == *$'\netcd_server_has_leader 1'* ]]; then
    has_leader=true
    read_etcd_metrics
  fi
  printf '{"isRunning": %s, "hasLeader": %s,\n' "$(print_json_boolean test "${#ETCD_PIDS[@]}" -gt 0)" "${has_leader}"
  json_printf '  "fatalError": %s, "errorClass": %s,\n' "$(redact_support_report <<< "${error}")" "${error_class}"
  printf '  "bytesInUse": %d, "keyCount": %d, "revision": %d, "compactedRevision": %d,\n' "${ETCD_METRICS[in_use]-0}" \
    "${ETCD_METRICS[keys]-0}" "${ETCD_METRICS[revision]-0}" "${ETCD_METRICS[compacted_revision]-0}"
  printf '  "isDataDamaged": %s,\n' "$(print_json_boolean is_data_error_class "${error_class}")"
  # A copy of a member would get the answers of its original.
  if ((status != 3)) && has_address "${CONF[ADDRESS]}"; then
    fetch_member_list "${CONF[ADDRESS]}" peers || MEMBER_IDS=()
    # The metrics port needs no certificate, so it names the alarm even after they have expired.
    if [[ ${ETCD_REPORTED_FAULT} == "${NOSPACE_FAULT}" ]]; then
      fetch_alarms "${CONF[ADDRESS]}" || ACTIVE_ALARMS=(0:NOSPACE)
    elif [[ ${has_leader} == true ]]; then
      fetch_alarms "${CONF[ADDRESS]}" || true
    fi
  else
    MEMBER_IDS=()
  fi
  printf '  "members": [\n%s\n], "alarms": [%s]}' "$(
    for id in "${MEMBER_IDS[@]}"; do
      print_listed_member_facts "${id}"
    done | join_json_items
  )" "$(
    for alarm in "${ACTIVE_ALARMS[@]}"; do
      printf '{"type": "%s", "memberId": "%x"}\n' "${alarm#*:}" "${alarm%%:*}"
    done | join_json_items
  )"
}

# Prints an entry of the loaded member list as one line of JSON, or nothing if its peer URL has no IP address.
# Arguments: the member ID.
print_listed_member_facts() {
  local id=$1 address has_started=false is_learner=false
  address=$(address_of_url "${PEER_URL_BY_ID[${id}]}")
  [[ ${address} =~ ^([0-9.]+|[0-9a-f.]*:[0-9a-f.:]+)$ ]] || return 0
  if [[ ${PUBLISHED_MEMBER_IDS} == *" ${id} "* ]]; then
    has_started=true
  fi
  if [[ ${MEMBER_ROLE_BY_ID[${id}]} == learner ]]; then
    is_learner=true
  fi
  json_printf '{"peerUrl": %s, ' "${PEER_URL_BY_ID[${id}]}"
  printf '"id": "%x", "address": "%s", "hasStarted": %s, "isLearner": %s}\n' \
    "${id}" "${address}" "${has_started}" "${is_learner}"
}

# Prints one line of JSON for each member: whether this machine reaches it, and the hash of its data.
list_peer_facts() {
  local member reachable
  local -A positions=()
  reachable=$(
    for member in "${MEMBERS[@]}"; do
      if is_peer_port_open "${MEMBER_ADDRESS[${member}]}"; then
        printf ' %s ' "${member}"
      fi &
    done
  )
  MEMBER_STATE=() HASH_BY_MEMBER=() PROGRESS_BY_MEMBER=()
  if [[ -n ${reachable} ]]; then
    probe_members "${MEMBERS[@]}"
    if [[ ${COMPARE_HASHES} != no ]]; then
      fetch_member_statuses "${MEMBERS[@]}"
      for member in "${MEMBERS[@]}"; do
        positions[${member}]=$(print_position_fields "${member}")
      done
      compare_member_data
    fi
  fi
  for member in "${MEMBERS[@]}"; do
    printf '{"address": "%s", "isReachable": %s, "isHealthy": %s, "hash": "%s", "lacksWrites": %s%s}\n' \
      "${MEMBER_ADDRESS[${member}]}" \
      "$(print_json_boolean grep -F " ${member} " <<< "${reachable}")" \
      "$(print_json_boolean test "${MEMBER_STATE[${member}]-}" = healthy)" "${HASH_BY_MEMBER[${member}]-}" \
      "$(print_json_boolean test "${PROGRESS_BY_MEMBER[${member}]-}" = lacking)" "${positions[${member}]-}"
  done
}

# Prints a member's revision and applied index as further JSON fields, if it has answered fetch_member_statuses.
# Arguments: the member's name.
print_position_fields() {
  local member=$1 revision index
  if parse_member_status "${member}" && parse_number revision "${JSON_FIELDS[header.revision]-}" \
    && parse_number index "${JSON_FIELDS[raftappliedindex]-}"; then
    printf ', "revision": %d, "appliedIndex": %d' "${revision}" "${index}"
  fi
}

# Works like list_snapshot_facts, but leaves out the backup directory if that does not respond.
# Globals: may clear CONF[BACKUP_DIR].
list_reachable_snapshot_facts() {
  local facts
  local -a LIVENESS_PROBE=()
  if [[ -n ${CONF[BACKUP_DIR]} ]] && ! is_path_blocked "${CONF[BACKUP_DIR]}"; then
    LIVENESS_PROBE=(query_file_system "${CONF[BACKUP_DIR]}")
    if facts=$(run_detached "${TRANSFER_TIME_LIMIT}" list_snapshot_facts "$@"); then
      printf '%s' "${facts}"
      return 0
    fi
  fi
  CONF[BACKUP_DIR]=''
  list_snapshot_facts "$@"
}

# Prints one line of JSON for each of the newest snapshots on this machine, oldest first.
# Verifying a snapshot reads all of it, so those that are older than an intact one, by time and by revision, are not.
# Arguments: the same as for list_dated_snapshots.
list_snapshot_facts() {
  local index taken_at file revision is_intact intact_revision=-1
  local -a snapshots facts=()
  mapfile -t snapshots < <(list_dated_snapshots "$@" | sort -u | tail -n "${REPORT_SNAPSHOT_COUNT}")
  for ((index = ${#snapshots[@]} - 1; index >= 0; index--)); do
    read -r taken_at file <<< "${snapshots[index]}"
    parse_number revision "$(print_database_revision "${file}")" || true
    is_intact=null
    if ((revision > intact_revision)); then
      is_intact=$(print_json_boolean is_snapshot_intact "${file}")
    fi
    if [[ ${is_intact} == true ]]; then
      intact_revision=$((revision))
    fi
    printf -v 'facts[index]' '{"takenAt": %d, "path": %s, "revision": %d, "isIntact": %s}\n' \
      "${taken_at}" "$(print_path_json "${file}")" "${revision}" "${is_intact}"
  done
  printf '%s' "${facts[@]}"
}

# Prints the modification time, padded for sorting, and the path of each of this member's snapshots.
# Arguments: the output of list_member_databases, one file each.
list_dated_snapshots() {
  local file size modified_at
  local -a files=()
  for file in "$@"; do
    if parse_number size "$(stat -c %s -- "${file}")" && ((size % 4096 == 32)); then
      files+=("${file}")
    fi
  done
  for file in "${HOST_STATE_DIR}"/snapshots/*.db ${CONF[BACKUP_DIR]:+"${CONF[BACKUP_DIR]}"/*.db}; do
    # Other clusters may share the backup directory.
    if [[ -s ${file} && ${file} =~ ^${PATH_SHAPE}$ && ${file##*/} == "${CONF[CLUSTER]}-${CONF[HOST]}-"* ]]; then
      files+=("${file}")
    fi
  done
  for file in "${files[@]}"; do
    parse_number modified_at "$(stat -c %Y -- "${file}")" || continue
    printf '%11d %s\n' "${modified_at}" "${file}"
  done
}

# Prints the sections of the report that describe etcd.
print_role_sections() {
  local version log_file
  print_report_heading etcd
  printf 'etcd image: %s\n' "$(manifest_image "${POD_MANIFEST}")"
  query_etcd_version "${CONF[ADDRESS]}" version || version='does not respond'
  printf 'etcd: %s\n' "${version}"
  print_report_heading 'etcd flags'
  manifest_flags "${POD_MANIFEST}"
  for log_file in "${POD_LOGS}"/kube-system_etcd-*/etcd/*.log; do
    [[ -f ${log_file} ]] || continue
    print_report_heading "etcd log ${log_file}"
    # The runtime splits a long line into parts that it tags with P. The later parts cannot be redacted reliably. The
    # frames of a stack trace are left out so that they do not displace the error before them.
    awk '
      { is_continuation = was_partial; was_partial = $3 == "P" }
      is_continuation || /^[^ ]+ stderr F (\t|goroutine [0-9]|created by |$|[A-Za-z][^ ]*[(].*[)]$)/ { next }
      { print }' "${log_file}" | tail -n "${REPORT_LOG_LINES}"
  done
}
