# shellcheck shell=bash
# The comparison of the versions of the settings that collect_settings has written. scratch/settings.sh explains them.

# Prints what the site has changed by hand, and what the wanted version would undo.
list_lost_settings() {
  local name
  for name in $(list_components) stored; do
    list_site_values "${name}"
    if [[ ${name} != stored ]]; then
      list_flags_removed_by_site "${name}"
    fi
  done | drop_known_defaults | sort -u
}

# Prints the live settings that are in no other version. They come neither from kubeadm nor from a specification.
# Arguments:
#   A component, or `stored` for the ConfigMap.
list_site_values() {
  local name=$1
  filter_settings not-in "${name}" wanted < "$(print_settings_path "${name}" live)" \
    | filter_settings not-in "${name}" applied wanted \
    | filter_settings not-in "${name}" written applied wanted
}

# Prints a line for each flag that the live manifest lacks, although all other versions agree on its value.
# Arguments:
#   The component.
list_flags_removed_by_site() {
  local component=$1
  filter_settings in "${component}" applied wanted < "$(print_settings_path "${component}" wanted)" \
    | filter_settings in "${component}" written applied wanted \
    | drop_paths_of "$(print_settings_path "${component}" live)" \
    | sed -nE "s/^[^\\t]*\\.extraArgs\\[([^]]*)\\].*/${component}.yaml: the removal of --\\1/p"
}

# Copies the settings on standard input that a version has with the same value, or else all the others.
# Arguments:
#   `in` or `not-in`; the arguments of print_settings_path.
filter_settings() {
  local selector=$1
  # With an empty list, grep would exit without reading its input, which fails the pipeline.
  awk -v selection="${selector}" '
    FILENAME == ARGV[1] { listed[$0]; next }
    ($0 in listed) == (selection == "in")' "$(print_settings_path "${@:2}")" -
}

# Copies the settings on standard input, except for those that a list has with any value.
# Arguments:
#   The file with that list.
drop_paths_of() {
  local file=$1
  awk -F '\t' 'FILENAME == ARGV[1] { listed[$1]; next } !($1 in listed)' "${file}" -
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

# Filters out the probe settings whose defaults kubeadm changed up to 1.34, if the original manifests are unknown.
# That is the case only on hosts that release 0.7 installed, so later kubeadm versions need no entry here.
drop_known_defaults() {
  if has_unknown_defaults; then
    sed -E '/: container\.(ports\[probe-port\]|.*Probe\.httpGet\.(port\t|path\t\/(healthz|livez|readyz)$))/d'
  else
    cat
  fi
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
