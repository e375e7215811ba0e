# shellcheck shell=bash
# Checks of the upgrade operation. A host can roll back an etcd upgrade only until the cluster version has been raised.

# Checks that the WAL contains no v2 API requests that would prevent the new etcd version from starting. etcd 3.6 cannot
# replay the v2 requests that 3.4 wrote. etcd 3.7 cannot replay any, including those that 3.5 wrote.
# Requires: check_versions.
# Source: etcd server/etcdserver/apply_v2.go, server/etcdserver/server.go
check_v2_requests() {
  local target_version target_minor writer_minor request_pattern hint
  local snap_file file_index request_index snapshot_index=0
  if ! is_starting_upgrade; then
    record_not_applicable v2-requests "this run does not start an upgrade"
    return 0
  elif [[ -z ${ETCD_CLUSTER_VERSION} ]] || ! target_version=$(get_image_version "${CONF[ETCD_IMAGE]}"); then
    record_not_checked v2-requests "the cluster version or the new etcd version is unknown" \
      "Start all members, and use an etcd.imageTag that contains the version."
    return 0
  fi
  target_minor=$(get_etcd_minor "${target_version}")
  if ((target_minor < 6 || $(get_etcd_minor "${ETCD_CLUSTER_VERSION}") >= target_minor)); then
    record_not_applicable v2-requests "this is not a minor version upgrade to etcd 3.6 or later"
    return 0
  fi

  # The patterns match the protobuf encoding of the request's method field.
  if ((target_minor == 6)); then
    writer_minor=4
    request_pattern=$'\x12\x04QGET'
  else
    writer_minor=5
    request_pattern=$'\x12(\x03PUT|\x04(QGET|POST|SYNC)|\x06DELETE)'
  fi
  # etcd replays only the entries after its newest Raft snapshot. Snapshot files are named TERM-INDEX.snap.
  for snap_file in "${CONF[DATA_DIR]}"/member/snap/*.snap; do
    [[ ${snap_file##*/} =~ ^[0-9a-f]{16}-([0-9a-f]{16})\.snap$ ]] || continue
    printf -v file_index '%u' "0x${BASH_REMATCH[1]}"
    if ((file_index > snapshot_index)); then
      snapshot_index=${file_index}
    fi
  done
  if parse_number request_index "$(find_last_v2_request "${request_pattern}")" \
    && ((request_index > snapshot_index)); then
    hint="etcd stops replaying them after its next Raft snapshot, by default within 10000 writes."
    hint+=" Either wait and run this bundle again, or force a Raft snapshot:"$'\n'
    hint+=$(print_steps_before_upgrade 'add snapshot-count: "10" to etcd.extraArgs')
    hint+=$'\n'"- After the upgrade, remove snapshot-count in a separate change."
    fail_check "the WAL has v2 requests from etcd 3.${writer_minor}, so etcd 3.${target_minor} would not start" \
      "${hint}"
  fi
  pass_check_by_default v2-requests "found no v2 requests in the WAL that etcd 3.${target_minor} would reject"
}

