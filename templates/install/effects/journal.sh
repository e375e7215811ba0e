# shellcheck shell=bash
# Before a step is done, what undoes it is on the disk: transaction/journal.sh has the words.

write_journal() {
  [[ $1 == "${HOST_STATE_DIR}"/@(transaction|generations/+([0-9])) ]] || refuse_effect "a journal in $1" || return 1
  { printf '%s\n' "${@:2}" >> "$1/journal" && sync -- "$1/journal"; } && return 0
  log_error "cannot write to $1/journal" "Make room or make it writable."
  # on a full disk half a line may stay
  truncate_torn_journal_line "$1"
  return 1
}

journal_append() {
  write_journal "${JOURNAL_DIR}" "$*" || return 1
  [[ -z ${2-} ]] || JOURNALED_ITEMS[$2]=$1
}

# FOLDER: drops a torn last line.
truncate_torn_journal_line() {
  local text=''
  read_text "$1/journal" text
  text=${text%"${text##*$'\n'}"}
  truncate --size="${#text}" -- "$1/journal" && sync -- "$1/journal"
}

create_journal() {
  # umask 077: these folders are private
  mkdir -p -- "${JOURNAL_DIR}/kept"
  rm -f -- "${JOURNAL_DIR}/journal"
  write_journal "${JOURNAL_DIR}" "$1"
  sync -- "${JOURNAL_DIR}" "${HOST_STATE_DIR}" "${HOST_STATE_DIR%/*}"
}

back_up_files() {
  local path place number=0 mode sum
  local -a lines=() copies=()
  cache_file_attributes "${@/#/"${ROOT}"}"
  for path in "$@"; do
    ! is_journaled "${path}" || continue
    place=${ROOT}${path}
    if [[ ! -e ${place} && ! -L ${place} ]]; then
      lines+=("absent ${path}")
      JOURNALED_ITEMS[${path}]=absent CHECKSUM_BEFORE[${path}]=''
      continue
    fi
    [[ ! -d ${place} || -L ${place} ]] \
      || fail "${path} is a folder on this host, and a file is to go there" "Move it away."
    # no number is used twice, whichever run goes on with this journal
    while [[ -e ${JOURNAL_DIR}/kept/${number} || -L ${JOURNAL_DIR}/kept/${number} ]]; do number=$((number + 1)); done
    get_file_attribute "${place}" mode mode
    get_file_attribute "${place}" sha256 sum
    JOURNALED_ITEMS[${path}]=${JOURNAL_DIR}/kept/${number} CHECKSUM_BEFORE[${path}]=${sum:-link}
    # --archive keeps mode, owner, times and the SELinux label
    cp --archive --no-target-directory -- "${place}" "${JOURNALED_ITEMS[${path}]}"
    [[ -L ${place} ]] || copies+=("${JOURNALED_ITEMS[${path}]}")
    lines+=("file ${number} ${mode:-0777} ${sum:-link} ${path}")
  done
  ((${#copies[@]} == 0)) || sync -- "${copies[@]}" "${JOURNAL_DIR}/kept"
  ((${#lines[@]} == 0)) || write_journal "${JOURNAL_DIR}" "${lines[@]}"
}

archive_journal() {
  mkdir -p -- "${HOST_STATE_DIR}/generations" && mv -T -- "${HOST_STATE_DIR}/transaction" "$1" && sync -- "${HOST_STATE_DIR}" "${HOST_STATE_DIR}/generations"
}

discard_journals() {
  local folder
  # what was undone there may be on other disks
  sync -f -- "${ROOT}"{/etc,/usr,/var/lib,"${CONF[DATA_DIR]}","${CONF[DATA_DIR]%/*}/","${LOCAL_WAL_DIR%/*}/"} 2> /dev/null || true
  for folder in "$@"; do
    { mv -T -- "${folder}" "${HOST_STATE_DIR}/undone" && sync -- "${HOST_STATE_DIR}" && remove_state_leftovers; } || report_rollback_error "cannot remove ${folder}" || return 1
  done
}

remove_state_leftovers() {
  rm -rf -- "${HOST_STATE_DIR}"/{undone,archive}
}

remove_empty_state() {
  rm -f -- "${HOST_STATE_DIR}"/.bundlegen-note.*
  rmdir -- "${HOST_STATE_DIR}"/{transaction/kept,transaction,generations,bundle} "${HOST_STATE_DIR}" "${HOST_STATE_DIR%/*}" 2> /dev/null || true
}
