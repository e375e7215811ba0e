# shellcheck shell=bash
# The files that bundlegen shares with the site: the manifests, the serving certificate and kubeadm's configuration.
#
# They are not journaled like the bundle's own files, because restoring a backup would undo the site's later edits.

# These copies of kubeadm's configuration are in the state directory, where nobody else edits them.
readonly WANTED_CONFIG=kubeadm-wanted.yaml   # That of the installed bundle.
readonly APPLIED_CONFIG=kubeadm-applied.yaml # That which was last applied to this control plane, if it is known.

IS_KUBEADM_FILE_EDITED=no # Whether the site has edited kubeadm's configuration file on this control plane.

# Prints the directory in which this run saves what it replaces. kubelet would run a copy next to a manifest.
print_previous_versions_dir() {
  printf '%s/previous/%(%Y%m%dT%H%M%SZ)T-%d' "${HOST_STATE_DIR}" "${RUN_STARTED_AT}" "$$"
}

# Saves a copy of a file that this run is about to replace. Exits on failure.
save_previous_version() {
  local file=$1 dir
  dir=$(print_previous_versions_dir)
  if ! mkdir -p -- "${dir}" || ! cp -- "${file}" "${dir}/" \
    || ! flush_paths "${dir}/${file##*/}" "${dir}" "${dir%/*}" "${HOST_STATE_DIR}"; then
    die "${EXIT_UNHEALTHY}" "cannot save a copy of ${file##*/} in ${dir}" \
      "Free up disk space, then run this command again."
  fi
}

# Atomically replaces the content of a file, or of the target of a symbolic link. The mode, the owner and the SELinux
# label stay. Exits on failure.
# Arguments:
#   The file; the file with the new content.
overwrite_site_file() {
  local file source=$2 staged_file
  file=$(readlink -f -- "$1")
  # kubelet ignores hidden files in its manifest directory.
  staged_file=${file%/*}/.${file##*/}.bundlegen
  if ! cp --archive --remove-destination -- "${file}" "${staged_file}" || ! cat -- "${source}" > "${staged_file}" \
    || ! flush_paths "${staged_file}" || ! mv -fT -- "${staged_file}" "${file}" || ! flush_paths "${file%/*}"; then
    rm -f -- "${staged_file}"
    die "${EXIT_UNHEALTHY}" "cannot write ${file}" \
      "Free up disk space or make the file writable, then run this command again."
  fi
}

# Replaces a file after saving a copy of it. Exits on failure.
# Arguments:
#   The file; the file with the new content.
replace_site_file() {
  local file=$1 source=$2
  save_previous_version "${file}"
  overwrite_site_file "${file}" "${source}"
  log_effect "updated ${file}; its previous version is in $(print_previous_versions_dir)"
}

# Excludes kubeadm's configuration file from the bundle's files if the site has edited it on a control plane. From
# then on, only `link` changes it.
# Globals:
#   Sets IS_KUBEADM_FILE_EDITED, and changes ENTRY_PATH.
exclude_edited_kubeadm_file() {
  local file=${CONF[KUBEADM_CONFIG]} index
  if [[ ! -r ${file} || ! -r ${HOST_STATE_DIR}/bundle/bundle.conf ]] || ! is_control_plane; then
    return 0
  fi
  load_installation_history
  if ! has_known_content "${file}" && parse_number index "${ENTRY_INDEX[${file}]-}"; then
    IS_KUBEADM_FILE_EDITED=yes
    # A relative path is one that stays in the payload.
    ENTRY_PATH[index]=files${file}
  fi
}

# Records the wanted configuration in the open transaction, and the applied one if there is no record of it yet. Call
# it before the bundle's files are installed.
record_kubeadm_config() {
  local wanted applied=${CONF[STATE_DIR]}/${APPLIED_CONFIG}
  local -a files
  get_payload_path "${CONF[KUBEADM_CONFIG]}" wanted
  files=("${CONF[STATE_DIR]}/${WANTED_CONFIG}" 0600 root:root "${wanted}")
  if [[ ${IS_UPDATE} == no ]] || ! is_control_plane; then
    files+=("${applied}" 0600 root:root "${wanted}")
  elif [[ ! -f ${applied} && -f ${CONF[KUBEADM_CONFIG]} && ${IS_KUBEADM_FILE_EDITED} == no ]]; then
    # Release 0.6 and earlier kept no record, and their steps applied the installed file.
    files+=("${applied}" 0600 root:root "${CONF[KUBEADM_CONFIG]}")
  fi
  write_files "${files[@]}"
}

# Returns 0 if the installed bundle has other Kubernetes settings than those last applied, apart from the version.
has_unapplied_settings() {
  local wanted=${HOST_STATE_DIR}/${WANTED_CONFIG} applied=${HOST_STATE_DIR}/${APPLIED_CONFIG}
  [[ -f ${wanted} && -f ${applied} ]] || return 1
  [[ $(list_config_settings < "${wanted}") != "$(list_config_settings < "${applied}")" ]]
}
