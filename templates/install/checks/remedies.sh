# shellcheck shell=bash
# Remedies that involve the workstation. A host cannot know the path of the specification, so they all use cluster.yaml.
#
# These are for changes that a working cluster refuses. How to recover from a failure is left to `bundlegen diagnose`.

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
        "${name}" "$(print_bundle_command_of "${name}" rollback)"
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
  local required=$1 installed=$2 condition='If that bundle cannot run without this change'
  case ${required#*-} in
    create | adopt | upgrade)
      printf '%s, roll back any host that has run either of them.\n' "${condition}"
      printf 'Then withdraw both and build the corrected change: %s && %s' \
        "$(print_withdraw_command)" "$(print_withdraw_command "${required}")"
      ;;
    # A restore or a replacement requires no earlier change, so nothing has to be withdrawn.
    restore)
      printf '%s, and no host has run it, build it again: ' "${condition}"
      printf 'bundlegen restore cluster.yaml --snapshot FILE\n'
      print_diagnose_hint Otherwise
      ;;
    add | replace)
      if [[ -z ${installed} ]]; then
        printf '%s, run: bundlegen replace cluster.yaml %s' "${condition}" "${CONF[HOST]}"
      fi
      ;;
    *) ;;
  esac
}

# Prints how to restore again on a host where this restore has been spent.
print_steps_to_repeat_restore() {
  printf 'Starting it from the snapshot again could split the data, so that takes a new build.\n'
  printf -- '- Roll back change %s on every host, and import the receipts with bundlegen reconcile.\n' "${CONF[CHANGE]}"
  printf -- '- On the workstation, withdraw it and build again: %s\n' "$(print_withdraw_command)"
  print_diagnose_hint 'If the restored cluster is in use instead'
}

# Prints how to go on without a change that this bundle requires, but that was canceled.
# Arguments: that change.
print_steps_to_drop_change() {
  local canceled=$1 last_command
  last_command="bundlegen withdraw cluster.yaml --change ${canceled}"
  printf -- '- Import the receipts of the rollback, if there was one, with bundlegen reconcile.\n'
  if [[ ${CONF[AFTER_CHANGE]} == "${canceled}" ]]; then
    printf -- '- Withdraw both changes: %s && %s\n' "$(print_withdraw_command)" "${last_command}"
  else
    printf -- '- Withdraw each change, from "%s" back to "%s".\n' "$(print_withdraw_command)" "${last_command}"
  fi
  printf -- '- Revert any edits that change %s made to the specification, and build this change again.' "${canceled}"
}

# Prints how to cancel a downgrade, and how to go back later.
# Arguments: the name of a member that runs the newer version, because etcdctl 3.5 lacks the command.
print_cancel_downgrade_hint() {
  local name=$1
  printf 'Cancel it, which loses no writes. Run this on %s: %s\n' \
    "${name}" "${SUDO}/usr/local/sbin/bundlegen-etcdctl downgrade cancel"
  printf 'To go back later, start the rollback plan of the upgrade again once every member is healthy.'
}

# Prints the steps that return the cluster to the etcd version from before an upgrade that cannot be rolled back yet.
# From 3.6, etcd can lower its cluster version by one minor version, but only while every member answers (etcd
# server/etcdserver/version/monitor.go).
# Globals: overwrites those of find_voters and probe_members, so call it in a subshell.
print_steps_to_restore_previous_version() {
  local version minor unhealthy opening='To return to the previous version'
  if version=$(get_image_version "${CONF[ETCD_IMAGE]%@*}") && parse_number minor "$(get_etcd_minor "${version}")" \
    && ((minor >= 6)); then
    find_voters "${MEMBERS[@]}"
    probe_members_after_election "${VOTERS[@]}"
    unhealthy=$(describe_unhealthy_members "${VOTERS[@]}")
    if [[ -n ${unhealthy} ]]; then
      printf 'Going back keeps all writes, but every member must be healthy first:%s.\n' "${unhealthy}"
      printf 'Repair the cluster, and then run this command again. %s' "$(print_diagnose_hint)"
      return 0
    fi
    printf 'To return to etcd 3.%d and keep all writes:\n' "$((minor - 1))"
    if ! is_downgrade_enabled "${MEMBER_ADDRESS[${VOTERS[0]}]}"; then
      printf -- '- On one member, lower the cluster version: %s\n' \
        "$(print_tool_command etcdctl downgrade enable "3.$((minor - 1))")"
    fi
    printf -- '- Wait until every member shows the storage version 3.%d.0: %s\n' \
      "$((minor - 1))" "$(print_tool_command etcdctl endpoint status --cluster -w table)"
    printf -- '- Roll back the upgrade on one host at a time. etcd ends the downgrade after the last one.\n'
    opening='Only if etcd refuses that'
  fi
  printf '%s, restore a snapshot from before the upgrade. All later writes are lost.\n' "${opening}"
  printf -- '- Copy that snapshot to the workstation as %s.db. The upgrade saves one in %s/snapshots/.\n' \
    "${CONF[CLUSTER]}" "${CONF[STATE_DIR]}"
  printf -- '- Put the previous versions back into the specification, and run: %s\n' \
    "bundlegen restore cluster.yaml --snapshot ${CONF[CLUSTER]}.db"
  printf -- '- Follow the CHANGE.md of that change.'
}

# Prints how to get certificates for the keys that this host has just enrolled.
print_new_keys_hint() {
  if [[ ${TASK} == restore ]] && ! has_restored_data; then
    printf '%s\n' "If the restored cluster has no quorum yet, run \`bundlegen restore\` again, as the import shows."
    print_diagnose_hint Otherwise
  elif ! has_task_property replaces && has_wal && ! has_foreign_data; then
    printf 'This member keeps its data. To certify the new keys, run: bundlegen renew cluster.yaml %s%s' \
      "${CONF[HOST]}" "$(print_embed_option)"
  else
    printf 'If no host has run this change, withdraw it and build again.\n'
    print_diagnose_hint Otherwise
  fi
}

# Prints the remedy for a host that lacks the bundle's address, as the second half of a sentence.
print_address_change_hint() {
  printf 'configure that address.\n'
  print_correction_hint
  if has_displaced_installation; then
    printf '%s\n' "$(print_clone_hint "If this machine is a clone of $(installed_conf_value HOST) instead")"
  fi
  print_diagnose_hint 'If the address has changed'
}
