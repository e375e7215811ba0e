# shellcheck shell=bash
# The state that a rollback reads from the journals, and the rollback steps that every kind of host shares.
#
# All lists of journal directories are ordered newest first.

ROLLBACK_ERROR_COUNT=0 # How many steps of the current rollback have failed.

# load_rollback_state sets the following variables.
declare -A ORIGINAL_FILES=()     # For each path, its backup from before the oldest journal, or "absent".
UNDO_LINES=()                    # The entries that have yet to be reversed, newest first.
JOURNALED_CHANGES=()             # The name of each journal's change.
DAMAGED_JOURNAL=''               # The path of a damaged journal, if there is one.
KUBELET_STATE_BEFORE='none none' # The enabled and active states of kubelet.service before the oldest journal.
UNITS_TOUCHED=no                 # Whether a journaled step has affected systemd or kubelet.

# Reads and validates the journals in the given directories. For each path, the oldest journal that lists it applies.
# Globals: ORIGINAL_FILES, UNDO_LINES, JOURNALED_CHANGES, DAMAGED_JOURNAL, KUBELET_STATE_BEFORE, UNITS_TOUCHED
load_rollback_state() {
  local dir keyword fields field change
  local -a entries affected_dirs
  ORIGINAL_FILES=()
  UNDO_LINES=()
  JOURNALED_CHANGES=()
  DAMAGED_JOURNAL=''
  KUBELET_STATE_BEFORE='none none'
  UNITS_TOUCHED=no
  for dir in "$@"; do
    [[ -f ${dir}/journal ]] || continue
    entries=() affected_dirs=()
    while read -r keyword fields; do
      if [[ -z ${keyword} || -z ${JOURNAL_PATTERNS[${keyword}]+x} ]] \
        || [[ ! ${fields} =~ ^${JOURNAL_PATTERNS[${keyword}]}$ ]]; then
        DAMAGED_JOURNAL=${dir}/journal
        continue
      fi
      case ${keyword} in
        begin)
          change=${BASH_REMATCH[1]# }
          JOURNALED_CHANGES+=("${change:-create}")
          ;;
        absent) ORIGINAL_FILES[${fields}]=absent ;;
        file) ORIGINAL_FILES[${fields##* }]=${dir}/kept/${fields%% *} ;;
        units) UNITS_TOUCHED=yes ;;
        kubelet) KUBELET_STATE_BEFORE=${fields} ;;
        emptydata | member) affected_dirs+=("${fields}") ;;
        *) ;;
      esac
      entries=("${keyword} ${fields}" "${entries[@]}")
      # Only the parent of each path must be inside the --root tree: a symbolic link itself may be moved or deleted.
      for field in ${fields}; do
        if [[ ${field} == /* ]]; then
          affected_dirs+=("${field%/*}")
        fi
      done
    done < "${dir}/journal"
    if ! is_inside_root "${affected_dirs[@]}"; then
      DAMAGED_JOURNAL=${dir}/journal
    fi
    UNDO_LINES+=("${entries[@]}")
  done
}

# Prints and counts an error that occurred during a rollback.
# Arguments: the message; optional hints.
# Globals: ROLLBACK_ERROR_COUNT
# Returns: always 1.
report_rollback_error() {
  local message=$1
  shift
  ROLLBACK_ERROR_COUNT=$((ROLLBACK_ERROR_COUNT + 1))
  log_error "during rollback: ${message}" "$@"
  return 1
}

# Tests whether two files have the same type, mode, owner, modification time and, unless they are links, content.
is_same_file() {
  local first=$1 second=$2 format='%F %a %u %g %Y'
  [[ $(stat -c "${format}" -- "${first}" 2> /dev/null) == "$(stat -c "${format}" -- "${second}" 2> /dev/null)" ]] \
    || return 1
  [[ -L ${first} || $(sha256 "${first}") == "$(sha256 "${second}")" ]]
}

# Rolls back the journals in the given directories, and deletes them if that succeeds.
# Returns: 1 if a step fails.
roll_back_and_discard_journals() {
  local dir fields
  local -a remaining_dirs=()
  for dir in "$@"; do
    remaining_dirs+=("${dir}")
    # An earlier run rolled back all journals up to this one, and was killed while it was deleting them.
    if fields=$(read_journal_entry "${dir}" undone) && [[ -z ${fields} ]]; then
      discard_journals "${remaining_dirs[@]}" || return 1
      remaining_dirs=()
    fi
  done
  ((${#remaining_dirs[@]} > 0)) || return 0
  roll_back_journals "${remaining_dirs[@]}" || return 1
  # Journals are deleted one at a time. Rolling back an older one again without the newer ones could restore the wrong
  # state, so the oldest is marked as done first.
  if ((${#remaining_dirs[@]} > 1)); then
    write_journal "${remaining_dirs[-1]}" undone || return 1
  fi
  discard_journals "${remaining_dirs[@]}"
}
