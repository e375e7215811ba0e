# shellcheck shell=bash
# The check of the snapshot that a restore uses.
#
# `stop` and `install` run during the downtime, so they read all of a file only if they must. The restore itself
# verifies the checksums before it changes anything.

SNAPSHOT_FILE='' # The snapshot that check_snapshot found. It may still be sealed.

# Checks that the snapshot to restore is on this host. Without --snapshot, searches the bundle's directory, the working
# directory and the host's snapshot directories. A plain file is preferred to the sealed one, because it needs neither
# space nor an unlock code.
# Requires: check_data_dir.
# Globals: sets SNAPSHOT_FILE, and those of find_sealed_snapshot.
check_snapshot() {
  find_sealed_snapshot
  if [[ ${STARTING_DATA} == other-restore ]]; then
    report_data_from_other_snapshot
  elif [[ ${STARTING_DATA} == @(keep|move-back|stranded|spent|diverged) ]]; then
    pass_check_by_default snapshot "this member has already been restored from the snapshot"
  elif [[ ${VERB} == install ]]; then
    report_snapshot_for_install
  elif is_snapshot_undecided; then
    record_not_checked snapshot "the snapshot is needed only when the bundle runs" "To check one, add --snapshot FILE."
  else
    case ${VERB} in
      stop) report_snapshot_for_stop ;;
      prepare) verify_snapshot unseals-now optional ;;
      *) verify_snapshot stays-sealed required ;;
    esac
  fi
}

# Records the verdict for an install, which reads the files only if it has to choose among several.
report_snapshot_for_install() {
  if is_snapshot_undecided; then
    fail_check "this bundle was built before the snapshot existed, so it needs the snapshot now" \
      "Give every member the same file: $(print_bundle_command --snapshot FILE)"
  elif find_likely_snapshot; then
    sanitize_line "${SNAPSHOT_FILE}"
    pass_check_by_default snapshot "${SANITIZED_LINE} is usable, and is verified before anything is changed"
  else
    verify_snapshot unseals-now required
  fi
}

# Records the verdict for `stop`, which only a snapshot that is present and unusable can keep from going ahead.
report_snapshot_for_stop() {
  local file
  local -a candidates
  list_snapshot_candidates candidates
  for file in "${candidates[@]}"; do
    if [[ -n $(describe_unusable_snapshot "${file}" '') ]] && report_if_snapshot "${file}"; then
      return 0
    fi
  done
  record_not_checked snapshot "the snapshot is needed only after all members have stopped" "The restore verifies it."
}

