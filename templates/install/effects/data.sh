# shellcheck shell=bash
# Changes to etcd's data directory. Data is never deleted; it is only moved aside and moved back.
#
# Data is moved or created only while etcd is kept off it (see steps/data.sh).
#
# Path arguments do not include the --root prefix.

MOVED_ASIDE=() # The new paths of the data that this run has moved aside. The receipt lists them.

# Creates the data directory with mode 0700, as kubeadm does (kubelet would use 0755).
# If the directory exists but has no WAL, journals that instead, so that a rollback moves the new data aside.
create_data_dir() {
  require_effect new-data
  local path=${CONF[DATA_DIR]}
  if ! is_allowed_data_path "${path}"; then
    log_refused_effect "use ${path} as the etcd data directory"
    return 1
  fi
  # A rollback must take this manifest away before it moves the new data, and needs a backup to put it back.
  if [[ -e ${ROOT}${POD_MANIFEST} ]] && ! has_wal; then
    back_up_files "${POD_MANIFEST}"
  fi
  if [[ ! -d ${ROOT}${path} ]]; then
    create_directory "${path%/*}"
    if ! is_journaled "${path}"; then
      journal_append data "${path}"
    fi
    # With an existing manifest, kubelet may have created it meanwhile, with another mode.
    mkdir -p -- "${ROOT}${path}"
    chmod 0700 -- "${ROOT}${path}"
    restore_selinux_labels "${path}"
  elif ! is_journaled "${path}" && ! has_wal; then
    if [[ ! -e ${ROOT}${path}/member ]]; then
      journal_append emptydata "${path}"
    fi
    if [[ -n ${CONF[WAL_DIR]} && ${CONF[WAL_DIR]} != "${path}" ]]; then
      journal_append emptylog "${CONF[WAL_DIR]}"
    fi
  fi
}

# Returns 1, after printing an error, if etcd runs on the member's data or kubelet could start it.
confirm_etcd_is_kept_off_data() {
  if ! is_etcd_kept_off_data; then
    log_error "the data in ${CONF[DATA_DIR]} cannot be changed, because etcd is running or ${POD_MANIFEST} exists" \
      "If a timer or configuration management starts etcd or restores that file, stop it. Then run this command again."
    return 1
  fi
}

# Renames a directory that contains etcd data. An existing target is never overwritten.
# Arguments: the source path; the target path.
# Globals: MOVED_ASIDE
# Returns: 1 if a path is not allowed, the target exists, etcd could use the data, or the rename or its flush fails.
move_data() {
  require_effect move-data
  local source=$1 target=$2
  if ! is_allowed_data_path "${source}" || ! is_allowed_data_path "${target}"; then
    log_refused_effect "move etcd data from '${source}' to '${target}'"
    return 1
  fi
  if [[ -e ${ROOT}${target} || -L ${ROOT}${target} ]]; then
    return 1
  fi
  confirm_etcd_is_kept_off_data || return 1
  mv -T -- "${ROOT}${source}" "${ROOT}${target}" || return 1
  flush_paths "${ROOT}${source%/*}/" "${ROOT}${target%/*}/" || return 1
  if [[ ${target} == *.bundlegen-[0-9]* ]]; then
    MOVED_ASIDE+=("${target}")
    log_effect "moved the etcd data to ${ROOT}${target}; delete it when you no longer need it"
  fi
}

# Renames a data directory to PATH.bundlegen-TIMESTAMP, if it exists.
# Arguments: the path; optionally any non-empty word, to journal the move so that a rollback reverses it.
move_directory_aside() {
  require_effect move-data
  local path=$1 journaled=${2-} target
  [[ -d ${ROOT}${path} ]] || return 0
  target=${path}.bundlegen-$(timestamp)
  while [[ -e ${ROOT}${target} ]]; do
    target+=.1
  done
  if [[ -n ${journaled} ]]; then
    journal_append aside "${path}" "${target}"
  fi
  move_data "${path}" "${target}"
}

# Deletes the record of the member that ran here, so that a new member may start after the old data was moved aside.
# An unfinished rejoin of that member ends with it.
remove_member_record() {
  require_effect move-data
  rm -f -- "${HOST_STATE_DIR}/member" "${HOST_STATE_DIR}"/.member.* "${HOST_STATE_DIR}/${REJOIN_FILE}" \
    "${ROOT}$(print_withheld_manifest_path)"
}

# Gives a newly created member directory to the owner of the data directory, and flushes it to disk.
# In its Pod, etcd may run as a different user than in the helper container that created the WAL.
chown_initial_wal() {
  require_effect new-data
  chown -R --reference="${CONF[DATA_DIR]}" -- "${CONF[DATA_DIR]}/member"
  sync -f -- "${CONF[DATA_DIR]}" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}
}

# Writes the given text to the origin marker, a file in the member's data that names the change that created the data.
write_origin_marker() {
  require_effect new-data
  local origin=$1 file=${ROOT}${CONF[DATA_DIR]}/member/${ORIGIN_MARKER}
  printf '%s\n' "${origin}" > "${file}" && flush_paths "${file}" "${file%/*}"
}

# Deletes the origin marker from the member's data.
remove_origin_marker() {
  require_effect new-data
  rm -f -- "${ROOT}${CONF[DATA_DIR]}/member/${ORIGIN_MARKER}"
}

# Marks the member's data as different from that of other members, so that neither the guard nor a bundle starts it.
write_divergence_marker() {
  require_effect new-data
  local file=${ROOT}${CONF[DATA_DIR]}/member/${DIVERGENCE_MARKER}
  : > "${file}"
  flush_paths "${file}" "${file%/*}"
}

# Records that the member of the restored data in place may serve from now on. No rollback or uninstall undoes that.
write_start_record() {
  require_effect new-data
  if ! read_local_wal_identity || ! write_state_file "$(print_start_record_path "${WAL_MEMBER_ID}")" ''; then
    fail "cannot record the start of the restored member in ${HOST_STATE_DIR}" \
      "Free up disk space, then run this bundle again."
  fi
}

# Deletes the start record of the stopped local member if its data shows that it has never served.
remove_unused_start_record() {
  require_effect new-data
  local record
  read_local_wal_identity || return 0
  record=$(print_start_record_path "${WAL_MEMBER_ID}")
  if [[ -e ${record} ]] && ! may_have_served "${ROOT}${CONF[DATA_DIR]}/member" "${ROOT}${LOCAL_WAL_DIR}"; then
    rm -f -- "${record}"
  fi
}
