# shellcheck shell=bash
# The cluster token, from which etcd derives the member IDs and the cluster ID.
#
# A restore that is the cluster's first change moves another cluster's data in. Its bundles can be built before the
# snapshot exists, so each member appends the snapshot's checksum to the token in bundle.conf. Members that were given
# different snapshots then have different cluster IDs, and etcd keeps them from forming a cluster.

readonly TOKEN_MARKER=bundlegen-token # The file in a member's data that holds a token with such a checksum.

SNAPSHOT_OPTION=''   # The value of --snapshot.
SNAPSHOT_CHECKSUM='' # The checksum of the snapshot that this run restores. Empty if it is unknown.
EMBEDDED_CHECKSUM='' # The checksum at the end of the file that hash_snapshot read last.
INTACT_SNAPSHOT=''   # The file whose embedded checksum load_snapshot_checksum has verified, if any.

# Succeeds if this bundle starts a new cluster from a snapshot.
is_moving_in() {
  [[ ${CONF[MOVES_IN]} == yes ]]
}

# Determines which snapshot this run restores: the one that the bundle was built for, or else the one given to it.
# Globals: sets SNAPSHOT_CHECKSUM, EMBEDDED_CHECKSUM and INTACT_SNAPSHOT.
load_snapshot_checksum() {
  local result_fd
  SNAPSHOT_CHECKSUM=${CONF[SNAPSHOT_SHA256]}
  if is_moving_in && [[ -z ${SNAPSHOT_CHECKSUM} && -n ${SNAPSHOT_OPTION} ]]; then
    # The preflight also needs the embedded checksum verified, so both are computed at the same time.
    exec {result_fd}< <(is_snapshot_intact "${SNAPSHOT_OPTION}" 2> /dev/null 9>&- && printf 'intact\n')
    hash_snapshot "${SNAPSHOT_OPTION}" SNAPSHOT_CHECKSUM || die_usage "--snapshot: cannot read the file"
    if read -r -u "${result_fd}" _; then
      INTACT_SNAPSHOT=${SNAPSHOT_OPTION}
    fi
    exec {result_fd}<&-
  fi
}

# Computes the checksum of a snapshot file, and keeps the checksum that etcd embedded at its end. The end is read only
# once, so the two belong together even if the file changes. etcd's restore tool verifies the embedded checksum, so a
# copy with the same end need not be hashed again.
# Arguments: the file; result variable.
# Globals: sets EMBEDDED_CHECKSUM.
# Returns: 1 if the file cannot be read.
hash_snapshot() {
  local _file=$1 _result=$2 _ending _checksum
  EMBEDDED_CHECKSUM=$(print_embedded_checksum "${_file}" 2> /dev/null) || return 1
  _ending=$(sed -E 's/../\\x&/g' <<< "${EMBEDDED_CHECKSUM}")
  _checksum=$({ print_snapshot_pages "${_file}" && printf '%b' "${_ending}"; } | print_stream_checksum) || return 1
  printf -v "${_result}" '%s' "${_checksum}"
}

# Prints the checksum of the snapshot that this member's data was moved in from. That data may have been set aside.
# Returns: 1 if the host has no such data.
print_origin_snapshot_checksum() {
  local dir token
  for dir in "${CONF[DATA_DIR]}/member" "${SET_ASIDE_DIRS[@]}"; do
    [[ -f ${ROOT}${dir}/${TOKEN_MARKER} ]] || continue
    read_text "${ROOT}${dir}/${TOKEN_MARKER}" token
    if [[ ${token} =~ ^"${CONF[INITIAL_CLUSTER_TOKEN]}"-([0-9a-f]{64})$'\n'$ ]]; then
      printf '%s' "${BASH_REMATCH[1]}"
      return 0
    fi
  done
  return 1
}

# Prints the token with which this member's cluster was started, or will be.
print_cluster_token() {
  local checksum=''
  if ! checksum=$(print_origin_snapshot_checksum) && is_moving_in; then
    checksum=${SNAPSHOT_CHECKSUM}
  fi
  printf '%s' "${CONF[INITIAL_CLUSTER_TOKEN]}${checksum:+-${checksum}}"
}

# Succeeds if this run was given another snapshot than the one that this member's data was moved in from.
has_data_from_other_snapshot() {
  local checksum
  is_moving_in && [[ -n ${SNAPSHOT_CHECKSUM} ]] || return 1
  checksum=$(print_origin_snapshot_checksum) || return 1
  [[ ${checksum} != "${SNAPSHOT_CHECKSUM}" ]]
}
