# shellcheck shell=bash
# What journals say is read, and undone.

ROLLBACK_ERROR_COUNT=0       # how often undoing failed
declare -A ORIGINAL_FILES=() # path: the kept file that was there before the oldest journal, or `absent`
UNDO_LINES=()                # what is still to be undone, the newest first
JOURNALED_CHANGES=()         # those of the journals
DAMAGED_JOURNAL=''           # a damaged journal
KUBELET_BEFORE='none none'   # ENABLED ACTIVE
UNITS_TOUCHED=no

# FOLDER...: reads journals, the newest first. The oldest that knows a path decides what was there.
load_rollback_state() {
  local folder word rest path change
  local -a lines places
  ORIGINAL_FILES=() UNDO_LINES=() JOURNALED_CHANGES=() DAMAGED_JOURNAL='' KUBELET_BEFORE='none none' UNITS_TOUCHED=no
  for folder in "$@"; do
    [[ -f ${folder}/journal ]] || continue
    lines=() places=()
    while read -r word rest; do
      if [[ -z ${word} || -z ${JOURNAL_PATTERNS[${word}]+x} || ! ${rest} =~ ^${JOURNAL_PATTERNS[${word}]}$ ]]; then
        DAMAGED_JOURNAL=${folder}/journal
        continue
      fi
      case ${word} in
        begin) change=${BASH_REMATCH[1]:- create} && JOURNALED_CHANGES+=("${change# }") ;;
        absent) ORIGINAL_FILES[${rest}]=absent ;;
        file) ORIGINAL_FILES[${rest##* }]=${folder}/kept/${rest%% *} ;;
        units) UNITS_TOUCHED=yes ;;
        kubelet) KUBELET_BEFORE=${rest} ;;
        *) ;;
      esac
      lines=("${word} ${rest}" "${lines[@]}")
      for path in ${rest}; do
        # a link itself may be taken away or moved, but nothing beyond it
        [[ ${path} != /* ]] || places+=("${path%/*}")
      done
      [[ ${word} != @(emptydata|member) ]] || places+=("${rest}")
    done < "${folder}/journal"
    is_inside_root "${places[@]}" || DAMAGED_JOURNAL=${folder}/journal
    UNDO_LINES+=("${lines[@]}")
  done
}

# MESSAGE [WHAT TO DO]: always fails.
report_rollback_error() {
  ROLLBACK_ERROR_COUNT=$((ROLLBACK_ERROR_COUNT + 1))
  log_error "while undoing: $1" "${@:2}"
  return 1
}

is_same_file() {
  local facts='%F %a %u %g %Y'
  [[ $(stat -c "${facts}" -- "$1" 2> /dev/null) == "$(stat -c "${facts}" -- "$2" 2> /dev/null)" ]] || return 1
  [[ -L $1 || $(sha256 "$1") == "$(sha256 "$2")" ]]
}

# FOLDER...: journals, newest first. When all are undone, they are discarded.
roll_back_and_discard_journals() {
  local folder
  local -a undoing=()
  for folder in "$@"; do
    undoing+=("${folder}")
    # a run was killed while it discarded all up to this one
    [[ $(read_journal_entry "${folder}" undone || printf no) == '' ]] || continue
    discard_journals "${undoing[@]}" || return 1
    undoing=()
  done
  ((${#undoing[@]} > 0)) || return 0
  roll_back_journals "${undoing[@]}" || return 1
  # without the newer ones, an older journal could bring back what must not come back
  ((${#undoing[@]} == 1)) || write_journal "${undoing[-1]}" undone || return 1
  discard_journals "${undoing[@]}"
}

roll_back_journals() {
  local note=${!#}/restart line manifest placed kept ran=''
  ROLLBACK_ERROR_COUNT=0
  load_rollback_state "$@"
  [[ -z ${DAMAGED_JOURNAL} ]] || report_rollback_error "${DAMAGED_JOURNAL} is damaged, and says what there was before" || return 1
  remove_helper_container
  prepare_rollback_wait "$@"
  # as it was compared before an interrupted undoing put files back
  [[ ! -f ${note} ]] || read -r AWAITED CA_CHANGES RUNTIME_CHANGES ran < "${note}"
  # the Pod of before may run again already
  [[ ${AWAITED} != pod || -z ${ran} ]] || ETCD_BEFORE=" ${ran} "
  leave_cluster_before_rollback "$@" || return 1
  kept=${ORIGINAL_FILES[${POD_MANIFEST}]-}
  [[ ${MEMBER_HAS_LEFT} == no ]] || kept=absent AWAITED=no CA_CHANGES=no
  undoing_keeps_quorum || report_rollback_error "${QUORUM_MESSAGE}" "${QUORUM_HINT}" || return 1
  ! has_journal_entry "$1" undo || write_state_file "${note}" "${AWAITED} ${CA_CHANGES} ${RUNTIME_CHANGES}${ETCD_BEFORE}"$'\n' || true
  # a static Pod that was not there, or had other data, goes first, while our kubelet can still stop it
  if [[ ${kept} == absent || " ${UNDO_LINES[*]%% *} " == *' aside '* ]]; then
    manifest=${ORIGINAL_FILES[${POD_MANIFEST}]-${ROOT}${POD_MANIFEST}}
    [[ ${kept} != absent || ! -f ${manifest} || (${VERB} != uninstall && ${TASK} != leave) ]] || save_edited_copy "${manifest}" "${POD_MANIFEST}" || return 1
    placed=$(stat -c %Y -- "${ROOT}${POD_MANIFEST}" 2> /dev/null || true)
    ORIGINAL_FILES[${POD_MANIFEST}]=absent
    restore_original_file "${POD_MANIFEST}" || return 1
    stop_etcd "${placed}" || report_rollback_error "etcd does not end" "Stop it by hand." || return 1
    ORIGINAL_FILES[${POD_MANIFEST}]=${kept:-absent}
  fi
  while ((${#UNDO_LINES[@]} > 0)); do
    line=${UNDO_LINES[0]} UNDO_LINES=("${UNDO_LINES[@]:1}")
    [[ ${line##* } == "${POD_MANIFEST}" ]] || undo_entry "${line%% *}" "${line#* }"
  done
  # last, because kubelet starts etcd at once
  [[ -z ${kept} ]] || ((ROLLBACK_ERROR_COUNT > 0)) || restore_original_file "${POD_MANIFEST}"
  [[ ${MEMBER_HAS_LEFT} == no ]] || move_removed_member_data_aside "${!#}"
  restart_etcd_for_new_ca
  # with some files old and some new, a kubelet that runs is best left alone
  ((ROLLBACK_ERROR_COUNT > 0)) || [[ ${UNITS_TOUCHED} == no ]] || restore_kubelet_state "${KUBELET_BEFORE% *}" "${KUBELET_BEFORE#* }"
  start_snapshot_timer "$(installed_conf_value BACKUP_SCHEDULE || true)"
  ((ROLLBACK_ERROR_COUNT == 0))
}

# After prepare_rollback_wait: if etcd has to restart, does that leave the cluster its quorum?
undoing_keeps_quorum() {
  # exceptions as in require_safe_rollback
  [[ ${AWAITED} != no && ${CONF[CA_ROUND]} != now && " ${JOURNALED_CHANGES[*]} " != *'-restore '* ]] && ! is_expected_etcd_running || return 0
  lock_and_check_quorum
}

roll_back_failed_install() {
  local why='' first="The first error: ${FIRST_ERROR:-interrupted}"
  [[ ${CONF[OPERATION]} != restore ]] || why='no member of before is started again by itself'
  if [[ -n ${why} ]] || why=$(explain_rollback_version_conflict "${JOURNAL_DIR}"); then
    TRANSACTION_STATE=none
    write_receipt "${EXIT_FAILED}" not-undone
    log_error "the install failed and is left as it is: ${why}" "${first}" "Run this bundle again: it goes on from here."
    return 0
  fi
  log_info "Undoing what this run has changed ..."
  # no install goes on with what is half undone
  write_journal "${JOURNAL_DIR}" undo || true
  if ! roll_back_and_discard_journals "${JOURNAL_DIR}"; then
    log_error "THE INSTALL FAILED, AND NOT ALL OF IT COULD BE UNDONE: see the messages above" "${first}" \
      "Correct what they say, then run: ${RUN} ${CONF[HOST]}.run -- rollback"
    write_receipt "${EXIT_FAILED}" rollback-incomplete
    return 0
  fi
  TRANSACTION_STATE=none
  wait_for_etcd_after_rollback
  write_receipt "${EXIT_FAILED}" rolled-back
  remove_empty_state
  log_error "the install failed and was rolled back: this host is as it was before${ROLLBACK_HEALTH_ERROR:+, BUT ETCD DOES NOT SERVE}" \
    "${first}" ${ROLLBACK_HEALTH_ERROR:+"Change no other host before this one is healthy: ${CONF[HEALTH_COMMAND]}"}
}
