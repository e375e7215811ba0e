# shellcheck shell=bash
# The table of the work that can be running or unfinished on a member.

# health/unfinished.sh explains the columns.
readonly UNFINISHED_WORK='
running              describe_running_work             disrupts
defragmenting        describe_running_defragmentation  disrupts
suspended-kubelet    describe_suspended_kubelet        endangers
unfinished-rollback  describe_unfinished_rollback      disrupts
stopped-for-restore  describe_stop_for_restore         disrupts
unfinished-install   describe_unfinished_install       disrupts
unfinished-import    describe_unfinished_import        harmless
unfinished-rejoin    describe_unfinished_rejoin        disrupts
unfinished-trial     describe_stale_trial              harmless
'

# Describes a defragmentation that etcdctl has requested, or that has outlived a canceled bundlegen-maintain.
describe_running_defragmentation() {
  is_defragmenting || return 1
  printf 'etcd is defragmenting its database, which pauses the requests of this member\n'
  printf 'Let it finish, and restart nothing meanwhile. Then run: %s\n' "${SUDO}${CONF[HEALTH_COMMAND]}"
  printf 'Only if %s has stopped growing, give it up. etcd keeps its present database. Run: %s' \
    "${CONF[DATA_DIR]}/member/snap/db.tmp.*" "$(print_verb_command stop --local --ignore restart)"
}

# Describes a kubelet that bundlegen-maintain could not resume, because all of its processes were killed.
describe_suspended_kubelet() {
  is_kubelet_suspended && ! is_defragmenting || return 1
  printf 'kubelet is suspended, as after a killed bundlegen-maintain, so nothing would restart etcd\n'
  printf 'To resume it, run: %s' "${SUDO}kill -CONT $(print_kubelet_pid)"
}

# Describes a restore that `stop` has begun.
describe_stop_for_restore() {
  local command
  is_stopped_for_restore && ! has_unfinished_rollback || return 1
  # This script may be the installed copy, which belongs to the change before the restore.
  command=$(print_other_bundle_command "$(print_unfinished_change)")
  printf 'etcd was stopped on this host for a restore, which has not finished\n'
  printf 'When all members are stopped, run: %s\nTo cancel the restore, run: %s -- rollback' "${command}" "${command}"
  printf '\n%s' "${MOVED_BUNDLE_HINT}"
}

# Describes a rejoin that was killed or has failed.
describe_unfinished_rejoin() {
  read_rejoin_state || return 1
  printf 'a rejoin has not finished, so this member cannot vote yet\n'
  printf 'To finish it, run: %s' "$(print_verb_command rejoin)"
}

# Describes the trial Pods of runs that were killed.
describe_stale_trial() {
  local name trial_names='' trial_paths=''
  for name in $(list_stale_trials); do
    trial_names+=" ${name}" trial_paths+=" $(print_trial_link "${name}") /run/${name}"
  done
  [[ -n ${trial_names} ]] || return 1
  printf 'an interrupted run has left a trial Pod behind, which does not affect the member:%s\n' "${trial_names}"
  printf 'The next bundle or boot removes it. To do that now, run: %s' "${SUDO}rm -rf${trial_paths}"
}
