# shellcheck shell=bash
# What the shared steps need from a control plane.

# Stops kubelet for repair_image_store, which then kills the Pods.
# Arguments: the state of kubelet, for mark_store_reset.
stop_pods_for_repair() {
  local kubelet_activity=$1
  mark_store_reset "${kubelet_activity}" || refuse "cannot write to ${CONF[CONTAINERD_ROOT]}"
  control_unit kubelet.service stop || fail "cannot stop kubelet" "Reboot this host, then run the bundle again."
}

# Tells the operator how to wait for the Pods that kubelet starts after repair_image_store.
wait_for_pods_after_repair() {
  log_info "kubelet is starting the Pods again. To wait for the API server, run: $(print_api_server_wait_command)"
}

# Imports the bundled images that the container runtime lacks, and pins all of them against garbage collection.
import_images() {
  local image
  if ((${#IMAGE_ARCHIVES[@]} == 0)); then
    return 0
  fi
  locate_image_archives
  import_archives
  while read -r _ image; do
    pin_image "${image}"
  done < <(list_bundled_images)
}

# Does nothing, because a control plane has no member whose database a rollback could lose.
keep_open_database() {
  return 0
}
