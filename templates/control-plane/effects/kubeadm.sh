# shellcheck shell=bash
# The commands with which kubeadm changes this host or the cluster.

# Runs `kubeadm upgrade` with the proxy variables that the components have. Call list_live_settings first.
# Arguments:
#   Those of that command.
run_kubeadm_upgrade() {
  require_effect kubeadm-upgrade
  local component
  log_info "Running kubeadm upgrade $*"
  (
    for component in $(list_components); do
      export_proxy_variables "${component}"
    done
    exec kubeadm upgrade "$@"
  ) || return 1
  log_effect "ran kubeadm upgrade $*"
}

# Stores the cluster's shared certificates in a Secret for two hours.
# Arguments:
#   kubeadm's configuration file.
# Outputs:
#   kubeadm's messages, of which the last line is the key to that Secret.
upload_certificates() {
  require_effect join-token
  local config=$1
  kubeadm init phase upload-certs --upload-certs --config "${config}"
}

# Creates a bootstrap token, and prints the `kubeadm join` command that uses it.
create_join_token() {
  require_effect join-token
  kubeadm token create --print-join-command
}
