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
  [[ ${path} == "${POD_MANIFEST}" ]] || is_voteless_variant "${path}" "${expected_checksum}" || return 1
  get_file_attribute "${ROOT}${path}" sha256 installed_checksum
  has_file_attributes "${ROOT}${path}" "${mode}" "${owner}" "${installed_checksum}" || return 1
  [[ ${path} != "${POD_MANIFEST}" ]] \
    || has_manifest_record "rendered ${expected_checksum}"$'\n'"manifest ${installed_checksum}"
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
