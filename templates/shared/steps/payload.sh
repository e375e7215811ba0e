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
  local damaged
  if ! has_managed_binaries || ((EUID != 0)) || [[ -n ${UNPACKED_BINARIES_DIR} ]]; then
    return 0
  fi
  find_outdated_binaries
  ((${#OUTDATED_BINARIES[@]} > 0)) || return 0
  # Reading a binary takes long, so the first attempt trusts the names of the pieces and verifies only the copies.
  locate_items_by_name "${OUTDATED_BINARIES[@]}"
  if ! unpack_located_binaries || find_damaged_binary damaged; then
    remove_unpacked_binaries
    forget_item_locations "${OUTDATED_BINARIES[@]}"
    locate_items "${OUTDATED_BINARIES[@]}"
    require_embedded_items "${OUTDATED_BINARIES[@]}"
    unpack_located_binaries || return 0
    if find_damaged_binary damaged; then
      die "${EXIT_DAMAGED}" "cannot read an intact copy of ${damaged##*/} from ${ITEM_SOURCE[${damaged}]}" \
        "Nothing was changed. Copy that file to a local disk, and run the bundle again."
    fi
  fi
  activate_unpacked_binaries
}

# Unpacks the outdated binaries, without verifying them.
# Returns: 1 if one has not been located, or if there is no room for them.
unpack_located_binaries() {
  if [[ -n $(list_unlocated_items "${OUTDATED_BINARIES[@]}")$(describe_binary_space_shortage) ]]; then
    return 1
  fi
  unpack_binaries "${OUTDATED_BINARIES[@]}"
}

# Finds an unpacked binary that does not match its checksum in MANIFEST.
# Arguments: result variable, which gets the binary's destination.
# Returns: 1 if all of them match.
find_damaged_binary() {
  local _result=$1 _path _actual
  local -A _checksum_by_file=()
  get_binary_checksums _checksum_by_file "${UNPACKED_BINARIES_DIR}"/*
  for _path in "${OUTDATED_BINARIES[@]}"; do
    _actual=${_checksum_by_file["${UNPACKED_BINARIES_DIR}/${_path##*/}"]-}
    if [[ ${_actual} != "${ENTRY_SHA[${ENTRY_INDEX[${_path}]}]}" ]]; then
      printf -v "${_result}" '%s' "${_path}"
      return 0
    fi
  done
  return 1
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
