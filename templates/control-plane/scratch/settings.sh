# shellcheck shell=bash
# The settings that this control plane would lose if kubeadm wrote its manifests and the ConfigMap again.
#
# Four versions are compared in the private directory:
#
#   live     The manifests and the ConfigMap as they are.
#   wanted   What the installed kubeadm makes of the bundle's configuration.
#   applied  What it makes of the configuration that was last applied.
#   written  What kubeadm made of that at the time. Its defaults change with its version.
#
# A live setting that is in none of the others is the site's own.

SETTINGS_ERROR='' # Why collect_settings has failed.
SETTINGS_HINT=''  # The remedy.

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

# Prints the ClusterConfiguration in a file as kubeadm stores it: with its defaults, and in its newest API version.
print_complete_config() {
  local file=$1
  run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config migrate --old-config "${file}" | sed '1,/^---/d'
}

# Writes the live settings to the directory `live`, with one file for each component and one for the ConfigMap.
# Arguments:
#   The bundle's configuration file.
# Returns:
#   1 on failure.
list_live_settings() {
  local wanted=$1 component init_configuration api_version
  for component in $(list_components); do
    write_private_file "live/${component}.settings" \
      list_pod_settings "${component}" "${STATIC_POD_DIR}/${component}.yaml" || return 1
  done
  # Without an InitConfiguration, kubeadm would look for a default route and a container runtime.
  api_version=$(flatten_yaml <<< "${STORED_CONFIG}" | sed -nE 's|^apiVersion\t([a-z0-9./]+)$|\1|p')
  init_configuration=$(sed "s|^apiVersion: .*|apiVersion: ${api_version}|; /^---/q" -- "${wanted}")
  write_private_file live/config printf '%s\n' "${init_configuration}" "${STORED_CONFIG}" || return 1
  print_complete_config "${PRIVATE_TMP_DIR}/live/config" | write_private_file live/stored.settings list_config_settings
}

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

# Writes the settings of the files that a directory has next to them.
# Arguments:
#   The directory's name in the private directory.
# Returns:
#   1 on failure.
list_generated_settings() {
  local name=$1 dir=${PRIVATE_TMP_DIR}/$1 component
  for component in $(list_components); do
    if [[ -f ${dir}/${component}.yaml ]]; then
      write_private_file "${name}/${component}.settings" list_pod_settings "${component}" "${dir}/${component}.yaml" \
        || return 1
    fi
  done
  if [[ -f ${dir}/stored.yaml ]]; then
    write_private_file "${name}/stored.settings" list_config_settings < "${dir}/stored.yaml"
  fi
}

# Does the same as generate_files with the ConfigMap's version, and lists the settings of the result.
generate_settings() {
  local name=$1 file=$2
  generate_files "${name}" "${file}" "$(print_stored_version)" && list_generated_settings "${name}"
}

# Returns 0 if the state directory has a component's manifest as kubeadm wrote it for the minor version that runs now.
has_written_manifest() {
  local component=$1 recorded live
  recorded=$(print_component_version "${component}" "${HOST_STATE_DIR}/${WRITTEN_DIR}/${component}.yaml")
  live=$(print_component_version "${component}")
  [[ -n ${recorded} && ${recorded%.*} == "${live%.*}" ]]
}

# Writes what the installed kubeadm makes of the applied configuration to the directory `written`, if that kubeadm has
# the API server's minor version.
# Returns:
#   1 if it has another version, or on failure.
generate_written_files() {
  local live version PATH=${PATH} KUBEADM_VERSION=''
  # The bundle's own kubeadm may come first, before it is installed.
  if has_managed_binaries; then
    PATH=${BINARY_DIR}:${PATH}
  fi
  live=$(print_component_version kube-apiserver)
  [[ -n ${live} ]] || return 1
  kubeadm_version version
  [[ ${version%.*} == "${live%.*}" ]] || return 1
  generate_files written "$(print_applied_config_path)" "${live}" 2> /dev/null
}

# Fills the directory `written` from the state directory, or else with the installed kubeadm. It may stay incomplete.
collect_written_settings() {
  local name dir=${HOST_STATE_DIR}/${WRITTEN_DIR}
  if ! has_written_manifest kube-apiserver; then
    generate_written_files || rm -rf -- "${PRIVATE_TMP_DIR}/written"
  fi
  for name in $(list_components) stored; do
    if has_written_manifest "${name}" || [[ ${name} == stored && -f ${dir}/stored.yaml ]]; then
      write_private_file "written/${name}.yaml" cat -- "${dir}/${name}.yaml"
    fi
  done
  adopt_attempted_files
  list_generated_settings written 2> /dev/null || true
}

