# shellcheck shell=bash
# Verification of the payload against MANIFEST, before any verb runs.

# Verifies the payload against MANIFEST. Exits with a list of all files that are unlisted, altered, missing or
# wrongly unsealed.
# Globals: replaces the contents of FILE_ATTRIBUTES.
verify_payload() {
  local path file checksum
  local -a files problems=()
  if is_installed_copy; then
    # The directory may still hold files from an image's first boot, which a later change's MANIFEST does not list.
    files=("${PAYLOAD_DIR}"/{install.sh,bundle.conf})
  else
    shopt -s globstar dotglob nullglob
    files=("${PAYLOAD_DIR}"/**)
    shopt -u globstar dotglob nullglob
  fi
  cache_file_attributes "${files[@]}"
  for file in "${files[@]}"; do
    path=${file#"${PAYLOAD_DIR}/"}
    if [[ -z ${path} || ${path} == MANIFEST || (-d ${file} && ! -L ${file}) ]]; then
      continue
    fi
    if [[ ${path} == files/* ]]; then
      path=${path#files}
    fi
    get_file_attribute "${file}" sha256 checksum
    if [[ -z ${ENTRY_INDEX[${path}]+x} ]]; then
      problems+=("${path} is not listed in MANIFEST")
    elif [[ ${checksum} != "${ENTRY_SHA[${ENTRY_INDEX[${path}]}]}" ]]; then
      problems+=("${path} was altered")
    fi
  done
  for path in "${ENTRY_PATH[@]}"; do
    if [[ ${CONF[SEALED]} != no && ${path} == /*.key ]] && ! is_sealed "${path}"; then
      problems+=("${path} is not sealed")
    fi
    get_payload_path "${path}" file
    if [[ ! -f ${file} ]] && ! can_be_absent_from_payload "${path}"; then
      problems+=("${path} is missing")
    fi
  done
  ((${#problems[@]} > 0)) || return 0
  # The copy is needed most after a killed run, to roll it back without the bundle.
  if is_installed_copy && is_installed_copy_in_transition; then
    return 0
  fi
  die_damaged_bundle "its files do not match MANIFEST" "${problems[@]}"
}

# Tests whether a MANIFEST entry may legitimately have no file in the payload directory.
# Arguments: the path in MANIFEST.
can_be_absent_from_payload() {
  local path=$1
  # Image archives and binaries may be stored outside the payload, and a sealed key is present only in encrypted form.
  if [[ ${path} == images/* && ${path} != images/@(LIST|PIECES) ]] \
    || is_binary_path "${path}" || is_sealed "${path}"; then
    return 0
  fi
  is_installed_copy && [[ ${path} != @(install.sh|bundle.conf) ]]
}

# Tests whether an install or a rollback is running or was killed, and so may have replaced only some of the files of
# the installer's copy on the host.
is_installed_copy_in_transition() {
  has_interrupted_transaction || has_unfinished_rollback
}
