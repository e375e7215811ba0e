# shellcheck shell=bash
# The switch of an existing API server to this etcd cluster, whose first change restores the data of the previous one.
#
# `stop` parks the API server's manifest. `install` then changes the files, including the parked manifest, in one
# transaction. The API server starts only after the commit, because its first write makes a rollback lose data. From
# there on, a failure leaves everything in place, and the next run continues. The old etcd's data is never touched.

readonly SWITCH_FINISHED_FILE=switch-finished # In the state directory. It exists once nothing remains to be done.

# Returns 0 if this bundle belongs to a first change that restores the snapshot of another etcd cluster.
is_moving_in() {
  [[ ${CONF[MOVES_IN]} == yes ]]
}

# Returns 0 if this bundle's change is the newest one on this host.
is_move_in_installed() {
  [[ $(installed_conf_value CHANGE) == "${CONF[CHANGE]}" ]]
}

# Returns 0 if this bundle has yet to switch the API server on this host.
is_switch_needed() {
  is_moving_in && uses_other_etcd
}

# Returns 0 if this bundle has yet to stop the API server, so that a refusal costs no downtime.
is_stop_ahead() {
  is_switch_needed && has_api_server_manifest
}

# Returns 0 if one of the given journal directories records a committed switch.
has_switch_journal() {
  local dir
  for dir in "$@"; do
    if has_journal_entry "${dir}" switched && has_journal_entry "${dir}" commit; then
      return 0
    fi
  done
  return 1
}

# Returns 0 if the API server on this host has been switched, and so may have written to this cluster.
is_switched() {
  local -a journals
  mapfile -t journals < <(list_undoable_journals)
  has_switch_journal "${journals[@]}"
}

# Returns 0 if the switch is committed, but its remaining steps have not completed or `stop` has run since.
is_switch_unfinished() {
  [[ ! -s ${HOST_STATE_DIR}/${SWITCH_FINISHED_FILE} ]] && is_switched
}

# Prints how to finish the switch.
print_finish_switch_hint() {
  printf 'To finish it, run the bundle of the first change again: %s %s.run' "${RUN}" "${CONF[HOST]}"
}

# Implements `stop`: stops the API server, before the final snapshot or before the rollback of a switch.
# With --snapshot, it then takes the final snapshot.
do_stop() {
  take_lock
  recover_interrupted_run
  if ! is_moving_in || ! { is_switch_needed || is_switched; }; then
    refuse "stop precedes a switch from another etcd cluster, and this bundle has none to make on this host" \
      "To stop the API server for another reason, run: mv ${API_SERVER_MANIFEST} ${PARKED_API_SERVER_MANIFEST}"
  elif is_switched && ! is_move_in_installed; then
    refuse "a newer change was installed after the switch" \
      "Roll back the newer changes first: ${INSTALLED_COMMAND} rollback --to ${CONF[CHANGE]}"
  elif [[ ${ACCEPTS_DOWNTIME} == no ]]; then
    refuse "the Kubernetes API is unavailable from the last stop until the first switch or rollback" \
      "Running Pods are not affected. To continue, run: ${RUN} ${CONF[HOST]}.run -- stop --accept-downtime"
  fi
  if [[ -n ${SNAPSHOT_FILE} ]]; then
    require_last_api_server
    require_possible_snapshot
  fi
  if is_switched || ! has_api_server_manifest; then
    require_known_static_pods
  fi
  if is_switched; then
    write_state_file "${HOST_STATE_DIR}/${SWITCH_FINISHED_FILE}" '' || refuse "cannot write to ${HOST_STATE_DIR}"
  elif has_api_server_manifest; then
    begin_phase preflight
    require_preflight_pass
  fi
  begin_phase stop
  stop_api_server
  write_receipt 0 stopped
  if is_switched; then
    log_info "To start it again on ${CONF[CLUSTER]}, run: ${RUN} ${CONF[HOST]}.run"
  else
    log_info "To cancel the move and start it again, run: ${RUN} ${CONF[HOST]}.run -- rollback"
  fi
  log_info "The API server is stopped."
  if [[ -n ${SNAPSHOT_FILE} ]]; then
    save_old_etcd_snapshot
  fi
}

