# shellcheck shell=bash
# The checks that a switch can succeed and loses no write.

# An API server announces itself in its etcd every 10 seconds, and only after it has become ready.
readonly ANNOUNCEMENT_SECONDS=12

# Records the `api-server` verdict for an API server that this bundle is to switch.
report_unswitchable_api_server() {
  local manifest
  manifest=$(print_api_server_manifest_path)
  if ((EUID != 0)); then
    warn_not_checked api-server "only root can read ${manifest}" "Run the same command with sudo."
  elif [[ -L ${manifest} ]]; then
    fail_check "${manifest} is a symbolic link, so the switch would not change the file that it points to" \
      "Replace it with a copy: ${SUDO}cp --remove-destination \"\$(${SUDO}readlink -f ${manifest})\" ${manifest}"
  elif ! list_link_flags "${manifest}" > /dev/null; then
    fail_check "found no volume for ${CONF[PKI_DIR]}, where the API server's new etcd certificate is installed" \
      "Add a hostPath volume for that directory to ${manifest}, in block style."
  elif ! print_linked_manifest "${manifest}" > /dev/null; then
    fail_check "cannot edit the etcd flags in ${manifest} safely" \
      "Write it in block style as kubeadm does, with each of these flags on its own line:
$(list_process_flags "$(get_api_server_pid)" | sed -n 's/^--etcd-/    - &/p')"
  elif [[ -n $(read_api_server_flag etcd-servers-overrides) ]]; then
    fail_check "the API server keeps some resources in a second etcd cluster, which would reject its new certificate" \
      "Remove --etcd-servers-overrides from ${manifest} first. The objects in that cluster are not moved."
  elif [[ $(print_api_server_address) != "${CONF[ADDRESS]}" ]]; then
    fail_check "the API server listens only on $(print_api_server_address), where the other bundles cannot see it run" \
      "Use that address for ${CONF[HOST]} in controlPlane.hosts, or remove --bind-address from ${manifest}."
  fi
  pass_check_by_default api-server "this bundle switches the API server from $(read_api_server_flag etcd-servers)"
}

# Checks that `snapshot` can read the old etcd, and that the specification lists every API server that uses it.
check_old_etcd() {
  local address unlisted='' hint
  if ((EUID != 0)); then
    record_needs_root old-etcd "read the API server's credentials"
    return 0
  elif ! has_api_server_manifest; then
    record_not_applicable old-etcd "the API server is already stopped"
    return 0
  elif ! find_old_etcd false; then
    warn_not_checked old-etcd "$(describe_silent_old_etcd)" \
      "$(print_etcdctl_hint final.db)"$'\n'"Without the gateway, the switch also needs: --ignore snapshot"
    return 0
  fi
  if ! has_api_server_announcements; then
    hint="Check that controlPlane.hosts lists all of them. After the first switch, the others need: --ignore snapshot"
    warn_not_checked old-etcd "with this --endpoint-reconciler-type, API servers do not announce themselves in etcd" \
      "${hint}"
  fi
  while read -r address; do
    if [[ " ${CONTROL_PLANE_ADDRESS[*]} " != *" ${address} "* ]]; then
      unlisted+=" ${address}"
    fi
  done < <(list_old_etcd_api_servers)
  if [[ -n ${unlisted} ]]; then
    hint="Add them to controlPlane.hosts."$'\n'$(print_rebuild_hint)
    fail_check "these API servers also use the previous etcd, but get no bundle:${unlisted}" "${hint}"
  fi
  pass_check_by_default old-etcd "the previous etcd responds at ${OLD_ETCD_URL}"
}

# Checks that the members form one cluster that has the last write of the old etcd, and that nothing writes there now.
check_snapshot() {
  local newest_key='' old_revision=0 name hint has_switched_peer=no is_deferred=no HEALTH_REASON
  if has_api_server_manifest || has_check_problem etcd || ! has_bundle_keys; then
    is_deferred=yes
  fi
  # A switch that would go ahead is always checked, also with `--ignore etcd`.
  if [[ ${is_deferred} == yes ]] && [[ ${VERB} != install || ${FAILED_CHECK_COUNT} != 0 ]]; then
    record_not_checked snapshot "it is deferred until the API server is stopped and all members respond" \
      "The switch runs this check itself."
    return 0
  fi
  if find_old_etcd true; then
    read -r newest_key old_revision <<< "$(print_newest_old_key)"
  fi
  for name in $(list_running_control_planes); do
    HEALTH_REASON="waiting for the API server on ${name} to announce itself in ${CONF[CLUSTER]}"
    if retry "${ANNOUNCEMENT_SECONDS}" 1 is_announced_in_new_etcd "${name}" "${old_revision}"; then
      has_switched_peer=yes
    else
      hint="Run this on ${name}: $(print_bundle_command_of "${name}" stop --accept-downtime)"
      fail_check "the API server on ${name} is running, but does not use ${CONF[CLUSTER]}" "${hint}"
      return 0
    fi
  done
  if ! read_key_from_members "${newest_key:-AA==}"; then
    fail_check "the members do not serve reads as one cluster" "Run this on each member: ${SUDO}${CONF[HEALTH_COMMAND]}"
  elif [[ ${has_switched_peer} == yes ]]; then
    pass_check_by_default snapshot "another control plane has already switched"
  elif [[ -z ${newest_key} ]]; then
    hint="Start it. If you are sure that the snapshot was taken after all API servers had stopped, run: "
    fail_check "$(describe_silent_old_etcd), so the snapshot cannot be compared with it" \
      "${hint}$(print_bundle_command --ignore snapshot)"
  elif [[ $(list_response_keys "${HTTP_BODY}") != "${newest_key} ${old_revision} "* ]]; then
    fail_check "${CONF[CLUSTER]} lacks the last write of the previous etcd (revision ${old_revision})" \
      "$(print_stale_snapshot_hint)"
  fi
  pass_check_by_default snapshot "the members have the last write of the previous etcd (revision ${old_revision})"
}

# Prints how to replace the members' data with a current snapshot.
print_stale_snapshot_hint() {
  printf 'The members were restored from a snapshot that was taken before all API servers had stopped.\n'
  printf 'Take a new one here: %s\n' "$(print_bundle_command snapshot "final-$(timestamp).db")"
  printf 'Then roll back each member (%s), and run its bundle with the new snapshot.' \
    "$(print_bundle_command_of HOST rollback)"
}
