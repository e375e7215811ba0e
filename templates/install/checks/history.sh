# shellcheck shell=bash
# The preflight check that changes are installed in the right order.

INCLUDED_SKIPPED_CHANGE='' # An earlier change that never ran on this host and that this run includes.

# Prints the sequence number of a change: 1 for `create`, 3 for `3-renew`.
# Arguments: the name of the change.
get_change_number() {
  local number=${1%%-*}
  number=${number/create/1}
  printf '%d' "${number}"
}

# Prints the position of an installed change in this bundle's history. The first change of a rebuilt store stands for
# all the changes that the store supersedes.
# Arguments: the name of the change.
get_history_position() {
  local number superseded_number
  parse_number number "$(get_change_number "$1")" || return 1
  if parse_number superseded_number "${CONF[SUPERSEDED_NUMBER]}" && ((number <= superseded_number)); then
    number=$((superseded_number + 1))
  fi
  printf '%d' "${number}"
}

# Succeeds if the installed change is older than the given one.
# Arguments: the name of a change, or an empty string.
has_missed_change() {
  local change=$1 installed installed_number number
  [[ -n ${change} ]] || return 1
  installed=$(print_installed_change)
  parse_number installed_number "$(get_history_position "${installed}")" || return 1
  parse_number number "$(get_change_number "${change}")" && ((installed_number < number))
}

# Succeeds if an earlier run moved any etcd data aside on this host, regardless of which member the data belongs to.
has_any_set_aside_data() {
  local data_dir=${ROOT}${CONF[DATA_DIR]}
  compgen -G "${data_dir}.bundlegen-*" > /dev/null || compgen -G "${data_dir}/member.bundlegen-*" > /dev/null
}

# Succeeds if a change newer than this bundle was uninstalled here, and either removed the member or left data behind.
# Arguments: the name of the uninstalled change.
is_superseded_by_uninstalled_change() {
  local uninstalled=$1
  (($(get_change_number "${uninstalled}") > CONF[CHANGE_NUMBER])) || return 1
  [[ ${uninstalled} == *-remove ]] || has_any_set_aside_data
}

# Succeeds if this bundle creates the cluster, but the member has started from a withdrawn change with other values for
# settings that are fixed at the first start, or that only an upgrade may change.
# Arguments: the name of the installed change, or an empty string.
has_started_from_withdrawn_change() {
  local installed=$1 key
  if [[ ${CONF[OPERATION]} != create || ${installed} == @(|"${CONF[CHANGE]}") ]] || ! is_same_member_installed; then
    return 1
  fi
  for key in INITIAL_CLUSTER CLIENT_PORT DATA_DIR WAL_DIR ETCD_IMAGE; do
    if ! is_same_setting_installed "${key}"; then
      return 0
    fi
  done
  return 1
}

