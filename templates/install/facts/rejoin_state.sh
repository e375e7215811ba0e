# shellcheck shell=bash
# The record of an unfinished rejoin. A rejoin has no journal, because a member that has left the cluster cannot return.

readonly REJOIN_FILE=rejoin # The file in the state directory. It has one line with the fields of REJOIN_STATE.

# expected_data  The value of --expect-data that the first run has checked.
# cluster_id     The decimal ID of the cluster.
# new_member_id  The decimal ID of the new member, once its WAL is complete.
# token          The content of the old data's TOKEN_MARKER, which the new data needs too.
#
# A field without a value is `-`.
declare -A REJOIN_STATE=()

# Reads the record of an unfinished rejoin.
# Globals: sets REJOIN_STATE.
# Returns: 1 if there is no valid record.
read_rejoin_state() {
  local file=${HOST_STATE_DIR}/${REJOIN_FILE} text=''
  local pattern=$'^([0-9a-z:-]+) ([0-9]{1,20}) (-|[0-9]{1,20}) ([A-Za-z0-9._-]+)\n$'
  REJOIN_STATE=([expected_data]=- [cluster_id]=- [new_member_id]=- [token]=-)
  if [[ -f ${file} ]]; then
    read_text "${file}" text
  fi
  [[ ${text} =~ ${pattern} ]] || return 1
  REJOIN_STATE=(
    [expected_data]=${BASH_REMATCH[1]} [cluster_id]=${BASH_REMATCH[2]}
    [new_member_id]=${BASH_REMATCH[3]} [token]=${BASH_REMATCH[4]}
  )
}

# Prints the path at which a rejoin keeps the Pod manifest while it changes the data. kubelet ignores hidden files.
print_withheld_manifest_path() {
  printf '%s/.%s.rejoin' "${POD_MANIFEST%/*}" "${POD_MANIFEST##*/}"
}

# Prints the path of the member's Pod manifest, which may be withheld.
# Returns: 1 if there is none.
find_member_manifest() {
  local file
  for file in "${POD_MANIFEST}" "$(print_withheld_manifest_path)"; do
    if [[ -f ${file} ]]; then
      printf '%s' "${file}"
      return 0
    fi
  done
  return 1
}
