# shellcheck shell=bash
# The entry point. Each verb is implemented by a function named do_VERB in verbs/ or golden/, and the table in
# verbs/table.sh lists what it requires.

# Runs the installer: reads and verifies the bundle, enforces the verb's requirements, and runs the verb.
# Arguments: the command line.
# Globals: sets EFFECT_ROW, RUN_STARTED_AT and PAYLOAD_DIR.
main() {
  EFFECT_ROW=start
  begin_run
  get_epoch_seconds RUN_STARTED_AT
  PAYLOAD_DIR=$(cd -P -- "${BASH_SOURCE[0]%/*}" && pwd)
  parse_arguments "$@"
  require_basic_tools

  load_bundle
  select_checked_bundle
  load_member_settings
  require_suitable_bundle_kind
  verify_payload
  load_verb_code
  require_valid_ignore_options
  load_items
  load_binary_settings

  remove_stale_unpack_dirs
  enforce_verb_requirements
  select_verb_settings
  require_no_defragmentation
  if [[ ${HOLDS_HOST_LOCK} == yes ]] && is_live_system; then
    remove_temporary_snapshot
    if [[ ${VERB} == @(rollback|uninstall) ]]; then
      at_exit remove_spent_snapshot
    fi
    remove_stale_trial_pods
    if [[ ${CONF[OPERATION]} == restore ]]; then
      remove_stale_restore_work_dir
    fi
  fi
  if [[ ${VERB} == @(install|rejoin|uninstall) ]]; then
    watch_run "${VERB}"
  fi
  arrange_write_back
  load_host_keys
  if verb_requires payload; then
    unseal_keys_if_code_is_known
  fi
  load_snapshot_checksum
  require_expected_data
  EFFECT_ROW=${VERB/#uninstall/rollback}
  if is_local_uninstall; then
    uninstall_locally
  else
    "do_${VERB}"
  fi
}

# Derives the local member's settings from bundle.conf, including the task that the bundle has for this host.
# Globals: sets LOCAL_WAL_DIR and, for a host's bundle, the variables that derive_task_from_bundle sets.
load_member_settings() {
  LOCAL_WAL_DIR=${CONF[WAL_DIR]:-${CONF[DATA_DIR]}/member/wal}
  [[ ${CONF[KIND]} == host ]] || return 0
  if [[ ${MEMBER_ADDRESS[${CONF[HOST]}]-} != "${CONF[ADDRESS]}" ]]; then
    die_damaged_bundle "MEMBERS in bundle.conf does not include this host"
  fi
  derive_task_from_bundle
}

# Exits with EXIT_LOCKED if this run would change the host while etcd defragments. No lock shows that work, because it
# outlives the command that has requested it. `stop --local --ignore restart` ends one that is stuck.
require_no_defragmentation() {
  local description
  if ! is_live_system || [[ ${CONF[KIND]} != host ]]; then
    return 0
  elif ! verb_requires lock && [[ ${VERB} != enroll ]]; then
    return 0
  elif [[ ${VERB} == stop && ${ACTS_LOCALLY} == yes && " ${IGNORED_CHECKS[*]-} " == *' restart '* ]]; then
    return 0
  elif description=$(describe_running_defragmentation); then
    die "${EXIT_LOCKED}" "${description%%$'\n'*}; nothing was changed" "${description#*$'\n'}"
  fi
}

# Exits unless every --ignore option names a check that may be ignored.
require_valid_ignore_options() {
  local name
  for name in "${IGNORED_CHECKS[@]}"; do
    require_ignorable_check "${name}"
  done
}