# Succeeds if a receipt on this host shows that an operator has rolled back the given change.
was_rolled_back_here() {
  local change=$1
  grep -q -s "^  \"undone\": .*\"${change}\"" -- "${HOST_STATE_DIR}"/receipts/*-rollback*.json
}

# Succeeds if the given restore was rolled back here, or if the cluster that it was to replace is serving.
is_restore_canceled() {
  local restore=$1
  was_rolled_back_here "${restore}" || { is_live_system && is_same_host_installed && is_local_member_serving; }
}

# Prints the remedy for a host that lacks a change which this bundle requires. A restore that was canceled must not be
# run, because it would discard everything that has been written since its snapshot.
# Arguments: the required change; the installed change, or an empty string.
describe_missing_change_remedy() {
  local required=$1 installed=$2
  if [[ ${required} == *-restore ]] && is_restore_canceled "${required}"; then
    printf 'Do not run %s, because it seems to have been canceled. To go on without it:\n' "${required}"
    printf '%s\n' "$(print_steps_to_drop_change "${required}")"
    print_diagnose_hint 'If the other members serve the restored data instead'
    return 0
  fi
  printf 'Run %s.run from change %s first.' "${CONF[HOST]}" "${required}"
  if was_rolled_back_here "${required}"; then
    printf ' If you have canceled that change on all hosts instead:\n%s' "$(print_steps_to_drop_change "${required}")"
    return 0
  elif [[ ${required} == *-restore ]]; then
    printf ' It discards all writes since its snapshot. If it was canceled, do this instead:\n%s' \
      "$(print_steps_to_drop_change "${required}")"
  fi
  if [[ -n ${installed} && ${required} != *-@(restore|replace|add) ]]; then
    printf '\nIf that bundle is lost or has expired, and all other members are healthy, stop this member and run'
    printf ' this bundle again: %s' "$(print_verb_command stop --local)"
  fi
  if [[ ${CONF[AFTER_CHANGE]} == "${required}" ]]; then
    printf '\n%s' "$(print_steps_to_correct_change "${required}" "${installed}")"
  fi
}

# Checks that this bundle's change may follow the change that is installed, or was last installed, on this host.
# Globals: sets INCLUDED_SKIPPED_CHANGE and LAST_UNINSTALLED_CHANGE.
check_history() {
  local change=${CONF[CHANGE]} previous=${CONF[AFTER_CHANGE]} required=${CONF[REQUIRED_CHANGE]}
  local installed='' installed_number=0 uninstalled=create hint summary
  INCLUDED_SKIPPED_CHANGE=''
  if is_same_host_installed; then
    installed=$(print_installed_change)
    installed_number=$(get_history_position "${installed}")
  elif [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    find_last_uninstalled_change
    uninstalled=${LAST_UNINSTALLED_CHANGE:-create}
  fi
  summary="${installed:+change }${installed:-no change} is installed"

  if [[ -n ${installed} ]] && ! is_same_cluster_lineage && ! has_bundle_ca_installed; then
    fail_check "the installed member belongs to a different cluster that is also named ${CONF[CLUSTER]}" \
      "Use a bundle built for that cluster, or uninstall the member: ${INSTALLED_COMMAND} uninstall"
  elif is_superseded_by_uninstalled_change "${uninstalled}"; then
    if [[ ${uninstalled} == *-remove ]]; then
      hint="That change removed this host from the cluster. To add it again, put it back in the specification"
      hint+=" and run: bundlegen build cluster.yaml"
    else
      hint="Run the bundle from change ${uninstalled}, which restores the most recent data."
      hint+=$'\n'"To return to older data instead, run each host's bundle like this:"
      hint+=" $(print_bundle_command --ignore history)"
    fi
    fail_check "this bundle is for change ${change}, but the newer change ${uninstalled} has already run here" "${hint}"
  elif [[ ${IS_RETURNING_MEMBER} == yes && -z ${installed} ]]; then
    pass_check_by_default history "change ${change} will be reinstalled with this member's existing data"
  elif has_forked_change; then
    report_forked_change
  elif ((installed_number > CONF[CHANGE_NUMBER])) && [[ ${CONF[OPERATION]} != adopt ]]; then
    fail_check "this bundle is for change ${change}, but the newer change ${installed} is installed" \
      "Use the bundle from the newest change. $(print_rollback_hint 'To roll this host back instead, run')"
  elif ((installed_number >= CONF[CHANGE_NUMBER])) && [[ ${installed} != "${change}" ]]; then
    hint="Build from the PKI store that this cluster was created with."
    hint+=$'\n'"If that store is lost, adopt the cluster and run the new bundle like this:"
    hint+=" $(print_bundle_command --ignore history)"
    fail_check "this bundle is for change ${change}, but change ${installed} from a different PKI store is installed" \
      "${hint}"
  elif has_started_from_withdrawn_change "${installed}"; then
    hint="If the cluster has no data that you need, run this on each host that ran ${installed}, and then the new"
    hint+=" bundles: ${INSTALLED_COMMAND} uninstall --no-etcd"
    hint+=$'\n'"To keep the cluster, revert the edits to the specification, withdraw this change and build again:"
    hint+=" $(print_withdraw_command "${change}")"
    hint+=$'\n'"Run those bundles, and then make the edits as a change of their own."
    fail_check "change ${change} creates the cluster with other settings, but ${installed} has already run here" \
      "${hint}"
  elif [[ -n ${required} && ${IS_REVIVING} == no ]] && ((installed_number < $(get_change_number "${required}"))); then
    hint=$(describe_missing_change_remedy "${required}" "${installed}")
    fail_check "change ${required} must run on this host before change ${change}, but ${summary}" "${hint}"
  elif has_skipped_minor_upgrade; then
    fail_check "this host skipped an etcd upgrade, and change ${change} would apply it without the upgrade checks" \
      "Upgrade first: set etcd.imageTag to a later patch of the new minor version and run: bundlegen build cluster.yaml"
  elif [[ -n ${previous} ]] && ((installed_number < $(get_change_number "${previous}"))); then
    INCLUDED_SKIPPED_CHANGE=${previous}
    summary+="; this bundle also applies the skipped change ${previous}"
  fi
  if ! has_check_problem history; then
    warn_about_withdrawn_change
  fi
  pass_check_by_default history "${summary}"
}
