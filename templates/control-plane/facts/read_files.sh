# shellcheck shell=bash
# The site's files that this run edits, as it has read them.

declare -A READ_CHECKSUMS=() # By path, the checksum of a site's file when this run read it in order to edit it.

# Remembers the content of a file from which this run is about to derive a new one.
note_site_file() {
  local file=$1
  READ_CHECKSUMS[${file}]=$(sha256 "${file}" || true)
}
