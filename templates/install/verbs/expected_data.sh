# shellcheck shell=bash
# --expect-data, with which a step of `bundlegen diagnose` checks that the host is still as its report described it.

EXPECTED_DATA='' # --expect-data: none, CLUSTERID:MEMBERID or CLUSTERID:MEMBERID:TERM:INDEX.

# Takes the lock, and exits with EXIT_PREFLIGHT unless the data on this host matches --expect-data, if that was given.
require_expected_data() {
  local expected_cluster expected_member expected_position found=none is_serving=no
  [[ -n ${EXPECTED_DATA} ]] || return 0
  take_lock
  if read_data_position; then
    found=${DATA_POSITION[cluster_id]}:${DATA_POSITION[member_id]}:${DATA_POSITION[term]}:${DATA_POSITION[index]}
  fi
  if is_local_member_serving; then
    is_serving=yes
  fi
  if is_resumed_run "${is_serving}"; then
    return 0
  fi
  if [[ ${VERB} != snapshot && ${is_serving} == no ]] && is_data_dir_vacated; then
    return 0
  fi

  if [[ ${EXPECTED_DATA} == none ]]; then
    if [[ ${found} != none || ${is_serving} == yes ]]; then
      refuse_unexpected_data "${found}" "${is_serving}"
    fi
    return 0
  fi
  IFS=: read -r expected_cluster expected_member expected_position <<< "${EXPECTED_DATA}"
  if [[ ${found} != "$(printf '%x:%x' "0x${expected_cluster}" "0x${expected_member}")":* ]]; then
    refuse_unexpected_data "${found}" "${is_serving}"
  elif [[ ${is_serving} == yes ]] && is_expected_to_be_down; then
    refuse_unexpected_data "${found}" yes
  elif [[ -z ${expected_position} ]]; then
    return 0
  elif [[ ${found#*:*:} != "${expected_position}" ]]; then
    refuse_unexpected_data "${found}" no \
      "If etcd keeps restarting, and so moves its position, stop it first: $(print_verb_command stop --local)"
  fi
}

# Tests whether --expect-data rules out a serving member. `uninstall --local` always does, because, unlike the other
# verbs, it does not check whether the cluster can spare the member.
is_expected_to_be_down() {
  [[ ${EXPECTED_DATA} == @(none|*:*:*:*) ]] || is_local_uninstall
}

# Tests whether this run continues one that has passed the comparison already, and may have changed the data since.
# Arguments: `yes` if the local member is serving.
is_resumed_run() {
  local is_serving=$1 journal_dir=${HOST_STATE_DIR}/transaction
  case ${VERB} in
    install)
      # The journal that `stop` has opened does not count.
      if [[ $(read_journal_entry "${journal_dir}" begin) == "install ${PAYLOAD_DIGEST} "* ]]; then
        return 0
      elif [[ ${CONF[OPERATION]} == restore ]]; then
        has_restored_data
      else
        [[ ${CONF[REPLACED]} == "${CONF[HOST]}" ]] && is_change_complete
      fi
      ;;
    rejoin) read_rejoin_state && [[ ${REJOIN_STATE[expected_data]} == "${EXPECTED_DATA}" ]] ;;
    # These never start etcd, so a member that is serving has come back since the earlier run.
    stop) [[ ${is_serving} == no && ${ACTS_LOCALLY} == no ]] && is_stopped_for_restore ;;
    uninstall) [[ ${is_serving} == no ]] && find_pending_rollback && [[ ${PENDING_VERB} == uninstall ]] ;;
    *) return 1 ;;
  esac
}

# Tests whether the data directory holds no member's data any more. Call read_data_position first.
is_data_dir_vacated() {
  if ((${#DATA_POSITION[@]} > 0)) && ! is_set_aside_dir "${SOURCE_DIR}"; then
    return 1
  fi
  [[ ! -d ${CONF[DATA_DIR]}/member ]] || ! has_wal
}

# Exits with EXIT_PREFLIGHT because the host does not match --expect-data.
# Arguments: the state that was found; `yes` if the member is serving; optionally, a further hint.
refuse_unexpected_data() {
  local found=$1 is_serving=$2 hint=${3-} expected
  expected=$(describe_data_state "${EXPECTED_DATA}")
  if is_expected_to_be_down; then
    expected+=', and etcd is not serving'
  fi
  found=$(describe_data_state "${found}")
  if [[ ${is_serving} == yes ]]; then
    found+=', and etcd is serving'
  fi
  # The step was outdated, so `diagnose` must not take it for one that was tried and failed.
  IS_RUN_RECORDED=no
  refuse "the data on this host is not what --expect-data describes" "Expected: ${expected}." "Found: ${found}." \
    "${hint}" "Write a new report, and run \`bundlegen diagnose\` again: ${REPORT_HINT}"
}

# Prints a state in the format of --expect-data as words.
# Arguments: the state.
describe_data_state() {
  local cluster_id member_id term index
  IFS=: read -r cluster_id member_id term index <<< "$1"
  if [[ ${cluster_id} == none ]]; then
    printf 'no readable data'
  else
    printf 'member %s of cluster %s%s' "${member_id}" "${cluster_id}" "${term:+ at term ${term}, index ${index}}"
  fi
}
