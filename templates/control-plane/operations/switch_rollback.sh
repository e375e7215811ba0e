# shellcheck shell=bash
# The return of an API server to the previous etcd, after `stop` or after the switch.
#
# The journal of the switch restores the parked manifest with the previous flags. The API server starts after that.

ROLLBACK_HEALTH_ERROR='' # Set if the API server is not ready after a rollback.
HAS_ASKED_MEMBERS=no     # Whether require_no_switched_peer has looked for the other API servers in the new etcd.
IS_NEW_ETCD_SILENT=no    # Whether no member has answered then.

# Exits unless the operator has stopped the switched API servers and accepts the loss of their writes.
# Arguments:
#   The journal directories to roll back, newest first.
require_safe_switch_rollback() {
  local FILES_IN_PLACE=yes stop_command rollback_command
  stop_command=$(print_bundle_command stop --accept-downtime)
  rollback_command=$(print_bundle_command rollback --discard-writes)
  # An interrupted rollback has passed these checks.
  if has_journal_entry "${*: -1}" undo && [[ ${VERB} == "${PENDING_VERB}" ]]; then
    return 0
  fi
  if [[ ${VERB} == uninstall ]]; then
    if is_api_server_parked || has_api_server_manifest; then
      refuse "the API server on this host has been switched to ${CONF[CLUSTER]}, and needs the installed files" \
        "To return to the previous etcd, follow the rollback plan in the first change's CHANGE.md." \
        "To retire this control plane instead, run: kubectl delete node ${CONF[HOST]}" \
        "Then run this command on this host: ${SUDO}rm $(print_api_server_manifest_path)"
    fi
  elif [[ ${DISCARDS_WRITES} == no ]]; then
    refuse "the previous etcd lacks everything that Kubernetes has written to ${CONF[CLUSTER]} since the switch" \
      "To return to it and lose those writes, first run this on every control plane: ${stop_command}" \
      "Then run: ${rollback_command}"
  elif has_api_server_manifest || ! has_api_server_ended; then
    refuse "the API server on this host still uses ${CONF[CLUSTER]}" \
      "First run this on every control plane: ${stop_command}"
  else
    require_no_switched_peer
  fi
}

# Exits if the API server of another control plane may serve from the new etcd, because clients would then see two
# different clusters. The rollback of a switch calls this twice: before it gives up the key for the members, and again
# when it has the credentials for the previous etcd back.
# Globals:
#   Sets HAS_ASKED_MEMBERS.
require_no_switched_peer() {
  local name
  for name in $(list_running_control_planes); do
    require_unswitched_peer "${name}"
  done
  HAS_ASKED_MEMBERS=yes
}

# Exits unless a running API server uses the previous etcd, as far as that can be known. One that is starting or not
# ready announces itself nowhere, so its absence from the new etcd proves nothing.
# Arguments:
#   The control plane's name.
require_unswitched_peer() {
  local name=$1 seconds=${ANNOUNCEMENT_SECONDS} must_be_listed=no HEALTH_REASON
  HEALTH_REASON="waiting for the API server on ${name} to announce itself"
  if is_switch_needed && has_api_server_announcements && find_old_etcd false; then
    must_be_listed=yes seconds=0
  fi
  if [[ ${HAS_ASKED_MEMBERS} == no ]]; then
    if ! has_bundle_keys; then
      must_be_listed=yes
    elif retry "${seconds}" 1 is_announced_in_new_etcd "${name}" "$(print_old_revision)"; then
      refuse_to_start_beside "${name}" "uses ${CONF[CLUSTER]}"
    elif [[ " ${HTTP_STATUS_BY_MEMBER[*]} " != *' 200 '* ]]; then
      IS_NEW_ETCD_SILENT=yes
    fi
  fi
  if [[ ${must_be_listed} == yes ]]; then
    retry "${ANNOUNCEMENT_SECONDS}" 1 is_announced_in_old_etcd "${name}" \
      || refuse_to_start_beside "${name}" "was not found in the previous etcd and may use ${CONF[CLUSTER]}"
  elif is_switch_needed && [[ ${IS_NEW_ETCD_SILENT} == yes ]]; then
    refuse_to_start_beside "${name}" "may use ${CONF[CLUSTER]}, and neither cluster can be asked about that"
  elif is_switch_needed; then
    # A stacked etcd regains its quorum only through this rollback, so a refusal would prolong the outage.
    warn "cannot tell which etcd the API server on ${name} uses, because neither cluster lists it" \
      "If it has been switched and not rolled back, run this there now:
  $(print_bundle_command_of "${name}" stop --accept-downtime)"
  fi
}

