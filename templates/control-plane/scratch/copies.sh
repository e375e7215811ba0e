# shellcheck shell=bash
# Copies in the private directory.

# Copies a file to the private directory, with its mode, owner and times.
# Arguments:
#   The file; the name of the copy.
copy_to_private_dir() {
  local file=$1 name=$2
  cp --archive -- "${file}" "${PRIVATE_TMP_DIR:?}/${name}"
}
