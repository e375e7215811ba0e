# shellcheck shell=bash
# The health check of work that is running on this host, or that a killed run has left unfinished.
#
# Each installer's UNFINISHED_WORK has one row for each kind of work, in the order in which it must be finished:
#
#   CODE      The code of the problem (see core/problems.sh).
#   FUNCTION  Prints the problem in one line, and then the remedy. It returns 1 if the host has no such work. It may
#             read only this host's own records, because etcd may not answer.
#   EFFECT    `disrupts` if the work can explain why the member or the API server fails, `endangers` if it is also
#             a danger that no process will end, which fails the check, and otherwise `harmless`.

# The checks whose problems unfinished work can cause. Their own remedies would guess, or work against it.
readonly DISRUPTED_CHECKS='files destinations timers kubelet container data member member-list network api-server'

# Health does not look for a bundle, because its drive or share may not respond.
readonly MOVED_BUNDLE_HINT='If the bundle is not at that path, mount its drive, or use the path that it has now.'

DISRUPTING_WORK='' # The description of the first work that can explain other problems.

# Verdict "unfinished": Warns about work that is running on this host or was left unfinished, and names the command that
# finishes it.
# Globals: sets DISRUPTING_WORK.
report_unfinished_work() {
  local row code describer effect text verdict
  local -a rows
  DISRUPTING_WORK=''
  mapfile -t rows <<< "${UNFINISHED_WORK}"
  for row in "${rows[@]}"; do
    read -r code describer effect <<< "${row}"
    if [[ -z ${code} ]] || ! text=$("${describer}"); then
      continue
    fi
    verdict=warning
    [[ ${effect} != endangers ]] || verdict=failed
    PROBLEM_CODE=${code} record_verdict unfinished "${verdict}" "${text%%$'\n'*}" "${text#*$'\n'}"
    if [[ ${effect} != harmless && -z ${DISRUPTING_WORK} ]]; then
      DISRUPTING_WORK=${text%%$'\n'*}
    fi
    # The other records may belong to the run that is in progress.
    [[ ${code} != running ]] || break
  done
  pass_check_by_default unfinished "no run is in progress or unfinished on this host"
}

# Replaces the remedies of the problems that unfinished work can explain. Call it after all checks.
# Globals: changes CHECK_HINT.
point_to_unfinished_work() {
  local index pointer='First follow the advice of the check "unfinished".'
  [[ -n ${DISRUPTING_WORK} ]] || return 0
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_VERDICT[index]} == ok || ${CHECK_CODE[index]} == diverged ]]; then
      continue
    elif [[ " ${DISRUPTED_CHECKS} " == *" ${CHECK_NAME[index]} "* ]]; then
      CHECK_HINT[index]=${pointer}
    elif [[ ${CHECK_NAME[index]} == diagnosis && -n ${CHECK_HINT[index]} ]]; then
      # The quoted error may also be what has stopped that work, so its remedy comes second.
      CHECK_HINT[index]="${pointer} The following applies only if that fails."$'\n'${CHECK_HINT[index]}
    fi
  done
}

# Describes the run that holds the lock of this host, unless it leaves etcd and the installed files alone.
describe_running_work() {
  local holder work
  holder=$(print_lock_holder) || return 1
  case ${holder#* } in
    snapshot | report | enroll) return 1 ;;
    maintain) work='bundlegen-maintain, which pauses the requests of this member while it defragments,' ;;
    *) work="a bundle's ${holder#* }" ;;
  esac
  printf '%s is running on this host (process %s)\n' "${work}" "${holder% *}"
  printf 'Let it finish, and restart nothing meanwhile. Then run: %s' "${SUDO}${CONF[HEALTH_COMMAND]}"
}

# Describes a rollback or an uninstall that was killed or has failed.
describe_unfinished_rollback() {
  has_unfinished_rollback || return 1
  printf 'this host has an unfinished rollback or uninstall\n'
  printf 'Repair whatever has stopped it. To finish it, run: %s rollback' "${INSTALLED_COMMAND}"
}

# Describes the open journal of a run that was killed before or after its commit.
describe_unfinished_install() {
  local dir=${HOST_STATE_DIR}/transaction verb change command
  if ! has_interrupted_transaction || has_unfinished_rollback || has_journal_entry "${dir}" stopped; then
    return 1
  fi
  read -r verb _ <<< "$(read_journal_entry "${dir}" begin)"
  change=$(print_unfinished_change)
  command=$(print_other_bundle_command "${change}")
  printf 'the install of %s has not finished\nTo finish it, run: %s' "${change}" "${command}"
  if [[ ${verb} == @(prepare|stop) ]]; then
    printf ' -- %s' "${verb}"
  fi
  if ! has_journal_entry "${dir}" commit; then
    printf '\nTo roll it back instead, run: %s -- rollback' "${command}"
  fi
  printf '\n%s' "${MOVED_BUNDLE_HINT}"
}

# Describes an import of images that was killed outside a transaction, as in a repair.
describe_unfinished_import() {
  has_unfinished_import && ! is_installed_copy_in_transition || return 1
  printf 'an import of container images has not finished, so they may be incomplete\n'
  printf 'To finish it, run: %s\n%s' "$(print_bundle_command)" "${MOVED_BUNDLE_HINT}"
}

# Prints the name of the change whose transaction is open.
print_unfinished_change() {
  local change
  read -r _ _ _ change <<< "$(read_journal_entry "${HOST_STATE_DIR}/transaction" begin || true)"
  printf '%s' "${change}"
}
