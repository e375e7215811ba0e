# shellcheck shell=bash
# The files that a run must install, and which of them differ from the host.

DESIRED_FILES=() # Five elements per file: path, mode, owner, SHA-256, source file.
MISSING_FILES=() # The desired files that are absent or differ. Four elements per file: path, mode, owner, source file.

# Adds the bundle's file for the given destination path to the desired files.
# Globals: DESIRED_FILES
add_desired_file() {
  local path=$1 source index=${ENTRY_INDEX[$1]}
  get_payload_path "${path}" source
  DESIRED_FILES+=("${path}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}" "${source}")
}

# Sets the desired files to all files that this run installs, plus a copy of the installer for later commands.
# Arguments: the paths to leave out, if any.
# Globals: DESIRED_FILES
collect_desired_files() {
  local excluded_paths=" $* " path copy_dir=${CONF[STATE_DIR]}/bundle
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    if [[ ${path} == /* && ${excluded_paths} != *" ${path} "* ]] && is_installed_by_task "${path}"; then
      add_desired_file "${path}"
    fi
  done
  DESIRED_FILES+=(
    "${copy_dir}/install.sh" 0700 root:root "${ENTRY_SHA[${ENTRY_INDEX[install.sh]}]}" "${PAYLOAD_DIR}/install.sh"
    "${copy_dir}/bundle.conf" 0600 root:root "${ENTRY_SHA[${ENTRY_INDEX[bundle.conf]}]}" "${PAYLOAD_DIR}/bundle.conf"
    "${copy_dir}/MANIFEST" 0600 root:root "${PAYLOAD_DIGEST}" "${PAYLOAD_DIR}/MANIFEST"
  )
}

# Tests whether an installed file has the expected mode, owner and content. Call cache_file_attributes first.
# Arguments: the path; the mode; the owner; the SHA-256.
is_file_up_to_date() {
  local path=$1 mode=$2 owner=$3 expected_checksum=$4 installed_checksum
  if has_file_attributes "${ROOT}${path}" "${mode}" "${owner}" "${expected_checksum}"; then
    return 0
  fi
  # The static Pod manifest may be installed in its variant for restarts, which manifest.record links to the original.
  [[ ${path} == "${POD_MANIFEST}" ]] || return 1
  get_file_attribute "${ROOT}${path}" sha256 installed_checksum
  has_file_attributes "${ROOT}${path}" "${mode}" "${owner}" "${installed_checksum}" \
    && has_manifest_record "rendered ${expected_checksum}"$'\n'"manifest ${installed_checksum}"
}

# Tests whether any of the desired files is absent or differs on the host.
# Globals: MISSING_FILES
has_missing_files() {
  local index
  local -a files=()
  MISSING_FILES=()
  for ((index = 0; index < ${#DESIRED_FILES[@]}; index += 5)); do
    files+=("${ROOT}${DESIRED_FILES[index]}")
  done
  cache_file_attributes "${files[@]}"
  for ((index = 0; index < ${#DESIRED_FILES[@]}; index += 5)); do
    if ! is_file_up_to_date "${DESIRED_FILES[@]:index:4}"; then
      MISSING_FILES+=("${DESIRED_FILES[@]:index:3}" "${DESIRED_FILES[index + 4]}")
    fi
  done
  ((${#MISSING_FILES[@]} > 0))
}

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
    && [[ -f ${ROOT}${APPLY_COMMAND_PATH} ]] && demands_signature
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
    if is_installed_by_task "${path}" && [[ $(sha256 "${ROOT}${path}") == "${checksum}" ]]; then
      obsolete_paths+=("${path}")
    fi
  done < "${previous_manifest}"
  if ((${#obsolete_paths[@]} > 0)); then
    remove_files "${obsolete_paths[@]}"
  fi
}
