# shellcheck shell=bash
# Decompression of an image archive in the background, while the install is busy with other steps.
#
# This only saves time. If it is skipped or fails, import_archive reads the compressed archive from the bundle.

readonly MAX_PREFETCH_GROWTH=5       # The decompressed copy is cut off at about this multiple of the compressed size.
readonly PREFETCH_MARGIN_KIB=1048576 # The free space to leave for the journal, the backups and the image store.

PREFETCHED_ARCHIVE='' # The archive that start_archive_prefetch decompresses.
PREFETCH_JOB=''       # The process ID of that job, until it has been waited for.

# Starts to decompress an image archive into the state directory. Does nothing if disk space is short, or if the
# archive is already unpacked or comes from a shared images file, for which MANIFEST has no checksum.
# Arguments: the archive's path in the payload.
# Globals: sets PREFETCHED_ARCHIVE and PREFETCH_JOB.
start_archive_prefetch() {
  local archive=$1 compressed_bytes max_bytes free_kib
  local -a df_lines
  if [[ -f ${PAYLOAD_DIR}/${archive} || -z ${ENTRY_INDEX[${archive}]+x} ]]; then
    return 0
  fi
  parse_number compressed_bytes "${ARCHIVE_SIZE[${archive}]}" || return 0
  max_bytes=$((compressed_bytes * MAX_PREFETCH_GROWTH + 65536))
  mapfile -t df_lines < <(df --block-size=1K --output=avail -- "${HOST_STATE_DIR}")
  parse_number free_kib "${df_lines[1]//[[:space:]]/}" || return 0
  # The image store may be on the same file system, and needs up to twice the size of the copy.
  ((free_kib >= 3 * max_bytes / 1024 + PREFETCH_MARGIN_KIB)) || return 0
  at_exit discard_prefetched_archive
  { read_archive "${archive}" | decompress_archive "${archive}" | head -c "${max_bytes}" || true; } \
    2> /dev/null > "${HOST_STATE_DIR}/archive" 9>&- &
  PREFETCH_JOB=$!
  PREFETCHED_ARCHIVE=${archive}
}

# Waits until the job of start_archive_prefetch has ended, if there is one.
# Globals: PREFETCH_JOB
wait_for_archive_prefetch() {
  if [[ -n ${PREFETCH_JOB} ]]; then
    wait "${PREFETCH_JOB}" || true
  fi
  PREFETCH_JOB=''
}

# Deletes the decompressed copy if the run did not import it. A job that is still running does not hold the host lock,
# so it is left to finish writing to the deleted file.
discard_prefetched_archive() {
  rm -f -- "${HOST_STATE_DIR}/archive"
}

# Tests whether the state directory holds a complete, decompressed copy of an archive.
# Arguments: the archive's path in the payload.
has_prefetched_archive() {
  local archive=$1 copy=${HOST_STATE_DIR}/archive
  [[ ${archive} == "${PREFETCHED_ARCHIVE}" && -f ${copy} ]] || return 1
  [[ $(print_stream_checksum < "${copy}") == "${ENTRY_SHA[${ENTRY_INDEX[${archive}]}]}" ]]
}
