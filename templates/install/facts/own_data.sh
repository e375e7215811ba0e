# shellcheck shell=bash
# Whether the data on this host belongs to this bundle's member.

IS_OWN_WAL=''         # The cached result of is_own_wal: yes, no, or empty before the first call.
FOREIGN_WAL_REASON='' # Cached with it: the evidence that the WAL belongs to a different member, if there is any.

# Succeeds if the IDs in the local WAL are those of this bundle's member. Does not rely on an existing installation.
# Globals: caches the result in IS_OWN_WAL and FOREIGN_WAL_REASON.
is_own_wal() {
  if [[ -z ${IS_OWN_WAL} ]]; then
    IS_OWN_WAL=no
    read_local_wal_identity || return 1
    if compare_wal_with_member_list FOREIGN_WAL_REASON; then
      if [[ -z ${FOREIGN_WAL_REASON} ]]; then
        IS_OWN_WAL=yes
      fi
    elif is_local_member_wal "${ROOT}${CONF[DATA_DIR]}/member"; then
      # No other member responded, but the ID of an initial member can be computed from its address and the token.
      IS_OWN_WAL=yes
    fi
  fi
  [[ ${IS_OWN_WAL} == yes ]]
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
