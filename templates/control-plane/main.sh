# shellcheck shell=bash
# The entry point. Each verb is implemented by a function named do_VERB in verbs/, and the table in verbs/table.sh
# lists what it requires.

# Parses the command line, loads and verifies the bundle, and runs the verb.
# Arguments:
#   The command line.
# Globals:
#   Sets EFFECT_ROW, RUN_STARTED_AT, PAYLOAD_DIR, CONTROL_PLANES and CONTROL_PLANE_ADDRESS.
main() {
  EFFECT_ROW=start
  begin_run
  get_epoch_seconds RUN_STARTED_AT
  PAYLOAD_DIR=$(cd -P -- "${BASH_SOURCE[0]%/*}" && pwd)
  parse_arguments "$@"
  require_basic_tools
  load_bundle
  select_checked_bundle
  parse_host_list "${CONF[CONTROL_PLANES]}" CONTROL_PLANES CONTROL_PLANE_ADDRESS
  verify_payload
  load_items
  load_binary_settings
  remove_stale_unpack_dirs
  enforce_verb_requirements
  if [[ ${VERB} == @(install|uninstall) ]]; then
    watch_run "${VERB}"
  fi
  arrange_write_back
  if [[ ${VERB} == @(link|apply-config) ]]; then
    at_exit write_step_receipt
  fi
  locate_kubelet_and_runtime
  if verb_requires lock; then
    EFFECT_ROW=resume settle_pending_edits
  fi
  load_host_keys
  # The rollback of a switch asks the members which API servers use them.
  if verb_requires payload || [[ ${VERB} == rollback ]]; then
    unseal_keys_if_code_is_known
  fi
  cache_api_server_flags
  exclude_edited_kubeadm_file
  EFFECT_ROW=${VERB/#uninstall/rollback}
  if [[ ${VERB} == rollback ]] && has_only_stopped; then
    cancel_stop
  else
    "do_${VERB//-/_}"
  fi
}
