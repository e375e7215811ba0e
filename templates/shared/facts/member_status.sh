# shellcheck shell=bash
# The status of the members.

# The revision, the commit index and the applied index that parse_member_position has read last.
REPORTED_REVISION=0 REPORTED_COMMIT=0 REPORTED_APPLIED=0

# Requests the status of members in parallel. Use parse_member_status to read each response.
# Arguments: the members.
fetch_member_statuses() {
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/status '{}' "$@"
}

# Parses the named member's response to fetch_member_statuses.
# Globals: JSON_FIELDS
# Returns: 1 if the response is missing or has no valid cluster ID and leader.
parse_member_status() {
  local name=$1
  parse_json "${HTTP_BODY_BY_MEMBER[${name}]-}" \
    && is_uint64 "${JSON_FIELDS[header.cluster_id]-}" \
    && is_uint64 "${JSON_FIELDS[leader]-0}"
}

# Parses the position in the named member's response to fetch_member_statuses.
# Globals: sets JSON_FIELDS, REPORTED_REVISION, REPORTED_COMMIT and REPORTED_APPLIED.
# Returns: 1 if the response has no valid position.
parse_member_position() {
  local name=$1
  parse_member_status "${name}" \
    && parse_number REPORTED_REVISION "${JSON_FIELDS[header.revision]-}" \
    && parse_number REPORTED_COMMIT "${JSON_FIELDS[raftindex]-0}" \
    && parse_number REPORTED_APPLIED "${JSON_FIELDS[raftappliedindex]-0}"
}
