# shellcheck shell=bash
# The files that bundlegen shares with the site: the manifests, the serving certificate and kubeadm's configuration.
#
# They are not journaled like the bundle's own files, because restoring a backup would undo the site's later edits.

# Exits with EXIT_FAILED unless the installer may edit a file of the site.
require_site_file() {
  local path=$1
  if ! is_allowed_site_file "${path}"; then
    log_refused_effect "write '${path}', which is not an allowed destination"
    exit "${EXIT_FAILED}"
  fi
}

# Saves a copy of a file that this run is about to replace. Exits on failure.
save_previous_version() {
  require_effect journal
  local file=$1 dir
  dir=$(print_previous_versions_dir)
  if ! mkdir -p -- "${dir}" || ! cp -- "${file}" "${dir}/" \
    || ! flush_paths "${dir}/${file##*/}" "${dir}" "${dir%/*}" "${HOST_STATE_DIR}"; then
    die "${EXIT_UNHEALTHY}" "cannot save a copy of ${file##*/} in ${dir}" \
      "Free up disk space, then run this command again."
  fi
}

# Atomically replaces the content of a file, or of the target of a symbolic link. The mode, the owner and the SELinux
# label stay. Exits on failure, or if someone has edited the file since note_site_file.
# Arguments:
#   The file; the file with the new content.
overwrite_site_file() {
  require_effect manifests
  local file source=$2 staged_file
  require_site_file "$1"
  file=$(readlink -f -- "$1")
  # kubelet ignores hidden files in its manifest directory.
  staged_file=${file%/*}/.${file##*/}.bundlegen
  if cp --archive --remove-destination -- "${file}" "${staged_file}" && cat -- "${source}" > "${staged_file}" \
    && flush_paths "${staged_file}"; then
    if [[ -n ${READ_CHECKSUMS[$1]-} && ${READ_CHECKSUMS[$1]} != "$(sha256 "${file}")" ]]; then
      rm -f -- "${staged_file}"
      die "${EXIT_PREFLIGHT}" "$1 was edited during this run, so it was not replaced" "Run this command again."
    elif mv -fT -- "${staged_file}" "${file}" && flush_paths "${file%/*}"; then
      READ_CHECKSUMS[$1]=''
      return 0
    fi
  fi
  rm -f -- "${staged_file}"
  die "${EXIT_UNHEALTHY}" "cannot write ${file}" \
    "Free up disk space or make the file writable, then run this command again."
}

# Replaces a file after saving a copy of it. Exits on failure.
# Arguments:
#   The file; the file with the new content.
replace_site_file() {
  require_effect manifests
  local file=$1 source=$2
  save_previous_version "${file}"
  overwrite_site_file "${file}" "${source}"
  log_effect "updated ${file}; its previous version is in $(print_previous_versions_dir)"
}
