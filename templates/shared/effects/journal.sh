# shellcheck shell=bash
# Writing, archiving and discarding journals.
#
# Everything needed to reverse a step is flushed to disk before the step is made. facts/journal.sh describes the format.

# Appends entries to a journal and flushes it to disk.
# Arguments: the journal's directory; one argument per entry.
# Returns: 1, after printing an error, if the directory is not a journal directory or the write fails.
write_journal() {
  require_effect journal
  local dir=$1
  shift
  if [[ ${dir} != "${HOST_STATE_DIR}"/@(transaction|generations/+([0-9])) ]]; then
    log_refused_effect "write a journal in ${dir}"
    return 1
  fi
  if printf '%s\n' "$@" >> "${dir}/journal" && flush_paths "${dir}/journal"; then
    return 0
  fi
  log_error "cannot write to ${dir}/journal" "Free up disk space, or make the file system writable."
  # A full disk can leave a partial line behind.
  truncate_torn_journal_line "${dir}"
  return 1
}

# Appends one entry to the open journal.
# Arguments: the entry's keyword; its fields, of which the first is the path or image that the entry is about.
# Globals: JOURNALED_ITEMS
journal_append() {
  require_effect journal
  local keyword=$1 item=${2-}
  write_journal "${JOURNAL_DIR}" "$*" || return 1
  if [[ -n ${item} ]]; then
    JOURNALED_ITEMS[${item}]=${keyword}
  fi
}

# Removes an incomplete last line from the journal in the given directory.
truncate_torn_journal_line() {
  require_effect journal
  local journal=$1/journal text='' torn_line
  read_text "${journal}" text
  torn_line=${text##*$'\n'}
  truncate --size="$((${#text} - ${#torn_line}))" -- "${journal}" && flush_paths "${journal}"
}

# Starts a new journal in JOURNAL_DIR with the given "begin" entry.
create_journal() {
  require_effect journal
  local first_entry=$1
  # The umask is 077, so only root can access these directories.
  mkdir -p -- "${JOURNAL_DIR}/kept"
  rm -f -- "${JOURNAL_DIR}/journal" "${JOURNAL_DIR}/bundle-path"
  # Hints name this bundle if the run does not finish. The copy that a first boot runs does not last.
  if is_live_system && [[ -n ${BUNDLE_FILE} && ${BUNDLE_FILE} != /run/bundlegen-firstboot.* ]]; then
    printf '%s %s\n' "${CONF[CHANGE]}" "${BUNDLE_FILE}" 2> /dev/null > "${JOURNAL_DIR}/bundle-path" || true
  fi
  write_journal "${JOURNAL_DIR}" "${first_entry}"
  flush_paths "${JOURNAL_DIR}" "${HOST_STATE_DIR}" "${HOST_STATE_DIR%/*}"
}

# Saves the current state of the given paths in the open journal: a copy of each file, or the fact that it is absent.
# Paths that are already journaled are skipped. Exits if a path is a directory.
# Globals: JOURNALED_ITEMS, CHECKSUM_BEFORE
back_up_files() {
  require_effect journal
  local path file backup number=0 mode checksum
  local -a entries=() backups=()
  cache_file_attributes "${@/#/"${ROOT}"}"
  for path in "$@"; do
    if is_journaled "${path}"; then
      continue
    fi
    file=${ROOT}${path}
    if [[ ! -e ${file} && ! -L ${file} ]]; then
      entries+=("absent ${path}")
      JOURNALED_ITEMS[${path}]=absent
      CHECKSUM_BEFORE[${path}]=''
      continue
    fi
    if [[ -d ${file} && ! -L ${file} ]]; then
      fail "cannot write the file ${path}: a directory with that name already exists" "Move the directory elsewhere."
    fi
    # An interrupted run may have used some of the numbers already.
    while [[ -e ${JOURNAL_DIR}/kept/${number} || -L ${JOURNAL_DIR}/kept/${number} ]]; do
      number=$((number + 1))
    done
    backup=${JOURNAL_DIR}/kept/${number}
    get_file_attribute "${file}" mode mode
    get_file_attribute "${file}" sha256 checksum
    JOURNALED_ITEMS[${path}]=${backup}
    CHECKSUM_BEFORE[${path}]=${checksum:-link}
    # --archive preserves the mode, owner, timestamps and SELinux label.
    cp --archive --no-target-directory -- "${file}" "${backup}"
    if [[ ! -L ${file} ]]; then
      backups+=("${backup}")
    fi
    entries+=("file ${number} ${mode:-0777} ${checksum:-link} ${path}")
  done
  if ((${#backups[@]} > 0)); then
    flush_paths "${backups[@]}" "${JOURNAL_DIR}/kept"
  fi
  if ((${#entries[@]} > 0)); then
    write_journal "${JOURNAL_DIR}" "${entries[@]}"
  fi
}

# Renames the open journal's directory to the given directory under generations/.
archive_journal() {
  require_effect journal
  local generation_dir=$1
  mkdir -p -- "${HOST_STATE_DIR}/generations" || return 1
  mv -T -- "${HOST_STATE_DIR}/transaction" "${generation_dir}" || return 1
  flush_paths "${HOST_STATE_DIR}" "${HOST_STATE_DIR}/generations"
}

# Deletes the given journal directories after they have been rolled back.
# Returns: 1, after printing an error, if a directory cannot be deleted.
discard_journals() {
  require_effect journal
  # A control plane has no data directory.
  local dir data_dir=${CONF[DATA_DIR]-}
  local -a existing_dirs=() runtime_dirs=()
  if has_managed_binaries; then
    runtime_dirs=("${ROOT}/opt" "${ROOT}${BINARY_DIR}")
  fi
  # The restored files may be on other file systems, and must reach the disk before their journal is gone.
  # The sync of uutils coreutils flushes nothing if one of its operands is missing.
  for dir in "${ROOT}"{/etc,/usr,/var/lib,"${data_dir}","${data_dir%/*}/","${LOCAL_WAL_DIR%/*}/"} \
    "${runtime_dirs[@]}"; do
    if [[ -d ${dir} ]]; then
      existing_dirs+=("${dir}")
    fi
  done
  sync -f -- "${existing_dirs[@]}" 2> /dev/null || true
  for dir in "$@"; do
    # The rename is atomic, so an interruption cannot leave a partly deleted journal.
    if mv -T -- "${dir}" "${HOST_STATE_DIR}/undone" && flush_paths "${HOST_STATE_DIR}" && remove_state_leftovers; then
      continue
    fi
    report_rollback_error "cannot remove ${dir}"
    return 1
  done
}

# Deletes a discarded journal and the temporary copy of an image archive from the state directory, and ends a switch
# of key pairs that was interrupted.
remove_state_leftovers() {
  require_effect leftovers
  rm -rf -- "${HOST_STATE_DIR}"/{undone,archive}
  finish_pair_switches || true
}

# Deletes temporary state files, then removes the state directory and its subdirectories if they are empty. A host
# without any journal has nothing installed, so it also forgets its unlock codes.
remove_empty_state() {
  require_effect journal
  if [[ -z $(list_undoable_journals) ]]; then
    rm -f -- "${HOST_STATE_DIR}/${REMEMBERED_CODES_FILE}"
  fi
  rm -f -- "${HOST_STATE_DIR}"/.bundlegen-note.*
  rmdir -- "${HOST_STATE_DIR}"/{transaction/kept,transaction,generations,bundle} "${HOST_STATE_DIR}" \
    "${HOST_STATE_DIR%/*}" 2> /dev/null || true
}
