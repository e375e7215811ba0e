# shellcheck shell=bash
# Whether the host's kubeadm accepts the bundle's configuration.

# Validates the bundle's configuration with kubeadm, and prints its output.
# Returns: nonzero if kubeadm rejects it.
validate_kubeadm_config() {
  local config
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config validate --config "${config}" 2>&1
}
