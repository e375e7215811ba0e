# shellcheck shell=bash
# Alarms during a replacement or a restore. Both discard the member that caused an alarm, so it must not block them.

# Clears the alarms that were caused by members that have left the cluster. Other alarms stay active.
# Arguments: the address of a voting member.
# Globals: loads the member list, and sets ACTIVE_ALARMS to the alarms from before the call.
clear_alarms_of_former_members() {
  local address=$1 alarm
  if ! fetch_alarms "${address}" || ((${#ACTIVE_ALARMS[@]} == 0)) || ! fetch_member_list "${address}"; then
    return 0
  fi
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    if is_alarm_of_former_member "${alarm}" && disarm_alarm "${address}" "${alarm%%:*}" "${alarm#*:}"; then
      log_info "  cleared the ${alarm#*:} alarm of a member that is no longer in the cluster"
      if [[ ${TASK} == restore && ${alarm#*:} == CORRUPT ]]; then
        warn "the snapshot was taken while the members' data was inconsistent" \
          "Verify that it came from a member whose data was correct."
      fi
    fi
  done
}

# Handles an alarm that the local member reports while a restore waits for it to become healthy.
# A restored cluster has new member IDs, so the alarms from the snapshot all belong to former members.
# Globals: sets DATABASE_WAS_FULL if a restored member has raised NOSPACE again.
handle_alarms_after_restore() {
  local alarm
  clear_alarms_of_former_members "${CONF[ADDRESS]}"
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    # The restore must be able to finish, because the change that raises the quota requires it.
    if [[ ${alarm#*:} == NOSPACE && " ${MEMBER_IDS[*]} " == *" ${alarm%%:*} "* ]]; then
      DATABASE_WAS_FULL=yes
    fi
  done
}
