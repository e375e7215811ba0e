# shellcheck shell=bash
# restore: the cluster begins anew with a snapshot, after `stop` on every host. The old data is moved aside.

readonly BUMP=1000000000 # revisions, so that whoever watches notices (etcd.io, Disaster recovery)

SNAPSHOT_OPTION='' # --snapshot
SNAPSHOT_FILE=''   # what check_snapshot has found

# Has this bundle stopped etcd here, and is the restore itself still to come?
is_stopped_for_restore() {
  has_journal_entry "${HOST_STATE_DIR}/transaction" stopped
}

# The restore goes on with the same journal, so that rollback takes both back.
do_stop() {
  [[ ${CONF[OPERATION]} == restore ]] || die_usage "stop belongs to the bundles of restore"
  take_lock
  finish_interrupted_run
  ! has_restored_data || refuse "this member has begun with the snapshot already" \
    "To go back to the data of before, on all hosts: ${RUN} ${CONF[HOST]}.run -- rollback"
  if [[ -z $(list_etcd_pids) && ! -e ${POD_MANIFEST} ]]; then
    log_info "No etcd runs here, and nothing would start one."
  else
    # nothing stops that could not begin again
    clear_verdicts
    run_checks history unfinished restorer data-dir
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || refuse "this host could not begin again"
    log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    begin_transaction roll_back_failed_install
    is_stopped_for_restore || journal_append stopped
    [[ ! -e ${POD_MANIFEST} ]] || remove_files "${POD_MANIFEST}"
    # only `rollback` undoes this
    TRANSACTION_STATE=none
    stop_etcd || fail "etcd does not end" "Stop it by hand, then run this again."
    write_receipt 0 stopped
  fi
  log_info "etcd is stopped here, and its data is where it was."
  log_info "When all members are stopped, run the bundles without \`stop\`. To go back: ${RUN} ${CONF[HOST]}.run -- rollback"
}

# A restore, and a member's first start, run programs of the etcd image.
check_restorer() {
  local program
  program=$(get_image_tool)
  has_command "${program}" || { [[ ${CONF[OPERATION]} != restore ]] && has_wal; } \
    || fail_check "${program} is not installed, which runs the programs of the etcd image" "Install it."
}

# Needs check_data_dir.
check_snapshot() {
  local file looked=''
  local -a files=()
  if has_restored_data || ((${#SET_ASIDE_DIRS[@]} > 0)); then
    pass_check_by_default snapshot "this member has begun with it already"
    return 0
  fi
  if [[ -n ${SNAPSHOT_OPTION} ]]; then
    files=("${SNAPSHOT_OPTION}")
  else
    [[ -z ${BUNDLE_FILE} ]] || files=("${BUNDLE_FILE%/*}"/*.db)
    files+=("${CALLER_PWD%/}"/*.db "${HOST_STATE_DIR}"/snapshots/*.db ${CONF[BACKUP_DIR]:+"${CONF[BACKUP_DIR]}"/*.db})
  fi
  for file in "${files[@]}"; do
    [[ -f ${file} ]] || continue
    sanitize_line "${file}"
    looked+=" ${SANITIZED_LINE}"
    [[ $(sha256 "${file}") == "${CONF[SNAPSHOT_SHA256]}" ]] || continue
    SNAPSHOT_FILE=${file}
    pass_check_by_default snapshot "${SANITIZED_LINE} is the snapshot that this bundle begins with"
    return 0
  done
  fail_check "the snapshot with the SHA-256 ${CONF[SNAPSHOT_SHA256]} is not here${looked:+; these are others:${looked}}" \
    "Put it beside the bundle, under a name that ends in .db, or name it: --snapshot FILE"
}

# FOLDER: Makes data from FOLDER/snapshot.db with etcdutl or, up to 3.5, etcdctl. Both raise revisions since 3.5.10 (etcd CHANGELOG).
restore_snapshot() {
  local image program said
  local -a raise=(--bump-revision "${BUMP}" --mark-compacted)
  get_etcd_image image
  while true; do
    for program in etcdutl etcdctl; do
      said=$(run_in_image "${image}" none "$1:rw" "${program}" snapshot restore "$1/snapshot.db" --data-dir "$1/data" --name "${CONF[HOST]}" \
        --initial-cluster "${CONF[INITIAL_CLUSTER]}" --initial-cluster-token "${CONF[INITIAL_CLUSTER_TOKEN]}" \
        --initial-advertise-peer-urls "${LOCAL_PEER_URL}" "${raise[@]}" 2>&1) && return 0
      [[ ${said} == *@('not found'|'unknown flag')* ]] || break 2
    done
    ((${#raise[@]} > 0)) || break
    raise=()
    warn "this etcd cannot raise revisions (3.5.10 can): restart everything that watches, as CHANGE.md says"
  done
  # its last line says what is wrong
  said=${said##*$'\n'}
  sanitize_line "${said:0:300}"
  fail "etcd's own tool does not restore this snapshot: ${SANITIZED_LINE}" "Nothing of the data was touched."
}

# All that can fail is done beside the old data.
restore_data() {
  local work=${CONF[DATA_DIR]}/.bundlegen-restore size free
  # of a run that was killed
  remove_restore_work_dir "${work}"
  ! has_restored_data || return 0
  [[ -d ${CONF[DATA_DIR]} ]] || create_data_dir
  if ((${#SET_ASIDE_DIRS[@]} > 0)); then
    move_data_aside
    move_data_back
    log_info "  ${CONF[HOST]} begins with the snapshot, and with what was written after it"
    return 0
  fi
  # it is there twice, with a new log, and some room stays free
  parse_number size "$(stat -L -c %s -- "${SNAPSHOT_FILE}")" || true
  parse_number free "$(df --block-size=1K --output=avail -- "${CONF[DATA_DIR]}" | tail -n 1 | tr -d ' ')" || true
  ((free > size / 512 + 131072)) || fail "${CONF[DATA_DIR]} needs room for $((size / 524288 + 128)) MiB" "Make room there. Nothing of the data was touched."
  has_journal_entry "${JOURNAL_DIR}" work || journal_append work "${work}"
  create_restore_work_dir "${work}" "${SNAPSHOT_FILE}"
  [[ $(sha256 "${work}/snapshot.db") == "${CONF[SNAPSHOT_SHA256]}" ]] \
    || fail "the snapshot is not the one it was a moment ago" "Carry it here again."
  log_info "Restoring the data of ${CONF[HOST]} from the snapshot ..."
  restore_snapshot "${work}"
  has_restored_data "${work}/data" '' || fail "etcd's own tool has made other data than this bundle is for" "Nothing of the data was touched."
  move_data_aside
  create_data_dir
  place_restored_data "${work}"
  log_info "  ${CONF[HOST]} begins with the snapshot"
}
