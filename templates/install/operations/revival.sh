# shellcheck shell=bash
# Bringing back an installed member that is not serving.
#
# Such a member loses nothing by a restart. Its newest bundle therefore installs all of its files and starts it,
# whatever the bundle's operation is and whichever changes the host has missed. Such a run is called a revival.

# Tests whether this bundle's member is installed with its data, and is either down or cut off by missed changes.
needs_revival() {
  local status=0 journal_dir=${HOST_STATE_DIR}/transaction
  if ! is_live_system || ! is_same_host_installed || ! has_wal; then
    return 1
  fi
  case ${TASK} in
    configure | upgrade | trust | trust_now) ;;
    renew)
      if has_members_to_remove || [[ " ${IGNORED_CHECKS[*]-} " == *' configuration '* ]]; then
        return 1
      fi
      # A renewal does not affect systemd units, so the interrupted run was already starting this member.
      if is_journal_of_this_bundle "${journal_dir}" && has_journal_entry "${journal_dir}" units; then
        return 0
      fi
      ;;
    join | adopt) is_change_complete || return 1 ;;
    *) return 1 ;;
  esac
  probe_local_member || status=$?
  case ${status} in
    1) has_missed_change "${CONF[REQUIRED_CHANGE]}" || has_missed_configuration || return 1 ;;
    3) ;;
    *) return 1 ;;
  esac
  # The token differs after a lost store was rebuilt, but also if this member has missed a restore.
  if ! is_same_member_installed && is_restored_cluster; then
    return 1
  fi
  is_own_wal
}

# Tests whether this host has skipped a change with files that the renewal in this bundle would not install.
has_missed_configuration() {
  [[ ${TASK} == renew ]] && has_missed_change "${CONF[AFTER_CHANGE]}" && [[ -n $(list_outdated_configuration) ]]
}