# Prints the Raft index of the last v2 request in the local WAL that matches a pattern.
# Arguments: an extended regular expression for the request's method field.
# Outputs: nothing if there is no such request.
find_last_v2_request() {
  local request_pattern=$1 wal_file offset_text offset last_index=''
  local -a bytes
  # User data can match too, so the preceding bytes must be the start of a raftpb.Entry: type, term, index and data.
  local varint='( [89a-f][0-9a-f]){0,9} [0-7][0-9a-f]'
  local entry_header=" 08 00 10${varint} 18(${varint}) 22( [0-9a-f]{2}){1,2} 08${varint}\$"
  for wal_file in "${LOCAL_WAL_DIR}"/*.wal; do
    while IFS=: read -r offset_text _; do
      parse_number offset "${offset_text}" || true
      ((offset >= 48)) || continue
      read -r -d '' -a bytes < <(dump_file_bytes "${wal_file}" "$((offset - 48))" 48 -tx1) || true
      if [[ " ${bytes[*]}" =~ ${entry_header} ]]; then
        last_index=$(decode_varint "${BASH_REMATCH[2]}")
      fi
    done < <(LC_ALL=C grep -aboE "${request_pattern}" "${wal_file}" 2> /dev/null | tail -n 9)
  done
  printf '%s' "${last_index}"
}

# Prints why a rollback is unsafe if it would bring back an etcd version that is older than the cluster version.
# Arguments: the journal directories of the changes to roll back.
# Returns: 0 if it printed a conflict, 1 if there is none.
explain_rollback_version_conflict() {
  local journal_dir previous_version member restored_over_version=''
  is_live_system || return 1
  for journal_dir in "$@"; do
    if [[ $(read_journal_entry "${journal_dir}" begin || true) == *-restore ]]; then
      restored_over_version=$(get_etcd_version_before "${journal_dir}") || true
    fi
    previous_version=$(read_journal_entry "${journal_dir}" version) || continue
    [[ ${previous_version} =~ ^${ETCD_VERSION_PATTERN}$ ]] || continue
    # Rolling back a restore brings back the earlier data, whose version the running members know nothing about.
    if [[ -n ${restored_over_version} ]]; then
      ETCD_CLUSTER_VERSION=${restored_over_version%.*}.0
      if explain_version_too_old "${previous_version}"; then
        return 0
      fi
    fi
    # The local metrics port works without a certificate. The local member may lag behind, so a member is also queried.
    if read_cluster_version && explain_version_too_old "${previous_version}"; then
      return 0
    fi
    # A member converts its data some seconds after a downgrade has lowered the cluster version.
    if query_etcd_version "${CONF[ADDRESS]}" _ && [[ ${JSON_FIELDS[storage]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] \
      && is_newer_etcd_minor "${JSON_FIELDS[storage]}" "${previous_version}"; then
      printf 'the storage version of this member is %s, so the previous etcd %s would not start after a rollback' \
        "${JSON_FIELDS[storage]}" "${previous_version}"
      return 0
    fi
    for member in "${MEMBERS[@]}"; do
      query_etcd_version "${MEMBER_ADDRESS[${member}]}" _ || continue
      if explain_version_too_old "${previous_version}"; then
        return 0
      fi
      break
    done
  done
  return 1
}

# Prints the etcd version in the Pod manifest that a change replaced.
# Arguments: the journal directory of the change.
# Globals: overwrites those of load_rollback_state, so call it in a subshell.
# Returns: 1 if there was no manifest, or its tag contains no version.
get_etcd_version_before() {
  local journal_dir=$1 image
  load_rollback_state "${journal_dir}"
  image=$(manifest_image "${ORIGINAL_FILES[${POD_MANIFEST}]-}" 2> /dev/null) || return 1
  get_image_version "${image}"
}

# Prints an error message if an etcd version has a lower minor number than ETCD_CLUSTER_VERSION.
# Arguments: the version that a rollback would bring back.
# Returns: 0 if it printed the message, otherwise 1.
explain_version_too_old() {
  local previous_version=$1
  is_newer_etcd_minor "${ETCD_CLUSTER_VERSION}" "${previous_version}" || return 1
  printf 'the cluster version is already %s, so the previous etcd %s would not start after a rollback' \
    "${ETCD_CLUSTER_VERSION}" "${previous_version}"
}

# Reads the cluster version from the local member's metrics (etcd server/etcdserver/api/membership/metrics.go).
# Globals: sets ETCD_CLUSTER_VERSION.
# Returns: 1 if the metric is unavailable.
read_cluster_version() {
  local MAX_RESPONSE_BYTES=1048576 pattern='etcd_cluster_version\{cluster_version="(3\.(0|[1-9][0-9]{0,2}))"\} 1'
  request_metrics_port /metrics || return 1
  [[ ${HTTP_BODY} =~ ${pattern} ]] || return 1
  ETCD_CLUSTER_VERSION=${BASH_REMATCH[1]}.0
}