# Exits if the API server of another control plane is running, because the final snapshot would lack its writes.
require_last_api_server() {
  local name
  capture_first_line name list_running_control_planes
  if [[ -n ${name} ]]; then
    refuse "the API server on ${name} must be stopped before the final snapshot" \
      "Run this on ${name} first: ${RUN} ${name}.run -- stop --accept-downtime"
  fi
}

# Installs the bundle and switches the stopped API server to this cluster.
switch_api_server() {
  local old_ca_key=${CONF[PKI_DIR]}/etcd/ca.key
  if has_api_server_manifest || ! has_api_server_ended; then
    require_known_static_pods
    refuse "the API server on this host still uses the previous etcd, and must be stopped before the final snapshot" \
      "Follow CHANGE.md. The downtime starts with: ${RUN} ${CONF[HOST]}.run -- stop --accept-downtime"
  fi
  begin_phase preflight
  unseal_keys
  require_preflight_pass

  log_info "Switching ${CONF[HOST]} (${CONF[ADDRESS]}) to ${CONF[CLUSTER]} ..."
  create_private_dir
  write_private_file kube-apiserver.yaml print_linked_manifest "${PARKED_API_SERVER_MANIFEST}"
  open_transaction
  journal_append switched
  # finish_switch changes these files. They come first, so that a rollback starts the old etcd after restoring its CA.
  back_up_files "${CONF[STATIC_POD_MANIFEST]}" "${CONF[STATE_DIR]}/${SWITCH_FINISHED_FILE}"
  install_images_and_files
  write_files "${PARKED_API_SERVER_MANIFEST}" 0600 root:root "${PRIVATE_TMP_DIR}/kube-apiserver.yaml"
  # kubeadm would try to issue certificates with this key, which does not belong to the new CA.
  if [[ -e ${old_ca_key} ]]; then
    remove_files "${old_ca_key}"
  fi
  commit_transaction
  close_transaction
  finish_switch
}

# Does the steps after the commit, each of which can be repeated. Exits with EXIT_UNHEALTHY if one fails.
finish_switch() {
  local retry_hint="Nothing was rolled back, because the API server may have written to ${CONF[CLUSTER]}."
  retry_hint+=$'\n'$(print_finish_switch_hint)
  trap 'on_signal 2' INT
  trap 'on_signal 15' TERM
  begin_phase start
  if [[ -e ${CONF[STATIC_POD_MANIFEST]} ]]; then
    if ! rm -f -- "${CONF[STATIC_POD_MANIFEST]}" || ! flush_paths "${CONF[STATIC_POD_MANIFEST]%/*}"; then
      die "${EXIT_UNHEALTHY}" "cannot remove ${CONF[STATIC_POD_MANIFEST]}" "${retry_hint}"
    fi
    log_effect "removed ${CONF[STATIC_POD_MANIFEST]}, which stops the previous etcd; its data stays in place"
  fi
  start_api_server
  wait_for_api_server || die "${EXIT_UNHEALTHY}" "the API server is not ready" "${API_SERVER_LOG_HINT}" "${retry_hint}"
  begin_phase configure
  restart_api_clients
  link_stored_config "${retry_hint}"
  offer_next_keys
  write_receipt 0 installed
  if ! write_state_file "${HOST_STATE_DIR}/${SWITCH_FINISHED_FILE}" "$(timestamp)"$'\n'; then
    die "${EXIT_UNHEALTHY}" "cannot write to ${HOST_STATE_DIR}" "${retry_hint}"
  fi
  log_info "The API server on this host now uses ${CONF[CLUSTER]}."
  log_info "Installed. To check this host's health, run: ${CONF[HEALTH_COMMAND]}"
}

# Prints what the switch does besides installing the bundle's files.
print_switch_plan() {
  local path
  for path in "${CONF[STATIC_POD_MANIFEST]}" "${CONF[PKI_DIR]}/etcd/ca.key"; do
    if [[ -e ${path} ]]; then
      log_info "remove   ${path} (the current file is backed up)"
    fi
  done
  log_info "change   the etcd flags in ${API_SERVER_MANIFEST}, and the etcd section of the kubeadm-config ConfigMap"
  log_info "restart  kube-apiserver, kube-controller-manager, kube-scheduler and kubelet"
}
