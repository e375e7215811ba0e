# shellcheck shell=bash
# Remedies that involve the workstation. A host cannot know the path of the specification, so they all use cluster.yaml.

# Prints the command that withdraws a change. It names the change, so that it cannot withdraw a newer one by mistake.
# Arguments: optionally, the name of the change. The default is this bundle's change.
print_withdraw_command() {
  printf 'bundlegen withdraw cluster.yaml --change %s' "${1:-${CONF[CHANGE]}}"
}

# Prints the end of a sentence with the command that has a healthy member remove the members of lost hosts.
# It names such a member if the last probe found one that this change does not remove.
print_remove_by_hint() {
  local name
  for name in "${OTHER_MEMBERS[@]}"; do
    if [[ ${MEMBER_STATE[${name}]-} == healthy && " ${CONF[REMOVES]} " != *" ${name} "* ]]; then
      printf 'run: bundlegen build cluster.yaml --by %s' "${name}"
      return 0
    fi
  done
  printf 'run this, where HOST is a healthy member: bundlegen build cluster.yaml --by HOST'
}

# Prints the steps that put another change before this upgrade. Must run after check_versions.
# The upgrade has to be withdrawn, because hosts refuse a later change until they have run it.
# Arguments: the edit to the specification for the other change, as an imperative clause.
print_steps_before_upgrade() {
  local edit=$1 name version
  for name in "${OTHER_MEMBERS[@]}"; do
    version=${MEMBER_VERSIONS[${name}]-${ETCD_CLUSTER_VERSION}}
    if [[ $(get_etcd_minor "${version}") != "$(get_etcd_minor "${ETCD_CLUSTER_VERSION}")" ]]; then
      printf -- '- Roll back %s, which is already upgraded. On that host, run: %s\n' \
        "${name}" "${RUN} ${name}.run -- rollback"
    fi
  done
  printf -- '- On the workstation, withdraw this upgrade: %s\n' "$(print_withdraw_command)"
  printf -- '- Put the previous versions back into the specification, %s, and run: %s\n' \
    "${edit}" 'bundlegen build cluster.yaml'
  printf -- '- Run those bundles on all hosts, one at a time.\n'
  printf -- '- Change only the versions in the specification again, and run: bundlegen build cluster.yaml'
}

# Prints how to rebuild a required change, in case this bundle's change was meant to correct it.
# Arguments: the required change; the installed change, or an empty string if there is none.
print_steps_to_correct_change() {
  local required=$1 installed=$2 command=build condition='If that bundle cannot run without this change'
  case ${required#*-} in
    create | adopt | upgrade)
      if [[ ${required} == *-adopt ]]; then
        command=adopt
      fi
      printf '%s, roll back any host that has run either of them.\n' "${condition}"
      printf 'Then withdraw both: %s && %s\n' "$(print_withdraw_command)" "$(print_withdraw_command "${required}")"
      printf 'Finally, run: bundlegen %s cluster.yaml' "${command}"
      ;;
    # A restore or a replacement requires no earlier change, so nothing has to be withdrawn.
    restore) printf '%s, build it again: bundlegen restore cluster.yaml --snapshot FILE' "${condition}" ;;
    add | replace)
      if [[ -z ${installed} ]]; then
        printf '%s, run: bundlegen replace cluster.yaml %s' "${condition}" "${CONF[HOST]}"
      fi
      ;;
    *) ;;
  esac
}

# Prints the steps that return the cluster to the etcd version from before an upgrade that cannot be rolled back.
print_steps_to_restore_previous_version() {
  printf 'To return to the previous version, restore a snapshot from before the upgrade. All later writes are lost.\n'
  printf -- '- Copy that snapshot to the workstation as %s.db. The upgrade saves one in %s/snapshots/.\n' \
    "${CONF[CLUSTER]}" "${CONF[STATE_DIR]}"
  printf -- '- Put the previous versions back into the specification, and run: %s\n' \
    "bundlegen restore cluster.yaml --snapshot ${CONF[CLUSTER]}.db"
  printf -- '- Follow the CHANGE.md of that change.'
}

