# shellcheck shell=bash
# The collection of the versions of a control plane's settings, which facts/settings_comparison.sh compares.
#
# `apply-config` lets kubeadm write the manifests and the ConfigMap again, which drops whatever the site has edited by
# hand. To find those edits, the live settings are compared with everything that kubeadm may have written itself.
#
# Each version is a directory in the private directory:
#
#   live       The manifests and the ConfigMap as they are.
#   wanted     What the installed kubeadm makes of the bundle's configuration.
#   applied    What it makes of the configuration that was last applied.
#   written    What kubeadm made of that configuration at the time. Its defaults change with its version.
#   attempted  What an unfinished `apply-config` was about to write. This is not compared; see adopt_attempted_files.
#
# Each version has one file NAME.settings per component, and stored.settings for the ConfigMap, in the format of
# facts/settings_lists.sh. Except in `live`, each list is made from the file NAME.yaml next to it. Only `live` and
# `wanted` are always complete.

# Writes all versions to the private directory. Call load_stored_config first.
# Arguments:
#   The bundle's configuration file; result variables for the problem and for its remedy.
# Returns:
#   1 if the live or the wanted settings are unknown.
collect_settings() {
  local _wanted=$1 _problem=$2 _remedy=$3 _errors
  if ! _errors=$(list_live_settings "${_wanted}" 2>&1); then
    printf -v "${_problem}" 'cannot read the current settings: %s' "${_errors}"
    printf -v "${_remedy}" 'Correct that manifest or the ConfigMap.'
    return 1
  elif ! _errors=$(generate_settings wanted "${_wanted}" 2>&1); then
    printf -v "${_problem}" "kubeadm cannot use the bundle's configuration: %s" "${_errors}"
    printf -v "${_remedy}" 'Correct kubernetesVersion or controlPlane in the specification, and build the next change.'
    return 1
  fi
  # Without these versions, more of the live settings count as the site's own.
  generate_settings applied "$(print_applied_config_path)" 2> /dev/null || rm -rf -- "${PRIVATE_TMP_DIR}/applied"
  collect_written_settings
}

# Writes the live settings to the directory `live`, with one file for each component and one for the ConfigMap.
# Arguments:
#   The bundle's configuration file.
# Returns:
#   1 on failure.
list_live_settings() {
  local wanted=$1 component init_configuration api_version
  for component in $(list_components); do
    note_site_file "${STATIC_POD_DIR}/${component}.yaml"
    write_private_file "live/${component}.settings" \
      list_pod_settings "${component}" "${STATIC_POD_DIR}/${component}.yaml" || return 1
  done
  # Without an InitConfiguration, kubeadm would look for a default route and a container runtime.
  api_version=$(flatten_yaml <<< "${STORED_CONFIG}" | sed -nE 's|^apiVersion\t([a-z0-9./]+)$|\1|p')
  init_configuration=$(sed "s|^apiVersion: .*|apiVersion: ${api_version}|; /^---/q" -- "${wanted}")
  write_private_file live/config printf '%s\n' "${init_configuration}" "${STORED_CONFIG}" || return 1
  print_complete_config "${PRIVATE_TMP_DIR}/live/config" | write_private_file live/stored.settings list_config_settings
}

# Writes the version that the installed kubeadm makes of a configuration, for the ConfigMap's Kubernetes version.
# Arguments:
#   The version's name; the configuration file.
generate_settings() {
  local name=$1 file=$2
  generate_files "${name}" "${file}" "$(print_stored_version)" && list_generated_settings "${name}"
}

# Writes the list NAME.settings for each file NAME.yaml that a version has.
# Arguments:
#   The version's name.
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

# Writes the version `written`, as far as it is known. Each source overrides the one before it: a guess by the installed
# kubeadm, the copies in the state directory, and the files of an unfinished `apply-config`.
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
  local live version PATH=${PATH}
  local -A TOOL_VERSIONS=()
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