# Copies to the directory `written` each file that an unfinished `apply-config` has put in place, because that run may
# have ended before it could record that. Call list_live_settings first.
adopt_attempted_files() {
  local file name dir=${PRIVATE_TMP_DIR}
  for file in "${HOST_STATE_DIR}/${ATTEMPTED_DIR}"/*.yaml; do
    [[ -f ${file} ]] || return 0
    write_private_file "attempted/${file##*/}" cat -- "${file}"
  done
  list_generated_settings attempted 2> /dev/null || return 0
  for name in $(list_components) stored; do
    file=${dir}/attempted/${name}.settings
    if [[ -f ${file} && $(< "${file}") == "$(< "${dir}/live/${name}.settings")" ]]; then
      write_private_file "written/${name}.yaml" cat -- "${dir}/attempted/${name}.yaml"
    fi
  done
}

# Writes the four versions to the private directory. Call load_stored_config first.
# Arguments:
#   The bundle's configuration file.
# Globals:
#   Sets SETTINGS_ERROR and SETTINGS_HINT.
# Returns:
#   1 if the live or the wanted settings are unknown.
collect_settings() {
  local wanted=$1 errors
  if ! errors=$(list_live_settings "${wanted}" 2>&1); then
    SETTINGS_ERROR="cannot read the current settings: ${errors}"
    SETTINGS_HINT="Correct that manifest or the ConfigMap."
    return 1
  elif ! errors=$(generate_settings wanted "${wanted}" 2>&1); then
    SETTINGS_ERROR="kubeadm cannot use the bundle's configuration: ${errors}"
    SETTINGS_HINT="Correct kubernetesVersion or controlPlane in the specification, and build the next change."
    return 1
  fi
  # Without these versions, more of the live settings count as the site's own.
  generate_settings applied "$(print_applied_config_path)" 2> /dev/null || rm -rf -- "${PRIVATE_TMP_DIR}/applied"
  collect_written_settings
}

# Prints the path of a list of settings, or that of the first other version that has the list.
# Arguments:
#   A component or `stored`; the versions, in order of preference.
print_settings_path() {
  local name=$1 version
  for version in "${@:2}"; do
    [[ ! -f ${PRIVATE_TMP_DIR}/${version}/${name}.settings ]] || break
  done
  printf '%s/%s/%s.settings' "${PRIVATE_TMP_DIR}" "${version}" "${name}"
}

# Returns 0 if kubeadm has another minor version than a component whose original manifest is unknown. Its earlier
# defaults then look like the site's settings.
has_unknown_defaults() {
  local component version live
  kubeadm_version version
  for component in $(list_components); do
    live=$(print_component_version "${component}")
    if [[ ! -f ${PRIVATE_TMP_DIR}/written/${component}.settings && ${version%.*} != "${live%.*}" ]]; then
      return 0
    fi
  done
  return 1
}

# Prints the site's own settings that the wanted version lacks. The removal of a flag is such a setting too.
list_lost_settings() {
  local name
  for name in $(list_components) stored; do
    awk -F '\t' -v name="${name}" '
      FNR == 1 { version++ }
      version == 1 { written[$0]; next }
      version == 2 { applied[$0]; next }
      version == 3 { wanted[$0]; if ($0 in written && $0 in applied && $1 ~ /\.extraArgs\[/) absent[$1]; next }
      { delete absent[$1] }
      !($0 in written) && !($0 in applied) && !($0 in wanted)
      END {
        for (flag in absent) {
          gsub(/^.*\[|\].*$/, "", flag)
          if (name != "stored") print name ".yaml: the removal of --" flag
        }
      }' "$(print_settings_path "${name}" written applied wanted)" "$(print_settings_path "${name}" applied wanted)" \
      "${PRIVATE_TMP_DIR}"/{wanted,live}/"${name}.settings"
  done | drop_known_defaults | sort -u
}

# Copies the settings on standard input. Release 0.7 kept no copies of the original manifests, so on its hosts, this
# leaves out the probes that kubeadm has changed up to 1.34. Later versions need no entry here.
drop_known_defaults() {
  if has_unknown_defaults; then
    sed -E '/: container\.(ports\[probe-port\]|.*Probe\.httpGet\.(port\t|path\t\/(healthz|livez|readyz)$))/d'
  else
    cat
  fi
}

# Returns 0 if the wanted settings differ from the live ones.
# Arguments:
#   A component, or `stored` for the ConfigMap.
has_other_settings() {
  local name=$1
  [[ $(< "${PRIVATE_TMP_DIR}/wanted/${name}.settings") != "$(< "${PRIVATE_TMP_DIR}/live/${name}.settings")" ]]
}

# Prints the names of the repeated flags whose order in the wanted configuration kubeadm does not keep in a manifest.
list_reordered_flags() {
  grep -F -e $'].order\t' -- "${PRIVATE_TMP_DIR}/wanted/stored.settings" \
    | grep -vxF -f <(cat -- "${PRIVATE_TMP_DIR}"/wanted/kube-*.settings) | list_setting_names || true
}
