# shellcheck shell=bash
# The cluster token, from which etcd derives the member IDs and the cluster ID.
#
# etcd trusts that the members of one cluster have started with the same data, so the token must cover everything that
# determines restored data: the snapshot, and the revision to which it is raised. An ordinary restore fixes both when it
# is built, and gets a new random token. A restore that is the cluster's first change moves another cluster's data in.
# Its bundles can be built before the snapshot exists, so each member appends both values to the token in bundle.conf.

readonly TOKEN_MARKER=bundlegen-token # The file in a member's data that holds the token of a move-in.

# The revision rises by at least this much, so that watchers notice the restore (etcd.io, Disaster recovery).
readonly MIN_REVISION_BUMP=1000000000

SNAPSHOT_OPTION=''   # The value of --snapshot.
SNAPSHOT_CHECKSUM='' # The checksum that names the snapshot of this run. Empty if it is unknown.

# Succeeds if this bundle starts a new cluster from a snapshot.
is_moving_in() {
  [[ ${CONF[MOVES_IN]} == yes ]]
}

# Determines which snapshot this run restores: the one that the bundle was built for, or else the one given to it.
# Globals: sets SNAPSHOT_CHECKSUM.
load_snapshot_checksum() {
  SNAPSHOT_CHECKSUM=${CONF[SNAPSHOT_SHA256]}
  if is_moving_in && [[ -z ${SNAPSHOT_CHECKSUM} && -n ${SNAPSHOT_OPTION} ]]; then
    SNAPSHOT_CHECKSUM=$(print_snapshot_checksum "${SNAPSHOT_OPTION}") || die_usage "--snapshot: cannot read the file"
  fi
}

# Prints the checksum that names a snapshot. For a bundle that was built for one, that is the SHA-256 of the file. Any
# other uses the checksum that etcd has embedded, which needs no pass over the data. The restore tool verifies it.
# Arguments: the file.
print_snapshot_checksum() {
  local file=$1
  if [[ -n ${CONF[SNAPSHOT_SHA256]} ]]; then
    print_stream_checksum < "${file}"
  else
    print_embedded_checksum "${file}"
  fi
}

# Reads the token marker of data that was moved in. Releases up to 0.7 recorded the SHA-256 of the file and no revision.
# Arguments: the `member` directory; result variables for the snapshot's checksum, and for the revision.
# Returns: 1 unless the directory has a marker of this cluster.
read_token_marker() {
  local _file=${ROOT}$1/${TOKEN_MARKER} _checksum_result=$2 _revision_result=$3 _token
  [[ -f ${_file} ]] || return 1
  read_text "${_file}" _token
  [[ ${_token} =~ ^"${CONF[INITIAL_CLUSTER_TOKEN]}"-([0-9a-f]{64})(-([0-9]+))?$'\n'$ ]] || return 1
  printf -v "${_checksum_result}" '%s' "${BASH_REMATCH[1]}"
  printf -v "${_revision_result}" '%s' "${BASH_REMATCH[3]}"
}

# Prints the token in the marker of this member's data, which may have been set aside.
# Returns: 1 if the host has no data that was moved in.
print_recorded_token() {
  local dir checksum revision
  for dir in "${CONF[DATA_DIR]}/member" "${SET_ASIDE_DIRS[@]}"; do
    if read_token_marker "${dir}" checksum revision; then
      printf '%s' "${CONF[INITIAL_CLUSTER_TOKEN]}-${checksum}${revision:+-${revision}}"
      return 0
    fi
  done
  return 1
}

# Prints the token for data that this run creates.
print_new_cluster_token() {
  printf '%s' "${CONF[INITIAL_CLUSTER_TOKEN]}"
  if is_moving_in && [[ -n ${SNAPSHOT_CHECKSUM} ]]; then
    printf -- '-%s-%s' "${SNAPSHOT_CHECKSUM}" "${CONF[RESTORE_REVISION]}"
  fi
}

# Prints the token with which this member's cluster was started, or will be.
print_cluster_token() {
  print_recorded_token || print_new_cluster_token
}

# Succeeds if neither the bundle, nor --snapshot, nor the data on this host names the snapshot.
is_snapshot_undecided() {
  [[ -z ${SNAPSHOT_CHECKSUM} ]] && ! print_recorded_token > /dev/null
}

# Tests whether data was moved in from another snapshot than that of this run, or at another revision.
# Arguments: the `member` directory.
is_from_other_move_in() {
  local dir=$1 checksum revision expected_checksum=${SNAPSHOT_CHECKSUM}
  read_token_marker "${dir}" checksum revision || return 1
  if [[ -n ${revision} ]]; then
    [[ ${revision} == "${CONF[RESTORE_REVISION]}" ]] || return 0
  elif ! has_reached_restore_revision "${ROOT}${dir}/snap/db"; then
    # Without a recorded revision, the database shows that it is from an earlier build, which chose a lower one.
    return 0
  elif [[ -z ${CONF[SNAPSHOT_SHA256]} && -n ${SNAPSHOT_OPTION} ]]; then
    expected_checksum=$(print_stream_checksum < "${SNAPSHOT_OPTION}") || return 0
  fi
  [[ -n ${expected_checksum} && ${checksum} != "${expected_checksum}" ]]
}

# Tests whether a database has about the revision at which this bundle starts the cluster, or a later one. The revisions
# of two builds are at least twice MIN_REVISION_BUMP apart.
# Arguments: the file.
has_reached_restore_revision() {
  local file=$1 revision target
  can_bump_revision "${CONF[ETCD_IMAGE]}" || return 0
  parse_number revision "$(print_database_revision "${file}")" || return 1
  parse_number target "${CONF[RESTORE_REVISION]}" && ((revision > target - MIN_REVISION_BUMP))
}
