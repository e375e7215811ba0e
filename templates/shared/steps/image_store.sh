# shellcheck shell=bash
# Replacement of a damaged image store of the bundle's containerd. Members and control planes share this code.
#
# containerd reuses the layers that it has unpacked, and running containers keep them from being deleted, so importing
# the images again repairs nothing. The store has to be replaced while no container runs. A damaged store is of no use,
# so this is not part of a transaction. A mark in the store lets the next run finish an interrupted replacement.

REPAIR_SUMMARY='' # What a repeated run of an installed bundle has repaired, for its final message.

# Replaces the image store if it is damaged, and starts the Pods again. Does nothing otherwise. Exits on failure.
# Globals: REPAIR_SUMMARY
repair_image_store() {
  local kubelet_activity
  find_store_damage kubelet_activity || return 0
  replace_image_store "${kubelet_activity}"
  if [[ ${kubelet_activity} != inactive* ]]; then
    control_unit kubelet.service start || fail "kubelet did not start" \
      "Check its log: ${SUDO}journalctl -u kubelet -n 50"
    wait_for_pods_after_repair
  fi
  finish_store_replacement
}

# Finds out whether the image store has to be replaced.
# Arguments: result variable, which gets the state that kubelet had before the repair began.
# Globals: sets RUNTIME_FAULT.
# Returns: 1 if the image store is intact or cannot be checked.
find_store_damage() {
  local _result=$1
  if ! is_live_system || ! has_managed_binaries || [[ ! -f ${CONTAINERD_UNIT} ]]; then
    return 1
  fi
  if [[ -f ${CONF[CONTAINERD_ROOT]}/${STORE_RESET_MARK} ]]; then
    read_text "${CONF[CONTAINERD_ROOT]}/${STORE_RESET_MARK}" "${_result}"
    RUNTIME_FAULT='an earlier repair of the image store was interrupted'
    return 0
  fi
  find_runtime_fault
  [[ ${IS_STORE_DAMAGED} == yes ]] || return 1
  # A missing runc or shim causes the same errors, and the install restores those.
  has_installed_runtime_binaries || return 1
  printf -v "${_result}" '%s' "$(systemctl is-active kubelet.service 2> /dev/null || true)"
}

# Stops all Pods, and imports the images into a new store. Call finish_store_replacement afterward. Exits on failure.
# Arguments: the result of find_store_damage.
replace_image_store() {
  local kubelet_activity=$1
  log_info "Repairing the container runtime: ${RUNTIME_FAULT}"
  require_images_for_new_store
  stop_pods_for_repair "${kubelet_activity}"
  reset_image_store || fail "cannot replace the image store in ${CONF[CONTAINERD_ROOT]}" \
    "Reboot this host, then run the bundle again."
  run_containerd restart
  import_images
}

# Records that the image store has been replaced.
# Globals: sets REPAIR_SUMMARY.
finish_store_replacement() {
  clear_store_reset_mark
  REPAIR_SUMMARY='the image store was replaced'
  log_info "The damaged store is in ${CONF[CONTAINERD_ROOT]}/${DAMAGED_STORE_DIR}. You can delete that directory."
}

# Exits unless every image of this host's static Pods can be imported into an empty store. Nothing is stopped before.
require_images_for_new_store() {
  local image archive size_bytes size_kib=0 shortage
  local -a unlocated=()
  locate_items "${IMAGE_ARCHIVES[@]}"
  require_embedded_items "${IMAGE_ARCHIVES[@]}"
  for image in $(list_pod_images) $(list_static_pod_images); do
    if ! archive=$(find_archive_of_image "${image}"); then
      refuse "this bundle cannot repair the image store, because its payload lacks ${image}" \
        "Run the bundle of the installed change, $(installed_conf_value CHANGE)." \
        "If that is this bundle, add the image to \`images\` in the specification, renew, and run the new bundle."
    elif [[ -z ${ITEM_SOURCE[${archive}]-} && " ${unlocated[*]} " != *" ${archive} "* ]]; then
      unlocated+=("${archive}")
    fi
  done
  if ((${#unlocated[@]} > 0)); then
    refuse "the repair needs these image archives: ${unlocated[*]#images/}$(describe_item_search)" \
      "$(print_payload_hint "${unlocated[@]}")"
  fi
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    parse_number size_bytes "${ITEM_SIZE[${archive}]}" || true
    # An archive is copied, stored and unpacked.
    size_kib=$((size_kib + 3 * size_bytes / 1024))
  done
  shortage=$(describe_space_shortage "${CONF[CONTAINERD_ROOT]}" "${size_kib}")
  if [[ -n ${shortage} ]]; then
    refuse "the repair needs ${shortage}" "Free up space on that file system."
  fi
}

# Prints the images in the static Pod manifests on this host, one per line.
list_static_pod_images() {
  sed -nE 's/^ *-? *image: *"?([A-Za-z0-9._:@\/-]+)"? *$/\1/p' -- "${POD_MANIFEST%/*}"/*.yaml 2> /dev/null || true
}
