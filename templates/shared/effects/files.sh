# shellcheck shell=bash
# Changes to files and directories on the host.
#
# Unless a function states otherwise, path arguments do not include the --root prefix.

FILE_MTIME='' # The modification time for written files, in seconds since 1970. Empty means the current time.

# Creates the given directory and any missing parents, and journals each one. Exits if a file is in the way.
create_directory() {
  require_effect files
  local path=$1 mode=0755
  if [[ -z ${path} || -d ${ROOT}${path} ]]; then
    return 0
  fi
  create_directory "${path%/*}"
  if [[ -e ${ROOT}${path} || -L ${ROOT}${path} ]]; then
    fail "cannot create the directory ${path}: it already exists as a file or a broken symbolic link" \
      "Move it elsewhere."
  fi
  # The modes match those that kubeadm and the distribution packages use.
  if [[ ${path} == @("${POD_MANIFEST%/*}"|"${CONF[DATA_DIR]-}"|"${CONF[STATE_DIR]}"*) ]]; then
    mode=0700
  fi
  journal_append folder "${path}"
  mkdir -m "${mode}" -- "${ROOT}${path}"
  restore_selinux_labels "${path}"
}

# Exits if the file at the given path is a binary or needs a restart, and the current task may not change such files.
# They include the Pod manifest, whose replacement or removal stops etcd.
require_effect_of_file() {
  local path=$1
  if is_binary_path "${path}" || ! has_restart_effect none "${path}"; then
    require_effect configuration
  fi
}

