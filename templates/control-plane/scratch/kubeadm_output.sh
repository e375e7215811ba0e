# shellcheck shell=bash
# The manifests and the ConfigMap that kubeadm would write for a configuration, generated in the private directory.

# Writes what kubeadm makes of a configuration to a directory: the three manifests, and stored.yaml. Each component
# keeps the version that it has.
# Arguments:
#   The directory's name in the private directory; the configuration file; the version for everything else.
# Returns:
#   1 on failure.
generate_files() {
  local name=$1 file=$2 default_version=$3 dir=${PRIVATE_TMP_DIR}/$1 component version
  for component in "${COMPONENTS[@]}"; do
    version=$(print_component_version "${component}")
    write_private_file "${name}/config" print_config_for_host "${file}" "${version:-${default_version}}" || return 1
    # kubeadm alone sees this directory in place of its own. Without the Kubernetes CA's key, it would otherwise insist
    # on every certificate and kubeconfig of a first control plane (kubernetes cmd/kubeadm/app/cmd/init.go).
    # shellcheck disable=SC2016 # The inner shell expands these arguments.
    (
      export_proxy_variables "${component}"
      run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- \
        bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase control-plane "$3" --config "$1/config"' \
        kubeadm "${dir}" "${STATIC_POD_DIR%/*}" "${component#kube-}" > /dev/null
    ) || return 1
    write_private_file "${name}/${component}.yaml" print_manifest_for_ca "${dir}/manifests/${component}.yaml" \
      "${file}" || return 1
  done
  write_private_file "${name}/config" print_config_for_host "${file}" "${default_version}" || return 1
  write_private_file "${name}/stored.yaml" print_complete_config "${dir}/config"
}

# Prints a kubeadm configuration with a given version, and with the port that the API server has now. The specification
# has no field for the port, or for an advertised address other than the host's.
# Arguments:
#   The configuration file; the version.
print_config_for_host() {
  local file=$1 version=$2 address applied_address
  local -a edits=(-e "s/^kubernetesVersion: .*/kubernetesVersion: ${version}/"
    -e "s/^  bindPort: .*/  bindPort: $(print_api_server_port)/")
  address=$(read_api_server_flag advertise-address)
  applied_address=$(read_yaml_field "$(print_applied_config_path)" localAPIEndpoint.advertiseAddress)
  if [[ ${address} =~ ^[0-9a-fA-F.:]+$ && ${address} != "${applied_address}" ]]; then
    edits+=(-e "s/^  advertiseAddress: .*/  advertiseAddress: '${address}'/")
  fi
  sed "${edits[@]}" -- "${file}"
}

# Exports the proxy variables that the site has given a component, because kubeadm copies them from its own environment
# into the manifests (kubernetes cmd/kubeadm/app/util/env.go). Call it in a subshell, after list_live_settings.
export_proxy_variables() {
  local live=${PRIVATE_TMP_DIR}/live/$1.settings path value applied='' applied_file
  [[ -f ${live} ]] || return 0
  applied_file=$(print_applied_config_path)
  if [[ -f ${applied_file} ]]; then
    applied=$(list_config_settings < "${applied_file}")
  fi
  while IFS=$'\t' read -r path value; do
    if [[ ${applied} != *"${path}"* && ${path} =~ \.extraEnvs\[([A-Za-z]+_(proxy|PROXY))\]\.value$ ]]; then
      export "${BASH_REMATCH[1]}=${value}"
    fi
  done < "${live}"
}

# Prints a generated manifest as kubeadm would write it if it saw this host's PKI directory. Without the CA's key, it
# turns off the controller manager's signing (kubernetes cmd/kubeadm/app/phases/controlplane/manifests.go).
# Arguments:
#   The manifest; the configuration file, whose own values of those flags stay.
print_manifest_for_ca() {
  local manifest=$1 config=$2 flag script=''
  if [[ -f ${CONF[PKI_DIR]}/ca.crt && ! -e ${CONF[PKI_DIR]}/ca.key ]]; then
    for flag in cluster-signing-cert-file cluster-signing-key-file; do
      if ! grep -qF -e "${flag}" -- "${config}"; then
        script+="s/(--${flag}=).*/\\1/;"
      fi
    done
  fi
  sed -E "${script}" -- "${manifest}"
}

# Prints the ClusterConfiguration in a file as kubeadm stores it: with its defaults, and in its newest API version.
print_complete_config() {
  local file=$1
  run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config migrate --old-config "${file}" | sed '1,/^---/d'
}