# Lists the plain files that may be the snapshot, the likeliest first.
# Arguments: the name of the array that receives the paths.
list_snapshot_candidates() {
  local -n _candidates=$1
  local _file
  local -a _files=("${SNAPSHOT_OPTION}")
  if [[ -z ${SNAPSHOT_OPTION} ]]; then
    _files=(${BUNDLE_FILE:+"${BUNDLE_FILE%/*}"/*.db} "${CALLER_PWD%/}"/*.db "${HOST_STATE_DIR}"/snapshots/*.db)
    if [[ -n ${CONF[BACKUP_DIR]} ]] && ! is_path_blocked "${CONF[BACKUP_DIR]}"; then
      _files+=("${CONF[BACKUP_DIR]}"/*.db)
    fi
  fi
  if [[ -z ${SNAPSHOT_OPTION} || -n ${SEALED_SNAPSHOT_FILE} ]]; then
    _files=("${HOST_STATE_DIR}/${PREPARED_SNAPSHOT_NAME}" "${_files[@]}")
  fi
  _candidates=()
  for _file in "${_files[@]}"; do
    # The bundle's directory is usually the working directory too.
    [[ -f ${_file} && ! ${_file} -ef ${_candidates[0]-} ]] || continue
    # With a sealed snapshot at hand, the host's nightly snapshots are not worth reading.
    if [[ -z ${SEALED_SNAPSHOT_FILE} || $(print_embedded_checksum "${_file}") == "${SEALED_SNAPSHOT_TRAILER}" ]]; then
      _candidates+=("${_file}")
    fi
  done
}

# Finds the snapshot without reading all of it: the only file in the first directory that has any, if it looks usable.
# The restore reads its revision before it changes anything.
# Globals: sets SNAPSHOT_FILE.
# Returns: 1 if there is no such file.
find_likely_snapshot() {
  local -a candidates
  list_snapshot_candidates candidates
  ((${#candidates[@]} > 0)) || return 1
  if ((${#candidates[@]} > 1)) && [[ ${candidates[0]%/*} == "${candidates[1]%/*}" ]]; then
    return 1
  fi
  SNAPSHOT_FILE=${candidates[0]}
  has_snapshot_size "${SNAPSHOT_FILE}" && [[ -z $(describe_unsuitable_snapshot "${SNAPSHOT_FILE}" '') ]]
}

# Finds the snapshot by its checksum, or else selects the sealed one, and records the verdict.
# Arguments: `unseals-now` if this run goes on to unseal and verify a sealed snapshot, or `stays-sealed`; `required`,
#   or `optional` if a snapshot that has not arrived yet is only worth a warning.
# Globals: sets SNAPSHOT_FILE.
verify_snapshot() {
  local sealing=$1 need=$2 file mismatches='' hint='Put it' FAILURE_VERDICT=${FAILURE_VERDICT}
  local -a candidates
  list_snapshot_candidates candidates
  for file in "${candidates[@]}"; do
    if report_if_snapshot "${file}"; then
      return 0
    fi
    sanitize_line "${file}"
    mismatches+=" ${SANITIZED_LINE}"
  done
  if [[ -n ${SEALED_SNAPSHOT_FILE} ]]; then
    accept_sealed_snapshot "${sealing}"
    return 0
  elif [[ -z ${SNAPSHOT_OPTION} && -n ${BUNDLE_FILE} && -e ${BUNDLE_FILE%/*}/${SEALED_SNAPSHOT_NAME} ]]; then
    mismatches+=" ${SEALED_SNAPSHOT_NAME}"
    hint="Copy ${SEALED_SNAPSHOT_NAME} again, or put the plain file"
  elif [[ ${need} == optional ]]; then
    FAILURE_VERDICT=warning
  fi
  mismatches=${mismatches:+; these files do not match:${mismatches}}
  fail_check "cannot find the snapshot (SHA-256 ${SNAPSHOT_CHECKSUM})${mismatches}" \
    "${hint} next to the bundle with a name that ends in .db, or run: $(print_bundle_command --snapshot FILE)"
}

# Records the verdict if a file has the snapshot's checksum. The embedded checksum is verified at the same time.
# Arguments: the file.
# Globals: sets SNAPSHOT_FILE if so.
# Returns: 1 if it is another file.
report_if_snapshot() {
  local file=$1 name problem checksum intact_fd is_intact
  exec {intact_fd}< <(is_snapshot_intact "${file}" 2> /dev/null 9>&- && printf yes)
  checksum=$(print_snapshot_checksum "${file}" 2> /dev/null) || true
  read -r -u "${intact_fd}" is_intact || true
  exec {intact_fd}<&-
  [[ ${checksum} == "${SNAPSHOT_CHECKSUM}" ]] || return 1
  sanitize_line "${file}"
  SNAPSHOT_FILE=${file} name=${SANITIZED_LINE}
  if [[ ${is_intact} == yes ]]; then
    problem=$(describe_unusable_snapshot "${file}" "${name}")
  else
    problem=$(describe_damaged_snapshot "${name}")
  fi
  if [[ -n ${problem} ]]; then
    fail_check "${problem%%$'\n'*}" "${problem#*$'\n'}"
  fi
  pass_check_by_default snapshot "${name} is the snapshot to restore (checksum ${SNAPSHOT_CHECKSUM})"
}

# Selects the sealed snapshot, and records the verdict. Only unsealing it shows what it contains.
# Arguments: `unseals-now` or `stays-sealed`, as for verify_snapshot.
# Globals: sets SNAPSHOT_FILE.
accept_sealed_snapshot() {
  local sealing=$1
  SNAPSHOT_FILE=${SEALED_SNAPSHOT_FILE}
  if [[ ${sealing} == unseals-now ]]; then
    pass_check_by_default snapshot "the snapshot is sealed, and is verified before anything is changed"
  else
    record_not_checked snapshot "the snapshot is sealed" "To unseal and verify it, run: $(print_bundle_command prepare)"
  fi
}

# Prints why the bundle's etcd cannot run on a snapshot, as far as a few of its pages show.
# Arguments: the snapshot file; its name for messages.
# Outputs: a line with the problem, followed by the remedy. Nothing if there is no problem.
describe_unusable_snapshot() {
  local file=$1 name=$2
  if ! has_snapshot_size "${file}"; then
    describe_damaged_snapshot "${name}"
  elif ! print_database_revision "${file}" > /dev/null; then
    printf '%s\n' "cannot read the revision of ${name}, so it is damaged or has an unknown format" \
      "Copy it again, or use another snapshot."
  else
    describe_unsuitable_snapshot "${file}" "${name}"
  fi
}

# Works like describe_unusable_snapshot, but only compares the snapshot with the bundle's quota and etcd version.
describe_unsuitable_snapshot() {
  local file=$1 name=$2 image version bundle_version snapshot_minor bundle_minor size rebuild
  rebuild="Withdraw this change: $(print_withdraw_command)"$'\n'"Then build it"
  get_etcd_image image
  if is_moving_in && parse_number size "$(stat -L -c %s -- "${file}")" && ((size > CONF[QUOTA_BYTES])); then
    printf '%s\n' "${name} has $((size / 1024 / 1024)) MiB, which exceeds the quota, so etcd would reject all writes" \
      "${rebuild} with a larger quota-backend-bytes in etcd.extraArgs."
  elif version=$(print_database_version "${file}") && bundle_version=$(get_image_version "${image}") \
    && parse_number snapshot_minor "$(get_etcd_minor "${version}")" \
    && parse_number bundle_minor "$(get_etcd_minor "${bundle_version}")" && ((snapshot_minor > bundle_minor)); then
    printf '%s\n' "${name} is from etcd ${version%.*}, and etcd ${bundle_version} cannot run on its data" \
      "${rebuild} with etcd ${version%.*} in the specification, or use a snapshot from before the upgrade."
  fi
}

# Prints the problem and the remedy for a file that does not end with the checksum of its pages.
# Arguments: its name for messages.
describe_damaged_snapshot() {
  local name=$1
  printf '%s\n' "${name} is not an intact snapshot: the checksum at its end is missing or incorrect" \
    "Copy it again, and decompress it if necessary. A copy of etcd's database file (member/snap/db) is no snapshot."
}

# Fails the current check because this member's data was moved in from another snapshot or by another build.
report_data_from_other_snapshot() {
  local hint
  if has_other_move_in; then
    hint="To keep that data, give all members the bundles and the snapshot that it was restored with."
    hint+=$'\n'"To start over, as after a rehearsal, run this on every member that was restored, and then this bundle."
    if is_same_host_installed; then
      hint+=" It removes the member, moves its data aside and deletes nothing: ${INSTALLED_COMMAND} rollback --yes"
    else
      hint+=" It moves the data aside and deletes nothing: $(print_verb_command uninstall --local)"
    fi
  else
    hint="To keep that data, run the bundle that restored it, without --snapshot."
    hint+=$'\n'"To start from the snapshot, move ${SET_ASIDE_DIRS[*]} elsewhere."
  fi
  fail_check "this member has data from a different snapshot or build, so it could not join the other members" \
    "${hint}"$'\n'"$(print_diagnose_hint 'If Kubernetes has already used it')"
}
