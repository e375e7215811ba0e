# shellcheck shell=bash
# The table of the work that can be running or unfinished on a control plane.

# health/unfinished.sh explains the columns.
readonly UNFINISHED_WORK='
running              describe_running_work         disrupts
unfinished-rollback  describe_unfinished_rollback  disrupts
unfinished-install   describe_unfinished_install   disrupts
unfinished-import    describe_unfinished_import    harmless
unfinished-switch    describe_unfinished_switch    disrupts
unfinished-edit      describe_unfinished_edits     disrupts
'

# Describes a switch from another etcd cluster that is committed, but has steps left.
describe_unfinished_switch() {
  is_switch_unfinished && ! has_unfinished_rollback || return 1
  printf 'the switch of the API server to %s has not finished\n' "${CONF[CLUSTER]}"
  print_finish_switch_hint
}

# Describes the manifests that a killed `link` or `apply-config` has replaced.
describe_unfinished_edits() {
  local components
  components=$(list_pending_edits)
  [[ -n ${components} ]] || return 1
  printf 'an interrupted run has replaced the manifest of %s, and has not seen the new Pod work\n' \
    "${components//$'\n'/, }"
  printf 'To keep the edit if it works, and otherwise to revert it, run: %s\n' "$(print_bundle_command)"
  printf 'Then repeat the command that was interrupted.'
}
