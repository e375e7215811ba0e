# shellcheck shell=bash
# How far the switch of the API server from another etcd cluster has come.

readonly SWITCH_FINISHED_FILE=switch-finished # In the state directory. It exists once nothing remains to be done.

# Returns 0 if this bundle's change is the newest one on this host.
is_move_in_installed() {
  [[ $(installed_conf_value CHANGE) == "${CONF[CHANGE]}" ]]
}

# Returns 0 if this bundle has yet to switch the API server on this host.
is_switch_needed() {
  is_moving_in && uses_other_etcd
}

# Returns 0 if this bundle has yet to stop the API server, so that a refusal costs no downtime.
is_stop_ahead() {
  is_switch_needed && has_api_server_manifest
}

# Returns 0 if one of the given journal directories records a committed switch.
has_switch_journal() {
  local dir
  for dir in "$@"; do
    if has_journal_entry "${dir}" switched && has_journal_entry "${dir}" commit; then
      return 0
    fi
  done
  return 1
}

# Returns 0 if the API server on this host has been switched, and so may have written to this cluster.
is_switched() {
  local -a journals
  mapfile -t journals < <(list_undoable_journals)
  has_switch_journal "${journals[@]}"
}

# Returns 0 if the switch is committed, but its remaining steps have not completed or `stop` has run since.
is_switch_unfinished() {
  [[ ! -s ${HOST_STATE_DIR}/${SWITCH_FINISHED_FILE} ]] && is_switched
}

# Prints how to finish the switch.
print_finish_switch_hint() {
  printf 'To finish it, run the bundle of the first change again: '
  print_other_bundle_command "$(installed_conf_value CHANGE)"
}

# Returns 0 if the API servers announce themselves in their etcd, as they do by default.
has_api_server_announcements() {
  [[ $(read_api_server_flag endpoint-reconciler-type) != @(none|master-count) ]]
}
