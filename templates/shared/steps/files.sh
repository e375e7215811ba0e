# shellcheck shell=bash
# The steps that install the bundle's files and remove obsolete ones.

# Writes the desired files that are absent or differ on the host.
install_desired_files() {
  if has_missing_files; then
    write_files "${MISSING_FILES[@]}"
  fi
}

# Installs the bundle's files and removes obsolete ones.
# The static Pod manifest is left for a later step, because kubelet starts etcd as soon as it appears.
place_files() {
  if is_apply_command_deferred; then
    collect_desired_files "${POD_MANIFEST}" "${APPLY_COMMAND_PATH}"
  else
    collect_desired_files "${POD_MANIFEST}"
  fi
  install_desired_files
  remove_obsolete_files
}

# Tests whether this run must replace bundlegen-apply last, because the member's host was created from a golden image.
# Until an install has completed, the first boot refuses to run unless bundlegen-apply is the one that was baked. If it
# were replaced early with that of another bundlegen version, the next boot could not resume an interrupted install.
is_apply_command_deferred() {
  [[ ${VERB} == install && ${CONF[KIND]} == host && -f ${ROOT}${GOLDEN_IMAGE_DIR}/bundle/MANIFEST ]] \
    && [[ -f ${ROOT}${APPLY_COMMAND_PATH} && -n ${ENTRY_INDEX[${APPLY_COMMAND_PATH}]-} ]]
}

# Installs bundlegen-apply if place_files has left it for the end of the transaction.
# Globals: DESIRED_FILES
install_deferred_apply_command() {
  if is_apply_command_deferred; then
    DESIRED_FILES=()
    add_desired_file "${APPLY_COMMAND_PATH}"
    install_desired_files
  fi
}

# Removes the files that the previous bundle installed and this one does not contain.
# A file is kept if it was modified since, or if the kubelet drop-in still refers to it.
remove_obsolete_files() {
  local manifest_path=${CONF[STATE_DIR]}/bundle/MANIFEST previous_manifest dropin_text='' checksum path
  local -a obsolete_paths=()
  previous_manifest=${JOURNALED_ITEMS[${manifest_path}]-}
  [[ -f ${previous_manifest} ]] || return 0
  if [[ -f ${ROOT}${CONF[KUBELET_DROPIN]} ]]; then
    read_text "${ROOT}${CONF[KUBELET_DROPIN]}" dropin_text
  fi
  while read -r _ _ checksum path; do
    [[ ${path} == /* && -z ${ENTRY_INDEX[${path}]-} ]] || continue
    if [[ ${path} == "${POD_MANIFEST}" || ${dropin_text} == *"=${path}"[[:space:]]* ]]; then
      continue
    fi
    # A locked CA key must not block a renewal. After the commit, the run tries again and reports it.
    if [[ ${path} == "${CONF[PKI_DIR]}/etcd/ca.key" && ! -w ${ROOT}${path} ]]; then
      continue
    fi
    # Only a later release can have installed a file that is not allowed.
    is_allowed_destination "${path}" || continue
    if is_installed_by_task "${path}" && [[ $(sha256 "${ROOT}${path}") == "${checksum}" ]]; then
      obsolete_paths+=("${path}")
    fi
  done < "${previous_manifest}"
  if ((${#obsolete_paths[@]} > 0)); then
    remove_files "${obsolete_paths[@]}"
  fi
}

# Saves a copy of each file that is overwritten because of `--ignore edits`. Exits on failure.
save_discarded_edits() {
  local path
  for path in "${EDITED_FILES[@]}"; do
    save_edited_copy "${ROOT}${path}" "${path}" || exit "${EXIT_FAILED}"
  done
}
