# shellcheck shell=bash
# The `join` verb, which prepares the join of another control plane.

# Uploads the cluster's shared certificates, creates a token, and prints the `kubeadm join` command for JOINING_HOST.
do_join() {
  local address=${CONTROL_PLANE_ADDRESS[${JOINING_HOST:--}]-} upload_output join_command encryption_file
  local config=${CONF[KUBEADM_CONFIG]}
  if [[ -z ${address} ]]; then
    die "${EXIT_USAGE}" \
      "${JOINING_HOST} is not a control plane of ${CONF[CLUSTER]}; the control planes are: ${CONF[CONTROL_PLANES]}" \
      "Add it to controlPlane.hosts, build again, and run the new bundle on this host first."
  fi
  if ! has_api_server_manifest; then
    die "${EXIT_PREFLIGHT}" "this host is not a control plane yet" \
      "Run this command on a control plane whose API server is running."
  fi

  encryption_file=$(locate_api_server_file encryption-provider-config)
  if [[ -n ${encryption_file} ]]; then
    warn "this API server has an encryption configuration, which kubeadm does not copy" \
      "Copy ${encryption_file} to ${JOINING_HOST} first. Its API server needs --encryption-provider-config too."
  fi

  # kubeadm would upload this host's etcd client certificate and key, which would then overwrite those of the joining
  # host. It skips files that do not exist, so it is given a configuration with nonexistent paths.
  create_private_dir
  if [[ -f ${HOST_STATE_DIR}/${WANTED_CONFIG} ]]; then
    config=${HOST_STATE_DIR}/${WANTED_CONFIG}
  fi
  write_private_file join.yaml \
    sed -E 's/^( *(caFile|certFile|keyFile): ).*/\1\/not\/handed\/on/' -- "${config}"
  upload_output=$(upload_certificates "${PRIVATE_TMP_DIR}/join.yaml") \
    || fail "kubeadm could not upload this control plane's certificates" "See its output above."
  join_command=$(create_join_token) \
    || fail "kubeadm could not create a bootstrap token" "See its output above."

  # Trim trailing whitespace from the command. The certificate key is the last line of the upload's output.
  join_command=${join_command%"${join_command##*[![:space:]]}"}
  join_command+=" --control-plane --certificate-key ${upload_output##*$'\n'}"
  join_command+=" --apiserver-advertise-address ${address} --node-name ${JOINING_HOST}"
  join_command+=" --cri-socket ${CONF[RUNTIME_ENDPOINT]}"
  print_output_of printf '%s\n' "${join_command}"
}
