# shellcheck shell=bash
# The `plan` verb.

# Prints the files that an install would create or replace. File contents, and therefore keys, are never shown.
do_plan() {
  local index
  collect_desired_files ''
  if ! has_missing_files; then
    log_info "Nothing would change: this bundle is already installed."
  fi
  # MISSING_FILES has four elements per file: path, mode, owner and source.
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    if [[ -e ${MISSING_FILES[index]} ]]; then
      log_info "replace  ${MISSING_FILES[index]} (the current file is backed up)"
    else
      log_info "new      ${MISSING_FILES[index]} (${MISSING_FILES[index + 1]} ${MISSING_FILES[index + 2]})"
    fi
  done
  if is_switch_needed; then
    print_switch_plan
  fi
  log_info "This was only a plan. Nothing was changed."
}

# Prints what the switch does besides installing the bundle's files.
print_switch_plan() {
  local path
  for path in "${CONF[STATIC_POD_MANIFEST]}" "${CONF[PKI_DIR]}/etcd/ca.key"; do
    if [[ -e ${path} ]]; then
      log_info "remove   ${path} (the current file is backed up)"
    fi
  done
  log_info "change   the etcd flags in ${API_SERVER_MANIFEST}, and the etcd section of the kubeadm-config ConfigMap"
  log_info "restart  kube-apiserver, kube-controller-manager, kube-scheduler and kubelet"
}
