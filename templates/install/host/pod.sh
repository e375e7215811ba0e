# shellcheck shell=bash
# The static Pod, made by kubeadm or brought by the bundle.

# After a new member has made its log, in the form for later starts.
install_pod_manifest() {
  local first text why
  create_directory "${POD_MANIFEST%/*}"
  if [[ -n ${ROOT} && ${CONF[MANIFEST_MODE]} == kubeadm ]]; then
    log_info "  ${POD_MANIFEST} is not made here: kubeadm makes it on the running host"
    return 0
  fi
  DESIRED_FILES=()
  [[ ${CONF[MANIFEST_MODE]} == kubeadm ]] || add_desired_file "${POD_MANIFEST}"
  if [[ -n ${ROOT} ]] && ! has_wal; then
    install_desired_files
    return 0
  fi
  ! has_wal || has_missing_files || ! manifest_is_current || return 0
  create_private_dir
  first=${PRIVATE_TMP_DIR}/manifests/${POD_MANIFEST##*/}
  why=$(generate_pod_manifest) || fail "kubeadm init phase etcd local failed: ${why}"
  read_text "${first}" text
  [[ ${text} == *"--initial-cluster=${CONF[INITIAL_CLUSTER]}"* ]] \
    || fail "the static Pod manifest does not name every member, and would start a cluster of its own (kubeadm#1045)"
  ! is_live_system || bootstrap_wal "${first}"
  write_private_file manifest render_restart_manifest "${first}" \
    || fail "the static Pod manifest has not one --initial-cluster and one --initial-cluster-state of ${CONF[HOST]}"
  install_with_manifest_record "${PRIVATE_TMP_DIR}/manifest" "${POD_MANIFEST}" 0600 root:root "${PRIVATE_TMP_DIR}/manifest"
}

# In PRIVATE/manifests, where kubelet does not see it.
generate_pod_manifest() {
  local source
  if [[ ${CONF[MANIFEST_MODE]} == rendered ]]; then
    get_payload_path "${POD_MANIFEST}" source
    write_private_file "manifests/${POD_MANIFEST##*/}" cat -- "${source}"
  else
    get_payload_path "${CONF[KUBEADM_CONFIG]}" source
    run_kubeadm "${POD_MANIFEST%/*}" "${source}" 2>&1
  fi
}

install_with_manifest_record() {
  local record
  create_private_dir
  build_manifest_record "$1" record
  write_private_file manifest.record printf '%s' "${record}"
  write_files "${@:2}" "${CONF[STATE_DIR]}/manifest.record" 0600 root:root "${PRIVATE_TMP_DIR}/manifest.record"
}
