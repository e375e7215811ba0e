# shellcheck shell=bash
# The status of all members, and the comparison of their revisions, which needs no pass over their data.

readonly STATUS_SKEW_ENTRIES=1000 # etcd keeps applying entries while it collects the fields of a status response.

# Requests the status of all members in parallel. Use parse_member_status to read each response.
fetch_member_statuses() {
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/status '{}' "${MEMBERS[@]}"
}

# Parses the named member's response to fetch_member_statuses.
# Globals: JSON_FIELDS
# Returns: 1 if the response is missing or has no valid cluster ID and leader.
parse_member_status() {
  local name=$1
  parse_json "${HTTP_BODY_BY_MEMBER[${name}]}" \
    && is_uint64 "${JSON_FIELDS[header.cluster_id]-}" \
    && is_uint64 "${JSON_FIELDS[leader]-0}"
}

# Compares the revisions of the members that report theirs. Each Raft entry raises the revision by at most one, so a
# greater difference than their lag shows that they hold different data. They may then have no revision in common at
# which their hashes could be compared.
# Arguments: the result variable for a description of two such members, which is empty if there are none; the array that
#   receives the names of the members that were compared.
compare_revisions() {
  local _mismatch=$1 _name _revision _index _behind='' _ahead='' _lag
  local _low_revision=0 _low_index=0 _high_revision=0 _high_index=0
  local -n _compared=$2
  _compared=()
  fetch_member_statuses
  for _name in "${MEMBERS[@]}"; do
    parse_member_status "${_name}" || continue
    parse_number _revision "${JSON_FIELDS[header.revision]-}" || continue
    parse_number _index "${JSON_FIELDS[raftappliedindex]-}" || continue
    _compared+=("${_name}")
    if [[ -z ${_behind} ]] || ((_revision < _low_revision)); then
      _behind=${_name} _low_revision=$((_revision)) _low_index=$((_index))
    fi
    if ((_revision > _high_revision)); then
      _ahead=${_name} _high_revision=$((_revision)) _high_index=$((_index))
    fi
  done
  _lag=$((_high_index > _low_index ? _high_index - _low_index : 0))
  printf -v "${_mismatch}" ''
  if ((_high_revision - _low_revision > _lag + STATUS_SKEW_ENTRIES)); then
    printf -v "${_mismatch}" '%s has revision %d at Raft index %d, but %s has revision %d at index %d' \
      "${_behind}" "${_low_revision}" "${_low_index}" "${_ahead}" "${_high_revision}" "${_high_index}"
  fi
}
