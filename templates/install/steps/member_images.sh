# shellcheck shell=bash
# The steps of a member's install that provide its container images.

# Imports the bundle's missing images, and pins the etcd and sandbox images. Does nothing with --root.
import_images() {
  local image
  is_live_system || return 0
  import_archives
  get_etcd_image image
  pin_image "${image}"
  pin_image "$(sandbox_image)"
}

# Imports the images of an installed bundle again if the container runtime has lost any of them.
# No new journal is needed, because the journal of the original install already lists them.
# Globals: REPAIR_SUMMARY
reimport_missing_images() {
  local image_id name missing_images=''
  if ! is_live_system || [[ -z $(list_bundled_images) ]] || ! wait_for_runtime; then
    return 0
  fi
  while read -r image_id name; do
    if ! image_digest "${name}" > /dev/null || is_in_unfinished_import "${image_id}" "${name}"; then
      missing_images+=" ${name}"
    fi
  done < <(list_bundled_images)
  [[ -n ${missing_images} ]] || return 0
  locate_image_archives
  clear_verdicts
  run_checks image-file
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_PREFLIGHT}"
  for name in ${missing_images}; do
    if has_bundled_image "${name}"; then
      log_info "The image ${name} is missing from the container runtime."
      REPAIR_SUMMARY='the missing images were imported again'
    fi
  done
  import_images
}

# Repairs the image store of an installed member, unless this bundle is older than the installed one.
repair_member_image_store() {
  local installed_number bundle_number
  if has_managed_binaries && is_same_member_installed && ! has_interrupted_transaction \
    && parse_number installed_number "$(installed_conf_value CHANGE_NUMBER)" \
    && parse_number bundle_number "${CONF[CHANGE_NUMBER]}" && ((bundle_number >= installed_number)); then
    repair_image_store
  fi
}

# Replaces the damaged image store of a member that is down. Before the install, such damage cannot be seen if
# containerd does not run either. The later steps start kubelet.
repair_idle_image_store() {
  local kubelet_activity
  if ! has_managed_binaries || [[ ! -d ${CONF[CONTAINERD_ROOT]}/io.containerd.content.v1.content/blobs ]]; then
    return 0
  fi
  if [[ -z $(list_etcd_pids) ]] && find_store_damage kubelet_activity; then
    replace_image_store "${kubelet_activity}"
    finish_store_replacement
  fi
}

# Stops kubelet and etcd for repair_image_store. Exits if the gate refuses.
# Arguments: the state of kubelet, for mark_store_reset.
stop_pods_for_repair() {
  local kubelet_activity=$1
  if ! can_stop_member image_repair; then
    STOP_ERROR="the repair restarts etcd, but ${STOP_ERROR}"
    refuse_stop
  fi
  keep_open_database
  mark_store_reset "${kubelet_activity}" || refuse "cannot write to ${CONF[CONTAINERD_ROOT]}"
  stop_kubelet_and_etcd || fail "etcd did not stop" "Reboot this host, then run the bundle again."
}

# Waits for etcd after repair_image_store has started kubelet. The rest of the run reports an unhealthy member.
wait_for_pods_after_repair() {
  log_info "Waiting for etcd (at most ${SECONDS_TO_WAIT} s) ..."
  reset_etcd_exit_count
  wait_for_etcd_health waiting || true
}
