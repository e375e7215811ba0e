# shellcheck shell=bash
# The step before the preflight checks that finds the binaries and images which this host lacks.

# Locates the missing items, and unpacks the binaries into a temporary directory so that the checks can run them. This
# reports nothing but a damaged bundle: the checks `binaries` and `image-file` judge the result.
# Globals: those of locate_items, find_outdated_binaries and unpack_binaries.
gather_payload() {
  if [[ -n $(list_missing_tools dd gzip head tar) ]]; then
    return 0
  fi
  stage_binaries
  locate_image_archives
}

# Unpacks the binaries that have to be installed, if all of them can be found and there is room for them.
stage_binaries() {
  local path checksum
  if ! has_managed_binaries || ((EUID != 0)) || [[ -n ${UNPACKED_BINARIES_DIR} ]]; then
    return 0
  fi
  find_outdated_binaries
  ((${#OUTDATED_BINARIES[@]} > 0)) || return 0
  locate_items "${OUTDATED_BINARIES[@]}"
  require_embedded_items "${OUTDATED_BINARIES[@]}"
  if [[ -n $(list_unlocated_items "${OUTDATED_BINARIES[@]}")$(describe_binary_space_shortage) ]]; then
    return 0
  fi
  unpack_binaries "${OUTDATED_BINARIES[@]}" || return 0
  cache_binary_checksums "${UNPACKED_BINARIES_DIR}"/*
  for path in "${OUTDATED_BINARIES[@]}"; do
    get_binary_checksum "${UNPACKED_BINARIES_DIR}/${path##*/}" checksum
    if [[ ${checksum} != "${ENTRY_SHA[${ENTRY_INDEX[${path}]}]}" ]]; then
      die "${EXIT_DAMAGED}" "cannot read an intact copy of ${path##*/} from ${ITEM_SOURCE[${path}]}" \
        "Nothing was changed. Copy that file to a local disk, and run the bundle again."
    fi
  done
  activate_unpacked_binaries
}

# Locates the image archives that the container runtime lacks. Exits if an embedded archive is damaged.
locate_image_archives() {
  local archive
  local -a archives=()
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if [[ ${ITEM_PLACE[${archive}]} == bundle ]] || ! has_archive_images "${archive}"; then
      archives+=("${archive}")
    fi
  done
  locate_items "${archives[@]}"
  require_embedded_items "${archives[@]}"
}
