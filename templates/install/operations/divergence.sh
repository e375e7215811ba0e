# shellcheck shell=bash
# The comparison with which a bundle ends if it has started a member of a new or restored cluster.
#
# The bundles run at the same time, so no preflight can rule out that members start with different histories under one
# cluster ID. etcd does not notice that. Each member compares itself with those that serve so far.

DATA_DIFFERENCE='' # How the members differ, if this run has found that they do.

# Tests whether this run starts the member in its cluster, instead of repairing or changing one that is part of it.
is_founding_member() {
  [[ ${TASK} == @(create|restore) ]] && ((${#MEMBERS[@]} > 1)) && ! is_change_complete
}

# Tests whether the member has not become healthy because etcd's own comparison at startup has found a difference.
# Globals: sets DATA_DIFFERENCE if so.
has_failed_initial_comparison() {
  is_founding_member && [[ $(classify_etcd_error "${HEALTH_REASON}") == inconsistent ]] || return 1
  DATA_DIFFERENCE="THE MEMBERS HOLD DIFFERENT DATA: ${HEALTH_REASON}"
}

# Compares the data of the members that serve, and stops this one unless a majority has the same data.
# Globals: sets DATA_DIFFERENCE.
compare_started_member() {
  local uncompared
  local -a differing
  if [[ -n ${DATA_DIFFERENCE} ]]; then
    stop_diverged_member
    report_data_difference
    return 0
  elif [[ ${HEALTH_LEVEL} != @(member|cluster) ]] || ! is_founding_member; then
    return 0
  fi
  fetch_member_statuses "${MEMBERS[@]}"
  compare_member_data "${CONF[RESTORE_REVISION]}"
  if DATA_DIFFERENCE=$(describe_data_difference); then
    read -r -a differing <<< "$(list_differing_members "${CONF[HOST]}")"
    if ((${#differing[@]} > 0 && ${#COMPARED_MEMBERS[@]} - ${#differing[@]} <= ${#MEMBERS[@]} / 2)); then
      stop_diverged_member
    fi
    report_data_difference
  elif [[ ${TASK} == create ]]; then
    return 0
  elif uncompared=$(describe_uncompared_members) || ((${#COMPARED_MEMBERS[@]} < 2)); then
    warn "the members' data was not fully compared: ${uncompared:-fewer than two report their revision}" \
      "Before you start the API servers, run: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster"
  else
    log_info "  these members have the same data: ${COMPARED_MEMBERS[*]}"
  fi
}

# Stops the member for good. Its data stays in place, where `rejoin` and `bundlegen diagnose` take it into account.
stop_diverged_member() {
  write_divergence_marker
  stop_member_processes
}

# Prints the error for DATA_DIFFERENCE, with what has happened to this member and the way forward.
report_data_difference() {
  local hint
  if has_diverged_data; then
    hint="This member was stopped, and stays stopped after a reboot. Its data is kept in ${CONF[DATA_DIR]}."
    hint+=$'\n'$(print_rejoin_hint 'If the other members are serving and have the data that you want')
  else
    hint="This member keeps running. On each one that differs from the majority, run: ${INSTALLED_COMMAND} stop --local"
    hint+=$'\n'$(print_diagnose_hint Then)
  fi
  PROBLEM_CODE=diverged log_error "${DATA_DIFFERENCE}" "Keep the API servers away until all members agree." "${hint}"
}

# Stops a member that has returned with its earlier data, but has not been compared with the others. It could begin to
# serve later, when no bundle is watching. The journal stays open, so the next run starts it again.
stop_uncompared_member() {
  if grep -q -s -x "aside [^ ]* ${CONF[DATA_DIR]}/member" -- "${JOURNAL_DIR}/journal" && [[ -e ${POD_MANIFEST} ]]; then
    warn "this member has returned with its earlier data, which may differ from the others', so it is stopped" \
      "$(print_diagnose_hint 'If the next run fails too')"
    remove_files "${POD_MANIFEST}" && stop_etcd
  fi
}
