# shellcheck shell=bash
# The settings that this control plane would lose if kubeadm wrote its manifests and the ConfigMap again.
#
# Three versions are compared in the private directory: `live`, `wanted`, and `applied`, which is what kubeadm makes of
# the configuration that was last applied. A live setting that is in neither of the others is the site's own.

# Prints a kubeadm configuration with a given version, and with the port that the API server has now. The specification
# has no field for the port, or for an advertised address other than the host's.
# Arguments:
#   The configuration file; the version.
print_config_for_host() {
  local file=$1 version=$2 address applied_address
  local -a edits=(-e "s/^kubernetesVersion: .*/kubernetesVersion: ${version}/"
    -e "s/^  bindPort: .*/  bindPort: $(print_api_server_port)/")
  address=$(read_api_server_flag advertise-address)
  applied_address=$(read_yaml_field "${HOST_STATE_DIR}/${APPLIED_CONFIG}" localAPIEndpoint.advertiseAddress)
  if [[ ${address} =~ ^[0-9a-fA-F.:]+$ && ${address} != "${applied_address}" ]]; then
    edits+=(-e "s/^  advertiseAddress: .*/  advertiseAddress: '${address}'/")
  fi
  sed "${edits[@]}" -- "${file}"
}

# Exports the proxy variables that the site has given a component, because kubeadm copies them from its own environment
# into the manifests (kubernetes cmd/kubeadm/app/util/env.go). Call it in a subshell, after list_live_settings.
export_proxy_variables() {
  local component=$1 path value applied=''
  if [[ -f ${HOST_STATE_DIR}/${APPLIED_CONFIG} ]]; then
    applied=$(list_config_settings < "${HOST_STATE_DIR}/${APPLIED_CONFIG}")
  fi
  while IFS=$'\t' read -r path value; do
    if [[ ${applied} != *"${path}"* && ${path} =~ \.extraEnvs\[([A-Za-z]+_(proxy|PROXY))\]\.value$ ]]; then
      export "${BASH_REMATCH[1]}=${value}"
    fi
  done < "${PRIVATE_TMP_DIR}/live/${component}.settings"
}

# Prints the ClusterConfiguration in a file as kubeadm stores it: with its defaults, and in its newest API version.
print_complete_config() {
  local file=$1
  run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config migrate --old-config "${file}" | sed '1,/^---/d'
}

# Writes the live settings to the directory `live`, with one file for each component and one for the ConfigMap.
# Returns:
#   1 on failure.
list_live_settings() {
  local component init_configuration api_version
  for component in $(list_components); do
    write_private_file "live/${component}.settings" \
      list_pod_settings "${component}" "${STATIC_POD_DIR}/${component}.yaml" || return 1
  done
  # Without an InitConfiguration, kubeadm would look for a default route and a container runtime.
  api_version=$(flatten_yaml <<< "${STORED_CONFIG}" | sed -nE 's|^apiVersion\t([a-z0-9./]+)$|\1|p')
  init_configuration=$(sed "s|^apiVersion: .*|apiVersion: ${api_version}|; /^---/q" \
    -- "${HOST_STATE_DIR}/${WANTED_CONFIG}")
  write_private_file live/config printf '%s\n' "${init_configuration}" "${STORED_CONFIG}" || return 1
  print_complete_config "${PRIVATE_TMP_DIR}/live/config" | write_private_file live/stored.settings list_config_settings
}

# Writes what kubeadm makes of a configuration to a directory: the manifests, stored.yaml, and the settings of each.
# Every component and the ConfigMap keep the version that they have.
# Arguments:
#   The directory's name in the private directory; the configuration file.
# Returns:
#   1 on failure.
generate_settings() {
  local name=$1 file=$2 dir=${PRIVATE_TMP_DIR}/$1 component version stored_version
  stored_version=$(print_stored_version)
  for component in $(list_components); do
    version=$(print_component_version "${component}")
    write_private_file "${name}/config" print_config_for_host "${file}" "${version:-${stored_version}}" || return 1
    # The directory is mounted over kubelet's for kubeadm alone.
    # shellcheck disable=SC2016 # The inner shell expands these arguments.
    (
      export_proxy_variables "${component}"
      run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- \
        bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase control-plane "$3" --config "$1/config"' \
        kubeadm "${dir}" "${STATIC_POD_DIR}" "${component#kube-}" > /dev/null
    ) || return 1
    write_private_file "${name}/${component}.settings" list_pod_settings "${component}" "${dir}/${component}.yaml" \
      || return 1
  done
  write_private_file "${name}/config" print_config_for_host "${file}" "${stored_version}" || return 1
  write_private_file "${name}/stored.yaml" print_complete_config "${dir}/config" || return 1
  write_private_file "${name}/stored.settings" list_config_settings < "${dir}/stored.yaml"
}

# Writes the three versions to the private directory. Call load_stored_config first. Exits on failure.
collect_settings() {
  local errors
  if ! errors=$(list_live_settings 2>&1); then
    refuse "cannot read the current settings: ${errors}" "Correct that manifest or the ConfigMap."
  elif ! errors=$(generate_settings wanted "${HOST_STATE_DIR}/${WANTED_CONFIG}" 2>&1); then
    refuse "kubeadm cannot use the bundle's configuration: ${errors}" \
      "Correct kubernetesVersion or controlPlane in the specification, and build the next change."
  elif ! generate_settings applied "${HOST_STATE_DIR}/${APPLIED_CONFIG}" 2> /dev/null; then
    # Without this version, every live setting counts as the site's own.
    rm -rf -- "${PRIVATE_TMP_DIR}/applied"
    ln -s -- wanted "${PRIVATE_TMP_DIR}/applied"
  fi
}

# Prints the site's own settings that the wanted version lacks. The removal of a flag is such a setting too.
list_lost_settings() {
  local name
  for name in $(list_components) stored; do
    awk -F '\t' -v name="${name}" '
      FILENAME == ARGV[1] { applied[$0]; next }
      FILENAME == ARGV[2] { wanted[$0]; if ($0 in applied && $1 ~ /\.extraArgs\[/) absent[$1]; next }
      { delete absent[$1] }
      !($0 in applied) && !($0 in wanted)
      END {
        for (flag in absent) {
          gsub(/^.*\[|\].*$/, "", flag)
          if (name != "stored") print name ".yaml: the removal of --" flag
        }
      }' "${PRIVATE_TMP_DIR}"/{applied,wanted,live}/"${name}.settings"
  done | sort -u
}

# Returns 0 if the wanted settings differ from the live ones.
# Arguments:
#   A component, or `stored` for the ConfigMap.
has_other_settings() {
  local name=$1
  [[ $(< "${PRIVATE_TMP_DIR}/wanted/${name}.settings") != "$(< "${PRIVATE_TMP_DIR}/live/${name}.settings")" ]]
}