# Installs files, after backing up their previous versions in the open journal.
# All files are staged and flushed to disk first; then each one is renamed into place atomically.
# Arguments: four per file: the destination path; the mode; the owner as USER:GROUP; the source file.
# Returns: 1, after printing an error, if a destination is not allowed or the CA would change.
write_files() {
  require_effect files
  local index path mode owner source staged_file
  local -a paths=() staged_files=()
  for ((index = 1; index <= $#; index += 4)); do
    path=${!index}
    if ! is_allowed_destination "${path}"; then
      log_refused_effect "write '${path}', which is not an allowed destination"
      return 1
    fi
    require_effect_of_file "${path}"
    paths+=("${path}")
    create_directory "${path%/*}"
    # Staged files are hidden, because kubelet ignores hidden files in its manifest directory.
    staged_files+=("${ROOT}${path%/*}/.${path##*/}.bundlegen")
  done
  back_up_files "${paths[@]}"
  rm -f -- "${staged_files[@]}"
  for staged_file in "${staged_files[@]}"; do
    path=$1 mode=$2 owner=$3 source=$4
    shift 4
    if [[ ${path} == "${CA_FILE}" ]]; then
      require_unchanged_ca "${source}" || return 1
    fi
    # The umask is 077, so only root can read the file until it gets its final owner and mode.
    if is_binary_path "${path}" && [[ ${source} == "${UNPACKED_BINARIES_DIR}/${path##*/}" ]]; then
      mv -fT -- "${source}" "${staged_file}"
    else
      cat -- "${source}" > "${staged_file}"
    fi
    chown -- "${owner}" "${staged_file}"
    # A default ACL on the directory overrides the umask, so 0600 is set explicitly too.
    chmod -- "${mode}" "${staged_file}"
  done

  if [[ -n ${FILE_MTIME} ]]; then
    touch --date="@${FILE_MTIME}" -- "${staged_files[@]}"
  fi
  flush_paths "${staged_files[@]}"
  place_staged_files "${paths[@]}" || fail "cannot put the new files in place" "See the messages above."
  for path in "${paths[@]}"; do
    if [[ ${path} != "${CONF[STATE_DIR]}"/* ]]; then
      log_routine_effect "placed ${path}"
    fi
  done
  flush_paths "${staged_files[@]%/*}"
  restore_selinux_labels "${paths[@]/#/"${ROOT}"}"
}

# Deletes the given files, after disabling any timers among them and backing them up in the open journal.
# Returns: 1, after printing an error and deleting nothing, if a path is not allowed.
remove_files() {
  require_effect files
  local path
  local -a parent_dirs=("${@%/*}")
  for path in "$@"; do
    if ! is_allowed_destination "${path}"; then
      log_refused_effect "remove '${path}', which is not an allowed destination"
      return 1
    fi
    require_effect_of_file "${path}"
  done
  disable_units "$@"
  back_up_files "$@"
  rm -f -- "${@/#/"${ROOT}"}"
  flush_paths "${parent_dirs[@]/#/"${ROOT}"}"
  log_effect "removed $*; backups for a rollback are in ${HOST_STATE_DIR}"
}

# Returns a path to the state recorded in ORIGINAL_FILES: restores the backup, or deletes a file that did not exist.
# Returns: 1, after printing an error, on failure.
restore_original_file() {
  require_effect files
  local path=$1 cause
  local -a paths=("${path}")
  local file=${ROOT}${path} backup=${ORIGINAL_FILES[${path}]-} staged_file=${ROOT}${path%/*}/.${path##*/}.bundlegen
  if [[ -z ${backup} || ! ${path} =~ ^${PATH_SHAPE}$ ]]; then
    report_rollback_error "no journal records the previous state of '${path}'"
    return 1
  elif ! is_allowed_rollback_path "${path}"; then
    report_rollback_error "refusing to restore '${path}', which is not an allowed destination"
    return 1
  fi
  # The links of an interrupted switch lead to the staged files, so those must stay until the links are gone.
  if ! finish_pair_switches; then
    report_rollback_error "cannot replace the links in ${CONF[PKI_DIR]} with files"
    return 1
  fi
  rm -rf -- "${staged_file}"
  if [[ ${backup} == absent ]]; then
    disable_units "${path}"
    rm -f -- "${file}" || report_rollback_error "cannot remove ${path}"
  elif ! is_same_file "${file}" "${backup}"; then
    if [[ ${path} != */ca.* && -f ${ORIGINAL_FILES[${path%.*}.crt]-} && -f ${ORIGINAL_FILES[${path%.*}.key]-} ]] \
      && is_allowed_destination "${path%.*}.crt" && is_allowed_destination "${path%.*}.key"; then
      paths=("${path%.*}".{crt,key})
    fi
    if cause=$(restore_backups "${paths[@]}" 2>&1); then
      return 0
    fi
    finish_pair_switches && rm -rf -- "${staged_file}"
    report_rollback_error "cannot restore ${path}: ${cause##*: }" \
      "Its backup is ${backup}. Correct that, then run: $(print_bundle_command rollback)"
  fi
}

# Stages the backups of some paths, and renames them into place.
# Returns: 1 on failure.
restore_backups() {
  require_effect files
  local path staged_file
  for path in "$@"; do
    staged_file=${ROOT}${path%/*}/.${path##*/}.bundlegen
    cp --archive --remove-destination --no-target-directory -- "${ORIGINAL_FILES[${path}]}" "${staged_file}" \
      && flush_paths "${staged_file}" || return 1
  done
  place_staged_files "$@"
}

# Flushes the directories in which a rollback has restored files.
# Returns: 1, after printing an error, on failure.
flush_restored_files() {
  require_effect files
  local path
  local -A restored_dirs=()
  for path in "${!ORIGINAL_FILES[@]}"; do
    if [[ ${path} != "${CONF[STATE_DIR]}"/* && -d ${ROOT}${path%/*} ]]; then
      restored_dirs[${ROOT}${path%/*}]=yes
    fi
  done
  if ((${#restored_dirs[@]} > 0)) && ! flush_paths "${!restored_dirs[@]}"; then
    report_rollback_error "cannot flush the restored files to disk" "Check the kernel log: ${SUDO}journalctl -k -n 50"
  fi
}

# Removes the given directory if it exists and is empty.
remove_empty_dir() {
  require_effect files
  local path=$1
  if [[ -n ${path} && -d ${ROOT}${path} ]]; then
    rmdir -- "${ROOT}${path}" 2> /dev/null || true
  fi
}

# Saves a copy of a file that bundlegen did not write under STATE_DIR/edited, before it is replaced or deleted.
# Arguments: the file to copy, including any --root prefix; its path on the host.
# Returns: 1, after printing an error, on failure.
save_edited_copy() {
  require_effect journal
  local file=$1 path=$2 copy
  printf -v copy '%s/edited/%(%Y%m%dT%H%M%SZ)T%s' "${HOST_STATE_DIR}" "${RUN_STARTED_AT}" "${path}"
  while [[ -e ${copy} ]]; do
    copy+=+
  done
  if mkdir -p -- "${copy%/*}" && cp --archive -- "${file}" "${copy}" && flush_paths "${copy}"; then
    log_effect "saved a copy of ${path}, which was written or edited outside bundlegen, as ${copy}"
  else
    log_error "cannot save a copy of ${path}" "Free up disk space in ${HOST_STATE_DIR}."
    return 1
  fi
}

# Atomically writes a file in the state directory, or a .prom metrics file. The write is not journaled.
# Arguments: the file, including any --root prefix; its content.
# Returns: 1 if the path is not allowed or the write fails.
write_state_file() {
  require_effect records
  local file=$1 content=$2 dir=${1%/*} leftover
  local staged_file=${dir}/.bundlegen-note.$$
  if [[ (${file} != "${HOST_STATE_DIR}"/?* || ${file#"${HOST_STATE_DIR}"} == */../*) && ${file} != /?*.prom ]]; then
    log_refused_effect "write ${file}, which is neither a state file nor a metrics file"
    return 1
  fi
  if [[ ! -d ${dir} && ${dir} == "${HOST_STATE_DIR}"* ]]; then
    mkdir -p -- "${dir}"
  fi
  # Runs that were killed may have left their staged files behind.
  for leftover in "${dir}"/.bundlegen-note.*; do
    if [[ -f ${leftover} && ! -d /proc/${leftover##*.} ]]; then
      rm -f -- "${leftover}"
    fi
  done
  if ! (
    # Another user who can write to the directory could plant a symbolic link. noclobber does not write through one,
    # and the mode is set with the umask because chmod would follow it.
    set -o noclobber
    if [[ ${file} == *.prom ]]; then
      umask 022
    fi
    printf '%s' "${content}" > "${staged_file}" \
      && flush_paths "${staged_file}" \
      && mv -fT -- "${staged_file}" "${file}" \
      && flush_paths "${dir}/"
  ) 2> /dev/null; then
    rm -f -- "${staged_file}"
    return 1
  fi
}

# Resets the SELinux labels of the given files with restorecon, if they are on a running system that uses SELinux.
restore_selinux_labels() {
  if [[ (-z ${ROOT} || ${ROOT} == /.) && -e /sys/fs/selinux/enforce ]] && has_command restorecon; then
    # Close the lock file, because SELinux logs a denial if restorecon inherits it.
    restorecon -- "$@" 9>&- || warn "could not set the SELinux label of $*"
  fi
}
