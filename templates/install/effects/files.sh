# shellcheck shell=bash
# Changes to files and directories on the host.
#
# Unless a function states otherwise, path arguments do not include the --root prefix.

FILE_MTIME='' # The modification time for written files, in seconds since 1970. Empty means the current time.

# Creates the given directory and any missing parents, and journals each one. Exits if a file is in the way.
create_directory() {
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

# Installs files, after backing up their previous versions in the open journal.
# All files are staged and flushed to disk first; then each one is renamed into place atomically.
# Arguments: four per file: the destination path; the mode; the owner as USER:GROUP; the source file.
# Returns: 1, after printing an error, if a destination is not allowed or the CA would change.
write_files() {
  local index path mode owner source staged_file
  local -a paths=() staged_files=() modes=()
  for ((index = 1; index <= $#; index += 4)); do
    path=${!index}
    if ! is_allowed_destination "${path}"; then
      log_refused_effect "write '${path}', which is not an allowed destination"
      return 1
    fi
    paths+=("${path}")
    create_directory "${path%/*}"
    # Staged files are hidden, because kubelet ignores hidden files in its manifest directory.
    staged_files+=("${ROOT}${path%/*}/.${path##*/}.bundlegen")
  done
  back_up_files "${paths[@]}"
  remove_if_present -f "${staged_files[@]}"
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
      copy_file_content "${source}" "${staged_file}"
    fi
    # A new file is normally root:root already, but a setgid directory gives it another group.
    if [[ ${owner} != root:root || ! -G ${staged_file} || ${GROUPS[0]} != 0 ]]; then
      chown -- "${owner}" "${staged_file}"
    fi
    modes+=("${mode}")
  done
  # A default ACL on the directory overrides the umask, so 0600 is set explicitly too.
  set_file_modes "${modes[*]}" "${staged_files[@]}"
  if [[ -n ${FILE_MTIME} ]]; then
    touch --date="@${FILE_MTIME}" -- "${staged_files[@]}"
  fi
  flush_paths "${staged_files[@]}"
  for index in "${!paths[@]}"; do
    mv -fT -- "${staged_files[index]}" "${ROOT}${paths[index]}"
    if [[ ${paths[index]} != "${CONF[STATE_DIR]}"/* ]]; then
      log_effect "placed ${paths[index]}"
    fi
  done
  flush_paths "${staged_files[@]%/*}"
  restore_selinux_labels "${paths[@]/#/"${ROOT}"}"
}

readonly MAX_BUILTIN_COPY_BYTES=16384

# Copies the content of a file or a pipe. A small text file is copied without starting a process, which would be most of
# the cost. Private keys always go through cat, so that they never enter this shell's memory or its output buffer.
# Arguments: the source; the destination, including any --root prefix.
# Returns: nonzero if reading or writing fails.
copy_file_content() {
  local source=$1 destination=$2 content=''
  # `read` succeeds if it stops early, at a NUL or at the limit. After a read error, it leaves the variable empty.
  if [[ -f ${source} && ${source} != *.key ]] \
    && ! IFS= read -r -d '' -n "${MAX_BUILTIN_COPY_BYTES}" content < "${source}" \
    && [[ -n ${content} && ${content} != *[![:print:][:space:]]* ]]; then
    printf '%s' "${content}" > "${destination}"
  else
    cat -- "${source}" > "${destination}"
  fi
}

# Sets the modes of many files, with one run of chmod for each distinct mode.
# Arguments: the modes, separated by spaces; the files, in the same order.
set_file_modes() {
  local mode index
  local -a modes files=("${@:2}") selected_files
  local -A distinct_modes=()
  read -r -a modes <<< "$1"
  for mode in "${modes[@]}"; do
    distinct_modes[${mode}]=yes
  done
  for mode in "${!distinct_modes[@]}"; do
    selected_files=()
    for index in "${!files[@]}"; do
      if [[ ${modes[index]} == "${mode}" ]]; then
        selected_files+=("${files[index]}")
      fi
    done
    chmod -- "${mode}" "${selected_files[@]}"
  done
}

# Deletes the given files, after disabling any timers among them and backing them up in the open journal.
# Returns: 1, after printing an error and deleting nothing, if a path is not allowed.
remove_files() {
  local path
  local -a parent_dirs=("${@%/*}")
  for path in "$@"; do
    if ! is_allowed_destination "${path}"; then
      log_refused_effect "remove '${path}', which is not an allowed destination"
      return 1
    fi
  done
  disable_timers "$@"
  back_up_files "$@"
  rm -f -- "${@/#/"${ROOT}"}"
  flush_paths "${parent_dirs[@]/#/"${ROOT}"}"
  log_effect "removed $*; backups for a rollback are in ${HOST_STATE_DIR}"
}

# Returns a path to the state recorded in ORIGINAL_FILES: restores the backup, or deletes a file that did not exist.
# The allowed destinations are not checked, because older bundles may have installed files elsewhere.
# Returns: 1, after printing an error, on failure.
restore_original_file() {
  local path=$1
  local file=${ROOT}${path} backup=${ORIGINAL_FILES[${path}]-} staged_file=${ROOT}${path%/*}/.${path##*/}.bundlegen
  if [[ -z ${backup} || ! ${path} =~ ^${PATH_SHAPE}$ ]]; then
    report_rollback_error "no journal records the previous state of '${path}'"
    return 1
  fi
  rm -rf -- "${staged_file}"
  if [[ ${backup} == absent ]]; then
    disable_timers "${path}"
    rm -f -- "${file}" || report_rollback_error "cannot remove ${path}"
  elif ! is_same_file "${file}" "${backup}"; then
    if cp --archive --no-target-directory -- "${backup}" "${staged_file}" \
      && flush_paths "${staged_file}" \
      && mv -fT -- "${staged_file}" "${file}"; then
      return 0
    fi
    rm -f -- "${staged_file}"
    report_rollback_error "cannot restore ${path}" \
      "Its backup is ${backup}. Free up disk space, then run: ${RUN} ${CONF[HOST]}.run -- rollback"
  fi
}

# Runs rm only if one of the paths exists, which often saves a process.
# Arguments: the options for rm, as one word; the paths, including any --root prefix.
remove_if_present() {
  local rm_options=$1 path
  shift
  for path in "$@"; do
    if [[ -e ${path} || -L ${path} ]]; then
      rm "${rm_options}" -- "$@" || return 1
      return 0
    fi
  done
}

# Removes the given directory if it exists and is empty.
remove_empty_dir() {
  local path=$1
  if [[ -n ${path} && -d ${ROOT}${path} ]]; then
    rmdir -- "${ROOT}${path}" 2> /dev/null || true
  fi
}

# Saves a copy of a file that bundlegen did not write under STATE_DIR/edited, before it is replaced or deleted.
# Arguments: the file to copy, including any --root prefix; its path on the host.
# Returns: 1, after printing an error, on failure.
save_edited_copy() {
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
  local file=$1 content=$2 dir=${1%/*} leftover
  local staged_file=${dir}/.bundlegen-note.$$
  if [[ ${file} != "${HOST_STATE_DIR}"/?* && ${file} != /?*.prom ]]; then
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
    restorecon -- "$@" || warn "could not set the SELinux label of $*"
  fi
}
