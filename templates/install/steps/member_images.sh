# shellcheck shell=bash
# The steps of a member's install that provide its container images.

REPAIR_SUMMARY='' # What a repeated run of an installed bundle has repaired, for its final message.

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
  log_info "These images are missing from the container runtime:${missing_images}"
  locate_image_archives
  clear_verdicts
  run_checks image-file
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_PREFLIGHT}"
  import_images
  REPAIR_SUMMARY='the missing images were imported again'
}
