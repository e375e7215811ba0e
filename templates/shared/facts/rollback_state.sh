# shellcheck shell=bash
# The state that a rollback reads from the journals.
#
# All lists of journal directories are ordered newest first.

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

# Tests whether the loaded journals installed containerd, so that their rollback leaves the host without a runtime.
# A later run that only put back a deleted unit file does not count.
is_runtime_removed_by_rollback() {
  is_live_system && [[ ${ORIGINAL_FILES[${CONTAINERD_UNIT}]-} == absent ]] \
    && [[ ${ORIGINAL_FILES["${CONF[STATE_DIR]}/bundle/MANIFEST"]-} == absent ]]
}

# Prints the command that rolls back the newest change, after a warning if that change has installed the member.
# Arguments: the words that precede the command.
print_rollback_hint() {
  local introduction=$1 dir
  capture_first_line dir list_generations
  if grep -q -s -x -F "absent ${POD_MANIFEST}" -- "${dir}/journal"; then
    printf 'A rollback removes this member and moves its data aside, so without a terminal it needs --yes. '
  fi
  printf '%s: %s rollback' "${introduction}" "${INSTALLED_COMMAND}"
}
