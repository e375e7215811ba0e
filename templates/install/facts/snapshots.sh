# shellcheck shell=bash
# The snapshot files on this host.

# Prints the text that identifies this member as the owner of a snapshot. File names alone cannot, because two clusters
# that share a directory may use the same cluster and host names.
describe_snapshot_owner() {
  printf '%s %s %s %s\n' "${CONF[CLUSTER]}" "${CONF[HOST]}" "${CONF[ADDRESS]}" "$(machine_id)"
}

# Tests whether other hosts may write to the backup directory. The default directory is private to this host.
is_backup_dir_shareable() {
  [[ ${CONF[BACKUP_DIR]} != "${HOST_STATE_DIR}/snapshots" ]]
}

# Tests whether the given snapshot has no recorded owner, as before bundlegen 0.4, and contains a member list without
# this member. This reads the whole file.
is_unmarked_foreign_snapshot() {
  local file=$1
  if ! is_backup_dir_shareable || [[ -s ${file%/*}/.${file##*/}.owner ]]; then
    return 1
  fi
  ! grep -qF -e "\"peerURLs\":[\"${LOCAL_PEER_URL}\"" -- "${file}" && grep -qF -e '"peerURLs":[' -- "${file}"
}

# Prints the paths of this host's scheduled snapshots, one per line, oldest first.
# A timestamp in the future comes from a wrong clock, so such snapshots are listed as the oldest.
list_scheduled_snapshots() {
  local file now owner_file owner this_owner='' prefix="${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-"
  local -a past=() future=()
  now=$(timestamp)
  for file in "${prefix}"*-scheduled.db; do
    [[ -f ${file} && ! -L ${file} && ${file#"${prefix}"} =~ ^([0-9]{8}T[0-9]{6}Z)-scheduled\.db$ ]] || continue
    owner_file=${file%/*}/.${file##*/}.owner
    if [[ -f ${owner_file} && -s ${owner_file} ]]; then
      this_owner=${this_owner:-$(describe_snapshot_owner)}
      read -r -n 1000 owner 2> /dev/null < "${owner_file}" || continue
      [[ ${owner} == "${this_owner}" ]] || continue
    fi
    if [[ ${BASH_REMATCH[1]} > ${now} ]]; then
      future+=("${file}")
    else
      past+=("${file}")
    fi
  done
  if ((${#past[@]} + ${#future[@]} > 0)); then
    printf '%s\n' "${future[@]}" "${past[@]}"
  fi
}