# Returns 0 if the API server of a control plane announces itself in the previous etcd.
# Arguments:
#   The control plane's name.
is_announced_in_old_etcd() {
  local name=$1
  find_old_etcd true && grep -qxF -e "${CONTROL_PLANE_ADDRESS[${name}]}" < <(list_old_etcd_api_servers)
}

# Exits because of the API server of another control plane.
# Arguments:
#   The control plane's name; what is known about its API server.
refuse_to_start_beside() {
  local name=$1 finding=$2
  die "${EXIT_PREFLIGHT}" "the API server on ${name} ${finding}, so the one on this host stays stopped" \
    "To complete the move, run this on this host: $(print_bundle_command)" \
    "To roll it back, first run this on ${name}: $(print_bundle_command_of "${name}" stop --accept-downtime)"
}

# Prints the revision of the old etcd's last write, or 0 if this host is switched or the old etcd does not respond.
print_old_revision() {
  local newest_key
  if is_switch_needed && find_old_etcd true && newest_key=$(print_newest_old_key); then
    printf '%s' "${newest_key#* }"
  else
    printf 0
  fi
}

# Keeps an uninstall from restoring the manifest of a stacked etcd, which would serve stale data, and saves a copy.
# Call load_rollback_state first.
# Globals:
#   Changes ORIGINAL_FILES.
# Returns:
#   1 if the copy cannot be saved.
keep_stacked_etcd_stopped() {
  local path=${CONF[STATIC_POD_MANIFEST]}
  if [[ -f ${ORIGINAL_FILES[${path}]-} ]]; then
    save_edited_copy "${ORIGINAL_FILES[${path}]}" "${path}" || return 1
    ORIGINAL_FILES[${path}]=absent
  fi
}

# Makes the rollback of a switch restore only the etcd flags of the parked manifest, which the site may have edited
# since. If that cannot be done safely, the rollback restores the entire file. Call load_rollback_state first.
# Globals:
#   Changes ORIGINAL_FILES.
keep_edits_since_switch() {
  local manifest=${PARKED_API_SERVER_MANIFEST} backup=${ORIGINAL_FILES[${PARKED_API_SERVER_MANIFEST}]-}
  [[ -f ${manifest} && -f ${backup} ]] || return 0
  create_private_dir
  if copy_to_private_dir "${backup}" unlinked.yaml \
    && write_private_file unlinked.yaml replace_link_flags "${manifest}" "$(list_api_server_flags "${backup}")"; then
    ORIGINAL_FILES[${manifest}]=${PRIVATE_TMP_DIR}/unlinked.yaml
  else
    warn "cannot edit ${manifest} safely, so it returns to its state before the switch" \
      "Make your later edits again. A copy is in ${HOST_STATE_DIR}/edited."
  fi
}

# Starts the API server if a rollback has left it stopped and configured for the previous etcd.
# Globals:
#   Sets ROLLBACK_HEALTH_ERROR.
start_api_server_after_rollback() {
  local last_host=${CONTROL_PLANES[-1]}
  if [[ ${VERB} != rollback ]] || ! is_switch_needed || ! is_api_server_parked; then
    return 0
  fi
  require_no_switched_peer
  trap 'on_signal 2' INT
  start_api_server
  if [[ -e ${CONF[STATIC_POD_MANIFEST]} && ${CONF[HOST]} != "${last_host}" ]] && ! find_old_etcd false; then
    log_info "The stacked etcd needs the other control planes for its quorum. Roll them back next, ${last_host} last."
  elif ! wait_for_api_server; then
    ROLLBACK_HEALTH_ERROR='the API server has been started on the previous etcd, but is not ready'
    log_error "${ROLLBACK_HEALTH_ERROR}" "Check that the previous etcd is running and has quorum." \
      "$(print_component_log_hint kube-apiserver)"
    return 0
  fi
  restart_api_clients
  if [[ ${DISCARDS_WRITES} == yes ]]; then
    log_info "Restart kubelet on every node, and every other client that watches, because the revision has fallen."
  fi
  log_info "The API server uses the previous etcd again."
}
