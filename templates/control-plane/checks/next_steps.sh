# shellcheck shell=bash
# The commands that the operator must run after an install.

readonly ENCRYPTION_HINT="If Secrets are encrypted, the API server also needs its previous encryption configuration."

IS_UPDATE=no # Whether a bundle of this cluster was installed on this host before this run.

# Prints the next command that this change needs on this host, or nothing if there is none. That command prints the one
# after it.
print_next_step() {
  if is_api_server_parked; then
    log_info "The API server on this host was stopped for a restore. Start it when the steps of that restore say so."
    if has_link_step && [[ -z $(print_step_outcome link) ]]; then
      print_verb_step link
    fi
  elif ! has_api_server_manifest; then
    print_bootstrap_step
  else
    print_step_after install
  fi
}

# Prints the first of `link` and `apply-config` that is due.
# Arguments:
#   The verb that has just finished, and has yet to write its receipt.
print_step_after() {
  local verb=$1 step
  # Any other bundle knows nothing about the steps of the installed change.
  is_same_setting_installed CHANGE || return 0
  if [[ ${verb} != link ]] && is_link_due; then
    print_verb_step link
  elif [[ ${verb} != apply-config ]] && step=$(print_due_config_step) && [[ -n ${step} ]]; then
    print_verb_step "${step}"
  fi
}

# Prints the line that names a later step of this change.
# Arguments:
#   The verb with its options.
print_verb_step() {
  local step=$1
  log_info "Next, run this command on this host (one control plane at a time): $(print_step_command "${step}")"
}

# Prints the command that runs a later step of this change. If this run leaves its receipts on a drive, so does that.
# Arguments:
#   The verb and its options.
print_step_command() {
  if [[ -n ${BUNDLEGEN_DIRECTORY-} ]]; then
    printf '%s %q %s' "${SUDO}${RUN}" "${BUNDLE_FILE%/*}" "$*"
  elif [[ ${WRITES_BACK} == yes ]]; then
    printf '%s %q -- %s --write-back' "${SUDO}${RUN}" "${BUNDLE_FILE}" "$*"
  else
    printf '%s %s' "${INSTALLED_COMMAND}" "$*"
  fi
}

# Prints the command that sets up the first control plane.
print_init_command() {
  printf '%skubeadm init --config %s --upload-certs' "${SUDO}" "${CONF[KUBEADM_CONFIG]}"
}

# Prints how to make this host a control plane: with `kubeadm init`, or by joining an existing control plane.
print_bootstrap_step() {
  local running_host first_host=${CONTROL_PLANES[0]} init_command problem
  local join_command="${CONF[JOIN_COMMAND]} ${CONF[HOST]}"
  init_command=$(print_init_command)
  capture_first_line running_host list_answering_control_planes
  if [[ -n ${running_host} ]]; then
    log_info "Next, to get this host's join command, run this on ${running_host}: ${join_command}"
    return 0
  elif ! find_kubernetes_prefix; then
    warn "no member has answered, so it is not known whether etcd contains the data of a Kubernetes cluster" \
      "If it does, do not set up a control plane with new keys. To find out, run this bundle again later."
  fi
  if problem=$(describe_existing_cluster); then
    warn "${problem}" "$(print_existing_cluster_hint)"
  elif has_kubernetes_keys; then
    log_info "${ENCRYPTION_HINT}"
    log_info "This host has the keys of a Kubernetes cluster. To start a control plane with them, run: ${init_command}"
  elif [[ ${CONF[HOST]} == "${first_host}" ]]; then
    log_info "Next, run this command on this host: ${init_command}"
  else
    log_info "Next, install the bundle for ${first_host}, and then run this on that host: ${init_command}"
    log_info "Then, to get this host's join command, run this on ${first_host}: ${join_command}"
  fi
}

# Prints a command that waits until the API server is ready.
print_api_server_wait_command() {
  printf '%s --wait %s' "${SUDO}${CONF[HEALTH_COMMAND]}" "${API_SERVER_START_SECONDS}"
}

# Prints how to build the first change again from an edited specification.
print_rebuild_hint() {
  printf 'Then, on the workstation, withdraw the change and build again: %s' "$(print_withdraw_command)"
}

# Prints how to remove Kubernetes from this host. `kubeadm reset` empties the data directory that a local etcd's
# manifest names, or else /var/lib/etcd (kubernetes cmd/kubeadm/app/cmd/phases/reset/removeetcdmember.go).
print_reset_hint() {
  if [[ -e ${CONF[STATIC_POD_MANIFEST]} ]] || compgen -G '/var/lib/etcd/member*' > /dev/null; then
    printf 'Then stop the API server: %s\n' "${SUDO}mv ${API_SERVER_MANIFEST} /etc/kubernetes/"
    printf 'Do not reset this host with kubeadm, because that would delete the etcd data on it.'
  else
    printf 'Then run this command on this host: %s' "${SUDO}kubeadm reset"
  fi
}