# Prints the commands that replace a bundle whose certificates have expired.
# A renewal alone helps only an existing member, because it requires the change that creates the member.
# For the same reason, it does not help a host that has yet to run a CA rotation.
print_expired_bundle_remedy() {
  if [[ ${TASK} == restore ]] && ! has_restored_data; then
    printf 'bundlegen renew cluster.yaml && bundlegen restore cluster.yaml --snapshot FILE'
  elif [[ ${TASK} == @(replace|move) ]] || { [[ ${TASK} == join ]] && ! has_wal; }; then
    printf 'bundlegen replace cluster.yaml %s' "${CONF[HOST]}"
  elif [[ ${TASK} == create ]] && ! has_wal && ! has_any_set_aside_data; then
    printf 'bundlegen replace cluster.yaml %s\n' "${CONF[HOST]}"
    printf 'If the cluster has never run, move its PKI store and its bundles elsewhere instead, and run: '
    printf 'bundlegen build cluster.yaml'
  elif is_uninstalled_member; then
    printf 'bundlegen replace cluster.yaml %s\n' "${CONF[HOST]}"
    printf 'That copies the data from the other members. If they have no quorum, or there are none, run this instead: '
    printf 'bundlegen renew cluster.yaml && bundlegen restore cluster.yaml --snapshot FILE'
  elif is_ca_rotation_pending; then
    print_expired_rotation_remedy
  else
    printf 'bundlegen renew cluster.yaml'
  fi
}

# Succeeds if a member was uninstalled from this host, and this bundle does not adopt another one.
# Globals: may set LAST_UNINSTALLED_CHANGE.
is_uninstalled_member() {
  if [[ ${TASK} == adopt ]] || is_same_host_installed; then
    return 1
  fi
  find_last_uninstalled_change
  [[ -n ${LAST_UNINSTALLED_CHANGE} ]] || ! has_wal
}

# Succeeds if this bundle belongs to a CA rotation that the installed member has not run yet.
is_ca_rotation_pending() {
  local installed
  [[ ${CONF[OPERATION]} == rotate-ca ]] || return 1
  installed=$(installed_conf_value CHANGE) || installed=create
  (($(get_change_number "${installed}") < CONF[CHANGE_NUMBER]))
}

# Prints the steps that finish a CA rotation whose bundles have expired.
print_expired_rotation_remedy() {
  local run_new_bundle="${RUN} ${CONF[HOST]}.run --"
  # Round 1 only installs certificates from the new CA, and so does any renewal that follows it.
  if [[ ${CONF[CA_ROUND]} == 1 ]]; then
    printf 'bundlegen renew cluster.yaml\n'
    printf 'The renewal takes the place of round 1, so run it like this: %s --ignore history' "${run_new_bundle}"
    return 0
  fi
  if [[ ${CONF[CA_ROUND]} == renewal ]]; then
    printf '%s && bundlegen rotate-ca cluster.yaml\n' "$(print_withdraw_command)"
    printf 'If the installed certificates have expired too, do this instead, with downtime: '
  elif [[ ${CONF[CA_ROUND]} == 2 ]]; then
    printf '%s && bundlegen renew cluster.yaml\n' "$(print_withdraw_command)"
    printf 'Run those bundles on all hosts. Then build round 2 again: bundlegen rotate-ca cluster.yaml\n'
    printf 'If any host has already run round 2, replace the CA in one round instead, with downtime: '
  fi
  printf 'bundlegen rotate-ca cluster.yaml --now\n'
  printf 'That takes the place of this change, so run it like this: %s --accept-downtime --ignore history' \
    "${run_new_bundle}"
}

# Prints the remedy for a host that lacks the bundle's address, as the second half of a sentence.
print_address_change_hint() {
  printf 'configure that address. If the address has changed, update the specification and run: '
  printf 'bundlegen replace cluster.yaml %s' "${CONF[HOST]}"
}
