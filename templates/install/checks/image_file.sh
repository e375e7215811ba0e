# shellcheck shell=bash
# The preflight check of a separate images file.

# Implements the preflight check `image-file`: fails if the separate images file was not found and the runtime lacks
# any of its images.
check_image_file() {
  local archive is_needed=no message
  if [[ -z ${CONF[IMAGES_FILE]} ]]; then
    pass_check_by_default image-file "this bundle does not need a separate images file"
    return 0
  elif [[ -n ${ARCHIVE_SOURCE_FILE} ]]; then
    pass_check_by_default image-file "${ARCHIVE_SOURCE_FILE} matches this bundle"
    return 0
  fi
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if ! has_archive_images "${archive}"; then
      is_needed=yes
    fi
  done
  if [[ ${is_needed} == no ]]; then
    pass_check_by_default image-file "${CONF[IMAGES_FILE]} is not needed, because the runtime already has its images"
    return 0
  fi
  message="cannot find ${CONF[IMAGES_FILE]}, which contains this bundle's images"
  message+="; searched: ${ARCHIVE_SEARCH_PATHS[*]}"
  if ((${#MISMATCHED_IMAGES_FILES[@]} > 0)); then
    message+="; these files are damaged or belong to another change: ${MISMATCHED_IMAGES_FILES[*]}"
  fi
  fail_check "${message}" \
    "Copy ${CONF[IMAGES_FILE]} from the change directory to the bundle's directory, or use --images FILE."
}
