# shellcheck shell=bash
# The preflight check that the images which this host lacks can be read from somewhere.

# Checks that the bundle or another file contains every image archive that this host needs.
# Requires: locate_image_archives.
check_image_file() {
  local archive
  local -a unlocated=()
  for archive in $(list_unlocated_items "${IMAGE_ARCHIVES[@]}"); do
    if is_archive_required "${archive}"; then
      unlocated+=("${archive}")
    fi
  done
  if ((${#unlocated[@]} > 0)); then
    fail_check "cannot find these image archives: ${unlocated[*]#images/}$(describe_item_search)" \
      "$(print_payload_hint "${unlocated[@]}")"
  elif [[ -n $(list_unlocated_items "${IMAGE_ARCHIVES[@]}") ]] && ! list_runtime_images > /dev/null; then
    record_unlisted_by_runtime image-file
  fi
  pass_check_by_default image-file "no image archive is missing"
}
