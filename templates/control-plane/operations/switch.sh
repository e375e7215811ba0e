# shellcheck shell=bash
# The switch of an existing API server to this etcd cluster, whose first change restores the data of the previous one.
#
# `stop` parks the API server's manifest. `install` then changes the files, including the parked manifest, in one
# transaction. The API server starts only after the commit, because its first write makes a rollback lose data. From
# there on, a failure leaves everything in place, and the next run continues. The old etcd's data is never touched.

# Installs the bundle and switches the stopped API server to this cluster.
switch_api_server() {
  local old_ca_key=${CONF[PKI_DIR]}/etcd/ca.key
  if has_api_server_manifest || ! has_api_server_ended; then
    require_known_static_pods
    refuse "the API server on this host still uses the previous etcd, and must be stopped before the final snapshot" \
      "Follow CHANGE.md. The downtime starts with: $(print_bundle_command stop --accept-downtime)"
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
    remove_stacked_etcd_manifest || die "${EXIT_UNHEALTHY}" "cannot remove ${CONF[STATIC_POD_MANIFEST]}" "${retry_hint}"
  fi
  start_api_server
  activate_installed_units
  wait_for_api_server || die "${EXIT_UNHEALTHY}" "the API server is not ready" \
    "$(print_component_log_hint kube-apiserver)" \
    "${retry_hint}"
  begin_phase configure
  restart_api_clients
  link_stored_config "${retry_hint}"
  record_written_files
  offer_next_keys
  write_receipt 0 installed
  if ! write_state_file "${HOST_STATE_DIR}/${SWITCH_FINISHED_FILE}" "$(timestamp)"$'\n'; then
    die "${EXIT_UNHEALTHY}" "cannot write to ${HOST_STATE_DIR}" "${retry_hint}"
  fi
  log_info "The API server on this host now uses ${CONF[CLUSTER]}."
  log_info "Installed. To check this host's health, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
}
