# shellcheck shell=bash
# Access to the bundle's image archives. They are stored compressed, one after another, in the bundle file or in a
# separate images file. They may also have been unpacked with the payload.

IMAGES_OPTION=''  # --images
IMAGE_ARCHIVES=() # the paths of the archives, relative to the payload

# The position, size and checksum of each compressed archive, by path.
declare -A ARCHIVE_OFFSET=() ARCHIVE_SIZE=() ARCHIVE_SHA=()

ARCHIVE_SOURCE_FILE=''     # the file that contains the compressed archives; empty if none was found
ARCHIVE_SOURCE_OFFSET=0    # the byte offset of the first archive in that file
ARCHIVE_SEARCH_PATHS=()    # the locations that were searched for a separate images file
MISMATCHED_IMAGES_FILES=() # the files in those locations that do not match this bundle

# Loads the index of image archives, images/PIECES, whose checksum is in MANIFEST. Does nothing if there is no index, as
# in the installer's copy on the host.
# Globals: fills IMAGE_ARCHIVES, ARCHIVE_OFFSET, ARCHIVE_SIZE and ARCHIVE_SHA.
load_archive_index() {
  local line archive offset size
  local pattern='^([A-Za-z0-9._@+-]+) (0|[1-9][0-9]{0,14}) ([1-9][0-9]{0,14}) ([0-9a-f]{64})$'
  [[ -f ${PAYLOAD_DIR}/images/PIECES ]] || return 0
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} =~ ${pattern} ]] || die_damaged_bundle "images/PIECES contains a malformed line"
    archive=images/${BASH_REMATCH[1]}
    IMAGE_ARCHIVES+=("${archive}")
    parse_number offset "${BASH_REMATCH[2]}"
    ARCHIVE_OFFSET[${archive}]=${offset}
    parse_number size "${BASH_REMATCH[3]}"
    ARCHIVE_SIZE[${archive}]=${size}
    ARCHIVE_SHA[${archive}]=${BASH_REMATCH[4]}
  done < "${PAYLOAD_DIR}/images/PIECES"
}

# Writes the compressed bytes of one archive to standard output.
# Arguments: the file that contains the archives, the byte offset of the first archive in it, archive path.
read_compressed_archive() {
  local file=$1 base_offset archive=$3
  parse_number base_offset "$2" || return 1
  dd if="${file}" bs=1M iflag=skip_bytes,count_bytes,fullblock \
    skip="$((base_offset + ${ARCHIVE_OFFSET[${archive}]}))" count="${ARCHIVE_SIZE[${archive}]}" status=none
}

# Writes an archive to standard output: the unpacked file if the payload has one, and otherwise the compressed bytes.
# Call locate_image_archives first.
# Arguments: archive path.
read_archive() {
  local archive=$1
  if [[ -f ${PAYLOAD_DIR}/${archive} ]]; then
    cat -- "${PAYLOAD_DIR}/${archive}"
  else
    read_compressed_archive "${ARCHIVE_SOURCE_FILE}" "${ARCHIVE_SOURCE_OFFSET}" "${archive}"
  fi
}

# Prints the expected SHA-256 checksum of the bytes that read_archive produces.
# Arguments: archive path.
archive_checksum() {
  local archive=$1
  if [[ -f ${PAYLOAD_DIR}/${archive} ]]; then
    printf '%s' "${ENTRY_SHA[${ENTRY_INDEX[${archive}]}]}"
  else
    printf '%s' "${ARCHIVE_SHA[${archive}]}"
  fi
}

# Tests whether a file contains all of this bundle's archives, with the correct checksums.
# Arguments: file, optional byte offset of the first archive (0).
is_matching_images_file() {
  local file=$1 base_offset=${2-0} archive checksum
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    checksum=$(read_compressed_archive "${file}" "${base_offset}" "${archive}" 2> /dev/null | print_stream_checksum) \
      || return 1
    [[ ${checksum} == "${ARCHIVE_SHA[${archive}]}" ]] || return 1
  done
}

# Finds and verifies the file that contains the image archives. Exits if embedded archives are damaged. A missing
# separate file is not an error here, because the runtime may already have the images; check_image_file decides that.
# Globals: sets ARCHIVE_SOURCE_FILE, ARCHIVE_SOURCE_OFFSET, ARCHIVE_SEARCH_PATHS and MISMATCHED_IMAGES_FILES.
locate_image_archives() {
  ARCHIVE_SOURCE_FILE='' ARCHIVE_SOURCE_OFFSET=0 ARCHIVE_SEARCH_PATHS=() MISMATCHED_IMAGES_FILES=()
  if [[ -z ${CONF[IMAGES_FILE]} ]]; then
    use_embedded_archives
  else
    search_for_images_file
  fi
}

# Selects the archives that are embedded in the bundle, and exits if they are missing or damaged.
# Globals: sets ARCHIVE_SOURCE_FILE and ARCHIVE_SOURCE_OFFSET.
use_embedded_archives() {
  [[ -z ${IMAGES_OPTION} ]] || die_usage "--images cannot be used: this bundle has no separate images file"
  ARCHIVE_SOURCE_FILE=${BUNDLE_FILE}
  ARCHIVE_SOURCE_OFFSET=${BUNDLE_IMAGES_OFFSET}
  # verify_payload has already checked unpacked archives against MANIFEST.
  if [[ -f ${PAYLOAD_DIR}/${IMAGE_ARCHIVES[0]-} ]]; then
    return 0
  fi
  if ! is_matching_images_file "${ARCHIVE_SOURCE_FILE}" "${ARCHIVE_SOURCE_OFFSET}"; then
    die_damaged_bundle "its image archives are missing or do not match the checksums in images/PIECES"
  fi
}

# Selects the first separate images file that matches this bundle. Only --images is tried if it was given.
# Globals: sets ARCHIVE_SOURCE_FILE if a file matches; appends to ARCHIVE_SEARCH_PATHS and MISMATCHED_IMAGES_FILES.
search_for_images_file() {
  local dir candidate
  if [[ -n ${IMAGES_OPTION} ]]; then
    ARCHIVE_SEARCH_PATHS=("${IMAGES_OPTION}")
  else
    for dir in "${BUNDLE_FILE%/*}" "${CALLER_PWD%/}" "${ROOT}${GOLDEN_IMAGE_DIR}"; do
      candidate=${dir}/${CONF[IMAGES_FILE]}
      if [[ " ${ARCHIVE_SEARCH_PATHS[*]} " != *" ${candidate} "* ]]; then
        ARCHIVE_SEARCH_PATHS+=("${candidate}")
      fi
    done
  fi
  for candidate in "${ARCHIVE_SEARCH_PATHS[@]}"; do
    [[ -e ${candidate} ]] || continue
    if is_matching_images_file "${candidate}"; then
      ARCHIVE_SOURCE_FILE=${candidate}
      return 0
    fi
    MISMATCHED_IMAGES_FILES+=("${candidate}")
  done
}
