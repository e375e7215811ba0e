# shellcheck shell=bash
# The comparison of the installed change with the history that this bundle was built on.

# Prints the ID of the installed change. A bundle of release 0.6 or earlier is known by the start of its payload digest.
print_installed_change_id() {
  local id=''
  get_installed_conf_value CHANGE_ID id || true
  if [[ -z ${id} ]]; then
    id=$(print_manifest_digest "${HOST_STATE_DIR}/bundle/MANIFEST") || return 1
  fi
  printf '%.16s' "${id}"
}

# Succeeds if the installed change is from an earlier store, which this bundle's store replaces and cannot know.
is_installed_from_earlier_store() {
  local text='' superseded_number installed_number installed_at started_at
  if parse_number superseded_number "${CONF[SUPERSEDED_NUMBER]}"; then
    # Release 0.1 recorded neither the number on the host nor its builds in the store.
    parse_number installed_number "$(installed_conf_value CHANGE_NUMBER)" || return 0
    ((installed_number <= superseded_number))
    return "$?"
  fi
  # After an adoption, or a rebuild by release 0.7 or earlier, only the ages of the two stores are known.
  parse_number started_at "${CONF[HISTORY_STARTED_AT]}" || return 0
  get_installed_conf_value HISTORY_STARTED_AT text || true
  if [[ -z ${text} ]]; then
    get_installed_conf_value ISSUED_AT text || true
  fi
  parse_number installed_at "${text}" && ((installed_at < started_at))
}

# Succeeds if the installed change was built by another copy of the store, so that this bundle would undo it.
has_forked_change() {
  local id number known_ids='' withdrawn_ids=''
  if [[ ${CONF[OPERATION]} == adopt && -z ${CONF[SUPERSEDED_NUMBER]} ]]; then
    return 1
  fi
  if ! is_same_host_installed || is_installed_from_earlier_store; then
    return 1
  fi
  if parse_number number "$(installed_conf_value CHANGE_NUMBER)" && ((number > CONF[CHANGE_NUMBER])); then
    # Only the later of two changes can know the other.
    get_installed_conf_value KNOWN_CHANGE_IDS known_ids || return 1
    get_installed_conf_value WITHDRAWN_CHANGE_IDS withdrawn_ids || return 1
    id=${CONF[CHANGE_ID]}
  else
    id=$(print_installed_change_id) || return 1
    known_ids="${CONF[CHANGE_ID]} ${CONF[KNOWN_CHANGE_IDS]}"
    withdrawn_ids=${CONF[WITHDRAWN_CHANGE_IDS]}
  fi
  [[ " ${known_ids} ${withdrawn_ids} " != *" ${id} "* ]]
}

# Fails the history check with both sides of the fork and the ways out.
report_forked_change() {
  local installed message hint
  installed=$(print_installed_change)
  message="this host has run change ${installed} (ID $(print_installed_change_id)), but change ${CONF[CHANGE]}"
  message+=" (ID ${CONF[CHANGE_ID]}) is from a copy of the PKI store that lacks it"
  hint="The store has forked or is out of date. Get the copy that built the installed change, and build again."
  hint+=$'\n'"For the steps, import this host's receipts: bundlegen reconcile cluster.yaml "
  hint+=${DRIVE_MOUNT_POINT}/$(print_drive_directory_name "${CONF[CHANGE]}")
  hint+=$'\n'"$(print_rollback_hint 'To discard the installed change instead, first run')"
  if [[ ${CONF[SUPERSEDED_NUMBER]} == [1-9]* ]] && ! is_same_setting_installed SUPERSEDED_NUMBER; then
    # The steps of a rebuild have --ignore history, which was meant for the change that this host had then.
    local -a IGNORED_CHECKS=()
    message+=", and that was rebuilt without a report of it"
    hint+=$'\n'"If that copy is lost, run bundlegen diagnose again with a new report from this host."
  fi
  record_verdict history failed "${message}" "${hint}"
}

# Warns if the installed change was withdrawn on the workstation.
warn_about_withdrawn_change() {
  local id
  if [[ -z ${CONF[WITHDRAWN_CHANGE_IDS]} ]] || ! is_same_host_installed; then
    return 0
  fi
  if id=$(print_installed_change_id) && [[ " ${CONF[WITHDRAWN_CHANGE_IDS]} " == *" ${id} "* ]]; then
    record_verdict history warning \
      "this host has run change $(installed_conf_value CHANGE), which was withdrawn; ${CONF[CHANGE]} takes its place"
  fi
}

# Succeeds if a later release of bundlegen has built the installed bundle.
is_later_release_installed() {
  local installed
  installed=$(installed_conf_value BUNDLEGEN_VERSION) || return 1
  [[ ${installed} != "${CONF[BUNDLEGEN_VERSION]}" ]] || return 1
  [[ $(printf '%s\n' "${installed}" "${CONF[BUNDLEGEN_VERSION]}" | sort -V) == *$'\n'"${installed}" ]]
}

# Checks that no later release of bundlegen has installed a file that this bundle lacks, and may not understand.
check_release() {
  local path problem
  if is_later_release_installed; then
    while read -r _ _ _ path; do
      if [[ ${path} == /* && -z ${ENTRY_INDEX[${path}]-} ]]; then
        sanitize_line "${path}"
        problem="bundlegen $(installed_conf_value BUNDLEGEN_VERSION) has installed ${SANITIZED_LINE}"
        fail_check "${problem}, which this bundle of ${CONF[BUNDLEGEN_VERSION]} lacks" \
          "Upgrade bundlegen on the workstation, move this change's directory away, and build it again."
        return 0
      fi
    done < "${HOST_STATE_DIR}/bundle/MANIFEST"
  fi
  pass_check_by_default release "no later release has installed a file that this bundle lacks"
}
