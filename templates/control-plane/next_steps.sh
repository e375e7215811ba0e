# shellcheck shell=bash
# The commands that the operator must run after an install. They depend on the host's state, not on the type of change.

IS_UPDATE=no # Whether a bundle of this cluster was installed on this host before this run.

# Prints the command that makes Kubernetes use the installed files, or nothing if it already uses them.
print_next_step() {
  local reconfigure_step
  if is_api_server_parked; then
    log_info "The API server on this host was stopped for a restore. Start it when the steps of that restore say so."
    return 0
  elif ! has_api_server_manifest; then
    print_bootstrap_step
    return 0
  fi
  reconfigure_step=$(print_reconfigure_step)
  if [[ -n ${reconfigure_step} ]]; then
    log_info "${reconfigure_step}"
  elif is_api_server_restart_needed; then
    log_info "Next, run this command on this host (one control plane at a time): $(print_api_server_restart_command)"
  fi
}

# Prints the command that restarts the services whose files this run has replaced, or nothing if there are none.
print_service_restart_step() {
  if [[ ${IS_UPDATE} == yes ]] && has_journaled_runtime_file; then
    log_info "Last, to use the new binaries, run this command on this host: systemctl restart containerd kubelet"
  fi
}

# Prints how to make this host a control plane: with `kubeadm init`, or by joining an existing control plane.
print_bootstrap_step() {
  local running_host first_host=${CONTROL_PLANES[0]}
  local init_command="kubeadm init --config ${CONF[KUBEADM_CONFIG]} --upload-certs"
  local join_command="${CONF[JOIN_COMMAND]} ${CONF[HOST]}"
  capture_first_line running_host list_running_control_planes
  if [[ -n ${running_host} ]]; then
    log_info "Next, to get this host's join command, run this on ${running_host}: ${join_command}"
  elif [[ -s ${CONF[PKI_DIR]}/ca.key && -s ${CONF[PKI_DIR]}/sa.key ]]; then
    log_info "This host has the keys of a Kubernetes cluster. To start a control plane with them, run: ${init_command}"
  elif has_kubernetes_data; then
    local hint="Start another control plane and join this host to it. If all of them are lost, first restore"
    hint+=" /etc/kubernetes/pki from one of them, because new keys would invalidate all existing credentials."
    warn "etcd contains the data of a Kubernetes cluster, but no other control plane is responding" \
      "${hint}"
  elif [[ ${CONF[HOST]} == "${first_host}" ]]; then
    log_info "Next, run this command on this host: ${init_command}"
  else
    log_info "Next, install the bundle for ${first_host}, and then run this on that host: ${init_command}"
    log_info "Then, to get this host's join command, run this on ${first_host}: ${join_command}"
  fi
}

# Prints the instruction for applying a changed kubeadm configuration, or nothing if it is already in effect.
# All control planes share one configuration. The first control plane uploads it, and the others then download it.
print_reconfigure_step() {
  local config=${CONF[KUBEADM_CONFIG]} first_host=${CONTROL_PLANES[0]} current_version command urls
  current_version=$(flatten_yaml < "${API_SERVER_MANIFEST}" \
    | sed -n 's/.*\.image\t.*kube-apiserver:\(v[0-9.]*\).*/\1/p')
  if is_kubeadm_config_applied "${current_version}"; then
    return 0
  fi
  # Applying the bundle's configuration would downgrade Kubernetes.
  if has_newer_api_server; then
    urls=$(list_member_client_urls | sort)
    if ! uses_current_members; then
      printf 'Next, set --etcd-servers=%s in %s.' "${urls//$'\n'/,}" "${API_SERVER_MANIFEST}"
      printf ' Then set kubernetesVersion to %s, and build the next change.' "${current_version}"
    fi
  elif [[ ${current_version} == "${CONF[KUBERNETES_VERSION]}" ]] && ! uses_current_members; then
    # kubeadm needs a working API server to store its configuration, and this one may reach no member.
    command="kubeadm init phase control-plane apiserver --config ${config} && $(print_api_server_wait_command)"
    if [[ ${CONF[HOST]} == "${first_host}" ]]; then
      command+=" && kubeadm init phase upload-config kubeadm --config ${config}"
    fi
    printf 'Next, run this command on this host: %s' "${command}"
  elif [[ ${CONF[HOST]} == "${first_host}" ]]; then
    command="kubeadm init phase upload-config kubeadm --config ${config}"
    command+=" && kubeadm init phase control-plane all --config ${config}"
    # The API server restarts, and the other control planes may need it for their own step.
    command+=" && $(print_api_server_wait_command)"
    if [[ ${current_version} != "${CONF[KUBERNETES_VERSION]}" ]]; then
      command="kubeadm upgrade apply ${CONF[KUBERNETES_VERSION]} && ${command}"
    fi
    printf 'Next, run this command on this host: %s' "${command}"
  else
    command='kubeadm upgrade node'
    if [[ ${current_version} == "${CONF[KUBERNETES_VERSION]}" ]]; then
      command+=' phase control-plane'
    fi
    printf 'Next, after %s has applied the new configuration, run on this host: %s' "${first_host}" "${command}"
  fi
}

# Returns 0 if the API server has the bundle's version and etcd endpoints, and this run left kubeadm.yaml unchanged.
# Arguments:
#   The Kubernetes version in the API server's manifest.
is_kubeadm_config_applied() {
  local current_version=$1
  [[ ${current_version} == "${CONF[KUBERNETES_VERSION]}" ]] || return 1
  uses_current_members || return 1
  if [[ ${IS_UPDATE} == yes ]] && is_journaled "${CONF[KUBEADM_CONFIG]}"; then
    return 1
  fi
}

# Returns 0 if the API server's etcd endpoints are exactly the members in this bundle.
uses_current_members() {
  [[ $(get_api_server_etcd_endpoints | tr , '\n' | sort) == "$(list_member_client_urls | sort)" ]]
}

# Prints the names of the other control planes whose API server port is open, one per line.
list_running_control_planes() {
  local name port
  port=$(print_api_server_port)
  for name in "${CONTROL_PLANES[@]}"; do
    if [[ ${name} != "${CONF[HOST]}" ]] && is_port_open "${CONTROL_PLANE_ADDRESS[${name}]}" "${port}"; then
      printf '%s\n' "${name}"
    fi
  done
}

# Prints a command that stops the API server and waits until kubelet has restarted it.
print_api_server_restart_command() {
  printf 'pkill -x kube-apiserver; %s' "$(print_api_server_wait_command)"
}

# Prints a command that waits until the API server is ready.
print_api_server_wait_command() {
  printf '%s --wait %s' "${CONF[HEALTH_COMMAND]}" "${API_SERVER_START_SECONDS}"
}
