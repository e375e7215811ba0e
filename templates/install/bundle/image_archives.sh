# shellcheck shell=bash
# The image archives: compressed pieces in the bundle's file or one beside it, or unpacked with the payload.

IMAGES_OPTION=''  # --images
IMAGE_ARCHIVES=() # the archives, relative to the payload
declare -A ARCHIVE_OFFSET=() ARCHIVE_SIZE=() ARCHIVE_SHA=()
ARCHIVE_SOURCE_FILE=''     # the file that holds the pieces; empty: none was found
ARCHIVE_SOURCE_OFFSET=0    # where in it the first one begins
ARCHIVE_SEARCH_PATHS=()    # where a file beside the bundle was looked for
MISMATCHED_IMAGES_FILES=() # those that are not this bundle's

# images/PIECES, which MANIFEST vouches for. The copy left on the host has none.
load_archive_index() {
  local line path pattern='^([A-Za-z0-9._@+-]+) (0|[1-9][0-9]{0,14}) ([1-9][0-9]{0,14}) ([0-9a-f]{64})$'
  [[ -f ${PAYLOAD_DIR}/images/PIECES ]] || return 0
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} =~ ${pattern} ]] || die_damaged_bundle "images/PIECES has a line that cannot be understood"
    path=images/${BASH_REMATCH[1]}
    IMAGE_ARCHIVES+=("${path}")
    ARCHIVE_OFFSET[${path}]=${BASH_REMATCH[2]} ARCHIVE_SIZE[${path}]=${BASH_REMATCH[3]} ARCHIVE_SHA[${path}]=${BASH_REMATCH[4]}
  done < "${PAYLOAD_DIR}/images/PIECES"
}

# FILE START ARCHIVE: its compressed bytes, where the first piece begins at START of FILE.
read_compressed_archive() {
  dd if="$1" bs=1M iflag=skip_bytes,count_bytes,fullblock skip="$(($2 + ${ARCHIVE_OFFSET[$3]}))" \
    count="${ARCHIVE_SIZE[$3]}" status=none
}

# ARCHIVE: as the bundle has it, compressed or not.
read_archive() {
  if [[ -f ${PAYLOAD_DIR}/$1 ]]; then cat -- "${PAYLOAD_DIR}/$1"; else read_compressed_archive "${ARCHIVE_SOURCE_FILE}" "${ARCHIVE_SOURCE_OFFSET}" "$1"; fi
}

archive_checksum() {
  if [[ -f ${PAYLOAD_DIR}/$1 ]]; then printf '%s' "${ENTRY_SHA[${ENTRY_INDEX[$1]}]}"; else printf '%s' "${ARCHIVE_SHA[$1]}"; fi
}

# FILE [START]: does it hold the pieces of this bundle?
is_matching_images_file() {
  local archive sum
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    sum=$(read_compressed_archive "$1" "${2-0}" "${archive}" 2> /dev/null | sha256sum) || return 1
    [[ ${sum%% *} == "${ARCHIVE_SHA[${archive}]}" ]] || return 1
  done
}

# Damaged images on board end the run.
locate_image_archives() {
  local folder place
  ARCHIVE_SOURCE_FILE='' ARCHIVE_SOURCE_OFFSET=0 ARCHIVE_SEARCH_PATHS=() MISMATCHED_IMAGES_FILES=()
  if [[ -z ${CONF[IMAGES_FILE]} ]]; then
    [[ -z ${IMAGES_OPTION} ]] || die_usage "--images: this bundle brings its images itself"
    ARCHIVE_SOURCE_FILE=${BUNDLE_FILE} ARCHIVE_SOURCE_OFFSET=${BUNDLE_IMAGES_OFFSET}
    # what was unpacked is compared with MANIFEST
    [[ -f ${PAYLOAD_DIR}/${IMAGE_ARCHIVES[0]-} ]] || is_matching_images_file "${ARCHIVE_SOURCE_FILE}" "${ARCHIVE_SOURCE_OFFSET}" \
      || die_damaged_bundle "its images are missing, or not as images/PIECES says"
    return 0
  fi
  [[ -z ${IMAGES_OPTION} ]] || ARCHIVE_SEARCH_PATHS=("${IMAGES_OPTION}")
  [[ -n ${IMAGES_OPTION} ]] || for folder in "${BUNDLE_FILE%/*}" "${CALLER_PWD%/}" "${ROOT}${GOLDEN_IMAGE_DIR}"; do
    place=${folder}/${CONF[IMAGES_FILE]}
    [[ " ${ARCHIVE_SEARCH_PATHS[*]} " == *" ${place} "* ]] || ARCHIVE_SEARCH_PATHS+=("${place}")
  done
  for place in "${ARCHIVE_SEARCH_PATHS[@]}"; do
    [[ -e ${place} ]] || continue
    if is_matching_images_file "${place}"; then
      ARCHIVE_SOURCE_FILE=${place}
      return 0
    fi
    MISMATCHED_IMAGES_FILES+=("${place}")
  done
}

check_image_file() {
  local archive missing=no
  [[ -n ${CONF[IMAGES_FILE]} && -z ${ARCHIVE_SOURCE_FILE} ]] || return 0
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    has_archive_images "${archive}" || missing=yes
  done
  [[ ${missing} == no ]] || fail_check \
    "${CONF[IMAGES_FILE]} is missing, which holds the images of this bundle; looked for: ${ARCHIVE_SEARCH_PATHS[*]}${MISMATCHED_IMAGES_FILES[0]+; damaged, or of other bundles: ${MISMATCHED_IMAGES_FILES[*]}}" \
    "Put that of this change beside the bundle, or name it: --images FILE."
}
