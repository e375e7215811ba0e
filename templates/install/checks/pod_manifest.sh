# shellcheck shell=bash
# Checks of an etcd Pod manifest that was written or edited outside bundlegen.

# Compares the Pod manifest with the one that this bundle generates, as part of check_edits.
compare_pod_manifest() {
  local installed=${ROOT}${POD_MANIFEST} expected
  if [[ ${TASK} == renew || ! -f ${installed} ]] || is_managed_manifest || has_known_content "${POD_MANIFEST}"; then
    return 0
  fi
  # With --root, kubeadm cannot run, so the manifest is left as it is.
  if ! is_live_system && [[ ${CONF[MANIFEST_MODE]} == kubeadm ]]; then
    return 0
  fi
  # check_leftovers reports the manifest of an unrelated etcd.
  is_existing_manifest_expected || return 0
  preview_pod_manifest expected
  if [[ ${TASK} == adopt ]]; then
    warn_about_unadopted_settings "${expected}"
  elif [[ $(print_comparable_pod "${installed}") != "$(print_comparable_pod "${expected}")" ]]; then
    # They are equal if the specification now contains the edit, or if a run was killed before it wrote the record.
    report_overwritten_file "${POD_MANIFEST}" "${expected}"
  fi
}

# Generates the manifest that this bundle would install, in the private directory.
# Arguments: the variable that receives its path, or an empty string if the manifest cannot be generated.
preview_pod_manifest() {
  local _result=$1
  printf -v "${_result}" '%s' ''
  # kubeadm creates a missing data directory, and a check must not change the host.
  if [[ ${CONF[MANIFEST_MODE]} == kubeadm && ! -d ${CONF[DATA_DIR]} ]]; then
    return 0
  fi
  create_private_dir
  if generate_pod_manifest > /dev/null \
    && write_private_file preview render_restart_manifest "$(generated_manifest_path)"; then
    printf -v "${_result}" '%s' "${PRIVATE_TMP_DIR}/preview"
  fi
}

# Prints the settings in a Pod manifest other than etcd's flags. kubeadm's probes count as the longer ones.
# Arguments: manifest file.
print_pod_without_flags() {
  local manifest=$1
  normalize_pod_manifest "${manifest}" | lengthen_probes 'liveness|startup' | awk '!/^ *- --/'
}

# Prints a Pod manifest in a form that does not depend on quoting, comments or the order of etcd's flags.
# Arguments: manifest file.
print_comparable_pod() {
  local manifest=$1
  print_pod_without_flags "${manifest}"
  normalize_pod_manifest "${manifest}" | awk '/^ *- --/' | LC_ALL=C sort
}

# Warns about the parts of an adopted manifest that check_adoptable does not compare, such as volumes and resources.
# Arguments: the manifest that the specification describes, or an empty string.
warn_about_unadopted_settings() {
  local expected=$1 lost_fields
  [[ -f ${expected} ]] || return 0
  # Only the field names are reported, because the values may be secret and warnings end up in the receipt.
  lost_fields=$(
    { diff -- <(print_pod_without_flags "${POD_MANIFEST}") <(print_pod_without_flags "${expected}") || true; } \
      | sed -nE 's/^<[ -]*([A-Za-z0-9.\/-]+):.*/\1/p' | LC_ALL=C sort -u
  )
  if [[ -n ${lost_fields} ]]; then
    warn_check "these fields of ${POD_MANIFEST} differ from the specification: ${lost_fields//$'\n'/, }" \
      "They are kept during adoption, but the next change that restarts etcd will replace the whole manifest."
  fi
}

# Prints the commands that move etcd's current data to the specified data directory.
# Arguments: the directory that etcd uses now.
print_relocated_data_hint() {
  local current_dir=$1 data_dir=${CONF[DATA_DIR]} abandoned_dir
  # If only the manifest was changed, the new directory holds at most the empty database of a failed start.
  if has_wal && [[ -z ${CONF[WAL_DIR]} && ! -d ${ROOT}${current_dir}/member/wal ]]; then
    printf '%s has no WAL, but %s has one.\n' "${current_dir}" "${data_dir}"
    printf 'If a disk should be mounted at %s, mount it.\n' "${current_dir}"
    printf 'Otherwise, set the hostPath in %s back to %s.' "${POD_MANIFEST}" "${data_dir}"
    return 0
  fi
  printf -v abandoned_dir '%s/member.abandoned-%(%Y%m%dT%H%M%SZ)T' "${data_dir}" "${RUN_STARTED_AT}"
  printf 'To keep the current data, run these commands on one host at a time:\n'
  printf '  %s\n' "${SUDO}systemctl stop kubelet; ${SUDO}pkill -x etcd"
  printf '  %stimeout 20 sh -c "while pkill -0 -x etcd; do sleep 1; done" || %spkill -KILL -x etcd\n' \
    "${SUDO}" "${SUDO}"
  if [[ -e ${ROOT}${data_dir}/member ]]; then
    printf '  %s\n' "${SUDO}mv -T ${data_dir}/member ${abandoned_dir}"
  else
    printf '  %s\n' "${SUDO}mkdir -p -m 0700 ${data_dir}"
  fi
  # The member record is deleted because a restore gives the member a new ID and may lower its revision.
  printf '  %smv -T %q/member %s/member && %s\n' "${SUDO}" "${current_dir}" "${data_dir}" \
    "${SUDO}rm -f ${CONF[STATE_DIR]}/member"
  printf '  %s\n' "${SUDO}mv ${POD_MANIFEST} ${POD_MANIFEST%/*/*}/etcd.yaml.edited" "$(print_bundle_command)"
  printf 'To discard it, restore a snapshot: bundlegen restore cluster.yaml --snapshot FILE'
}

# Checks that replacing the Pod manifest does not switch etcd from its current data to an abandoned copy.
check_data_mount() {
  local data_dir
  if has_task_property moves-data; then
    record_not_applicable data-mount "this run replaces or restores the member"
  elif is_same_host_installed && data_dir=$(find_relocated_data_dir); then
    fail_check "${POD_MANIFEST} keeps etcd's data in ${data_dir}, but this bundle would switch to ${CONF[DATA_DIR]}" \
      "$(print_relocated_data_hint "${data_dir}")"
  fi
  pass_check_by_default data-mount "no Pod manifest points etcd to a data directory other than ${CONF[DATA_DIR]}"
}

# Exits if a rollback would restore a manifest that switches etcd from its current data to an abandoned copy.
# Call load_rollback_state first.
require_same_data_after_rollback() {
  local data_dir original=${ORIGINAL_FILES[${POD_MANIFEST}]-}
  if [[ -f ${original} ]] && data_dir=$(find_relocated_data_dir) \
    && [[ $(print_manifest_data_dir "${original}") != "${data_dir}" ]]; then
    refuse "${POD_MANIFEST} keeps etcd's data in ${data_dir}, but the previous manifest uses another directory" \
      "$(print_relocated_data_hint "${data_dir}")"
  fi
}
