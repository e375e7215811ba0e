# shellcheck shell=bash
# The comparison of the members' data that holds no write, for routine checks.
#
# Since 3.5.5, etcd hashes its data during each compaction, and keeps the last ten hashes in memory. For a revision that
# has none, it scans the database, unless it has compacted that revision away (etcd server/storage/mvcc/hash.go). So a
# member is asked only for a revision that it has compacted away.

readonly MAX_ROUTINE_SCAN_BYTES=33554432 # A scan of this size holds the writes for a few hundredths of a second.

# Tests whether the database of any member is too large for a routine scan. Call fetch_member_statuses first.
has_large_database() {
  local name bytes
  for name in "${MEMBERS[@]}"; do
    if parse_member_status "${name}" && parse_number bytes "${JSON_FIELDS[dbsize]-}" \
      && ((bytes > MAX_ROUTINE_SCAN_BYTES)); then
      return 0
    fi
  done
  return 1
}

# Prints the revision of the local member's last compaction but one. Only etcd's log has it.
# Returns: 1 if the log shows fewer than two compactions.
print_previous_compaction() {
  local -a revisions
  mapfile -t revisions < <(
    grep -s -h -a -F '"finished scheduled compaction"' -- "${POD_LOGS}"/kube-system_etcd-*/etcd/*.log{,.*[0-9]} \
      | sed -nE 's/^([^ ]+) .*"compact-revision":([1-9][0-9]{0,17})[,}].*/\1 \2/p' | sort | tail -n 2
  )
  ((${#revisions[@]} == 2)) && printf '%s' "${revisions[0]#* }"
}

# Tests whether a member's etcd keeps no hashes, or a wrong one after an interrupted compaction (etcd-io/etcd#15919).
# Call fetch_member_statuses first.
# Arguments: the member.
lacks_reliable_compaction_hashes() {
  local name=$1
  parse_member_status "${name}" && [[ ${JSON_FIELDS[version]-} == @(3.[0-4].*|3.5.[0-9]?(-*)) ]]
}

# Prints the flag of the local etcd that keeps print_previous_compaction from finding the compactions in the Pod's log.
# Returns: 1 if it has none.
find_flag_that_hides_compactions() {
  local flags name value
  local -A readable=(['log-level']='@(debug|info)' ['log-format']=json ['log-outputs']='*@(default|stderr|stdout)*')
  flags=$(list_pod_flags "${POD_MANIFEST}")
  for name in log-level log-format log-outputs; do
    value=$(select_flag_value "${name}" <<< "${flags}")
    # shellcheck disable=SC2053 # The right-hand side is a pattern.
    if [[ -n ${value} && ${value} != ${readable[${name}]} ]]; then
      printf '%s: %s' "${name}" "${value}"
      return 0
    fi
  done
  return 1
}

# Reads the hashes that the members have kept from a compaction. Call compare_revisions first.
# Globals: sets HASHED_REVISION and HASH_BY_MEMBER, which lacks the members that have kept none.
read_compaction_hashes() {
  local revision name request
  local -a candidates=() members=()
  revision=$(print_previous_compaction) || return 0
  fetch_member_statuses "${COMPARED_MEMBERS[@]}"
  for name in "${COMPARED_MEMBERS[@]}"; do
    if ! lacks_reliable_compaction_hashes "${name}"; then
      candidates+=("${name}")
    fi
  done
  request="{\"key\":\"AA==\",\"count_only\":true,\"serializable\":true,\"revision\":\"${revision}\"}"
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/kv/range "${request}" "${candidates[@]}"
  for name in "${candidates[@]}"; do
    if [[ ${HTTP_BODY_BY_MEMBER[${name}]} == *'has been compacted'* ]]; then
      members+=("${name}")
    fi
  done
  read_hashes "${revision}" "${members[@]}" || true
}
