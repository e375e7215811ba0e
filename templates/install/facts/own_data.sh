# shellcheck shell=bash
# Whether the data on this host belongs to this bundle's member.

IS_OWN_WAL=''         # The cached result of is_own_wal: yes, no, or empty while it is undecided.
FOREIGN_WAL_REASON='' # Cached with it: the evidence that the WAL belongs to a different member, if there is any.

# Succeeds if this host has etcd data that does not belong to this bundle's member.
has_foreign_data() {
  if [[ ! -e ${ROOT}${CONF[DATA_DIR]}/member ]] && ! has_wal; then
    return 1
  fi
  ! is_existing_member && ! is_own_wal
}

# Succeeds if the installed member is the one that this bundle manages.
# `add` creates a new member even if one with the same name is still installed, unless it resumes an interrupted run.
is_existing_member() {
  is_same_member_installed || return 1
  if [[ ${CONF[OPERATION]} == add ]] && is_joining_host; then
    has_interrupted_transaction
  fi
}

# Succeeds if the IDs in the local WAL are those of this bundle's member. Does not rely on an existing installation.
# Globals: caches the result in IS_OWN_WAL and FOREIGN_WAL_REASON, once the keys for asking other members are unsealed.
is_own_wal() {
  local result=${IS_OWN_WAL:-no} dir=${ROOT}${CONF[DATA_DIR]}/member
  if [[ -z ${IS_OWN_WAL} ]] && read_local_wal_identity; then
    if compare_wal_with_member_list FOREIGN_WAL_REASON; then
      if [[ -z ${FOREIGN_WAL_REASON} ]]; then
        result=yes
      fi
    elif is_local_member_wal "${dir}"; then
      result=yes
    elif ! is_member_id_predictable && is_member_named_in_database "${dir}"; then
      result=yes
    fi
  fi
  if has_bundle_keys; then
    IS_OWN_WAL=${result}
  fi
  [[ ${result} == yes ]]
}

# Tests whether the member's ID must follow from the bundle's cluster token. It does not if the member joined later,
# and it need not after the first change, because the cluster may have been adopted.
is_member_id_predictable() {
  [[ ${CONF[INITIAL_STATE]} == new ]] || return 1
  [[ ${CONF[OPERATION]} == create ]] || is_restored_cluster
}

# Tests whether a database gives the member of the last WAL that was read this host's name and peer URL.
# Arguments: the `member` directory.
is_member_named_in_database() {
  local dir=$1 entry
  entry=$(print_database_value "${dir}/snap/db" members "$(printf '%x' "${WAL_MEMBER_ID}")") || return 1
  [[ ${entry} == *"\"name\":\"${CONF[HOST]}\""* && ${entry} == *"\"peerURLs\":[\"${LOCAL_PEER_URL}\"]"* ]]
}

# Tests whether this bundle's cluster was created by a restore, which adds a suffix to the cluster token.
is_restored_cluster() {
  [[ ${CONF[OPERATION]} == restore || ${CONF[INITIAL_CLUSTER_TOKEN]} =~ -[0-9]+-[0-9a-f]{8,}$ ]]
}

# Compares the IDs in the local WAL with the member list of the first other member that responds.
# Must run after read_local_wal_identity.
# Arguments: the variable that receives a description of the mismatch. It is left unchanged if the IDs match.
# Returns: 1 if no other member could be asked.
compare_wal_with_member_list() {
  local mismatch_var=$1 member member_id='' KEY_SOURCE=bundle
  if ! is_live_system || ! has_bundle_keys; then
    return 1
  fi
  for member in "${OTHER_MEMBERS[@]}"; do
    fetch_member_list "${MEMBER_ADDRESS[${member}]}" local || continue
    find_member_id "${LOCAL_PEER_URL}" member_id || true
    if [[ ${MEMBER_LIST_CLUSTER_ID} != "${WAL_CLUSTER_ID}" || ${member_id} != "${WAL_MEMBER_ID}" ]]; then
      printf -v "${mismatch_var}" 'its IDs do not match the member list of %s' "${member}"
    fi
    return 0
  done
  return 1
}

# Finds this host's member in the loaded member list: by the ID in its WAL or, if there is no WAL, by its peer URL.
# Arguments: the variable that receives the member's ID.
# Returns: 1 if the member is not listed.
find_own_member_id() {
  local own_id_var=$1
  if read_local_wal_identity; then
    [[ " ${MEMBER_IDS[*]} " == *" ${WAL_MEMBER_ID} "* ]] || return 1
    printf -v "${own_id_var}" '%s' "${WAL_MEMBER_ID}"
  else
    find_member_id "${LOCAL_PEER_URL}" "${own_id_var}"
  fi
}
