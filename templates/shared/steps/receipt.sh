# shellcheck shell=bash
# Receipts: JSON records of what a run did on this host. They contain names and checksums, never secrets.

RUN_STARTED_AT=0   # In seconds since 1970.
CURRENT_PHASE=''   # The name of the phase that this run is in.
PHASE_STARTED_AT=0 # In seconds since 1970.
PHASE_TIMINGS=''   # The durations of the completed phases, as members of a JSON object, each followed by a comma.

# The SHA-256 of each changed path before this run: "link" for a symbolic link, and empty if there was no file.
declare -A CHECKSUM_BEFORE=()

# Starts the named phase of the run, and records the duration of the previous phase for the receipt.
# Globals: CURRENT_PHASE, PHASE_STARTED_AT, PHASE_TIMINGS
begin_phase() {
  local name=$1 now
  get_epoch_seconds now
  if [[ -n ${CURRENT_PHASE} ]]; then
    PHASE_TIMINGS+="\"${CURRENT_PHASE}\": $((now - PHASE_STARTED_AT)), "
  fi
  CURRENT_PHASE=${name}
  PHASE_STARTED_AT=${now}
}

# Records the current checksums of the given paths as their "before" values in the receipt.
# Globals: CHECKSUM_BEFORE
record_checksums_before() {
  local path checksum
  cache_file_attributes "${@/#/"${ROOT}"}"
  for path in "$@"; do
    get_file_attribute "${ROOT}${path}" sha256 checksum
    CHECKSUM_BEFORE[${path}]=${checksum}
  done
}

# Prints a JSON array of the changed files, each with its checksums before and after this run and its current mode.
print_changed_files_json() {
  local path separator='' mode checksum_after
  local -a paths=()
  if ((${#CHECKSUM_BEFORE[@]} > 0)); then
    mapfile -t paths < <(printf '%s\n' "${!CHECKSUM_BEFORE[@]}" | sort)
  fi
  cache_file_attributes "${paths[@]/#/"${ROOT}"}"
  printf '['
  for path in "${paths[@]}"; do
    get_file_attribute "${ROOT}${path}" sha256 checksum_after
    get_file_attribute "${ROOT}${path}" mode mode
    json_printf "${separator}"'\n    {"path": %s' "${path}"
    print_nullable_member before "${CHECKSUM_BEFORE[${path}]}"
    print_nullable_member after "${checksum_after}"
    print_nullable_member mode "${mode}"
    printf '}'
    separator=','
  done
  printf ']'
}

# Prints a comma and a member of a JSON object. An empty value is printed as null.
# Arguments: key, value.
print_nullable_member() {
  local key=$1 value=$2
  if [[ -n ${value} ]]; then
    json_printf ', %s: %s' "${key}" "${value}"
  else
    json_printf ', %s: null' "${key}"
  fi
}

# Prints a JSON object with the versions of the tools on this host. Tools that report no version are left out.
print_tool_versions_json() {
  local name separator=''
  local -A tool_versions=([bash]=${BASH_VERSION})
  capture_first_line 'tool_versions[openssl]' openssl version
  if is_live_system; then
    capture_first_line 'tool_versions[systemd]' systemctl --version
    read_tool_version 'tool_versions[containerd]' containerd --version
    kubelet_version 'tool_versions[kubelet]'
    if [[ ${CONF[MANIFEST_MODE]-kubeadm} == kubeadm ]]; then
      kubeadm_version 'tool_versions[kubeadm]'
    fi
  fi
  printf '{'
  for name in bash openssl systemd kubelet kubeadm containerd; do
    if [[ -n ${tool_versions[${name}]-} ]]; then
      json_printf "${separator}\"${name}\": %s" "${tool_versions[${name}]}"
      separator=', '
    fi
  done
  printf '}'
}

# Prints this run's receipt as JSON, except for the final receiptDigest member and the closing brace.
# Arguments: the exit code; the outcome, such as "installed".
print_receipt_body() {
  local exit_code=$1 outcome=$2 ended_at previous_receipt previous_digest='' previous_member
  begin_phase end
  get_epoch_seconds ended_at
  previous_receipt=$(newest_receipt)
  if [[ -n ${previous_receipt} ]]; then
    previous_digest=$(sha256 "${previous_receipt}")
  fi
  json_printf '{\n  "format": 1,\n  "bundlegenVersion": %s,\n  "cluster": %s,\n  "change": %s,\n' \
    "${CONF[BUNDLEGEN_VERSION]}" "${CONF[CLUSTER]}" "${CONF[CHANGE]}"
  json_printf '  "changeId": %s,\n' "${CONF[CHANGE_ID]-}"
  json_printf '  "host": %s,\n  "address": %s,\n  "payloadDigest": %s,\n  "verb": %s,\n' \
    "${CONF[HOST]}" "${CONF[ADDRESS]}" "${PAYLOAD_DIGEST}" "${VERB}"
  json_printf '  "startedAt": %s,\n  "endedAt": %s,\n' "$(iso_time "${RUN_STARTED_AT}")" "$(iso_time "${ended_at}")"
  json_printf "  \"exitCode\": ${exit_code},"'\n  "outcome": %s,\n  "error": %s,\n' "${outcome}" "${FIRST_ERROR}"
  if [[ -n ${FIRST_ERROR} ]]; then
    json_printf '  "errorCode": %s,\n' "${FAILURE_CODE:-unknown}"
  fi
  json_printf '  "machineId": %s,\n  "hostname": %s,\n' "$(machine_id)" "$(host_name)"
  json_printf '  "operator": %s,\n' "${SUDO_USER-}"
  # After any other run, the level may be that of a preflight check, or that of a rollback.
  if [[ ${outcome} == installed && ${PHASE_TIMINGS} == *'"health":'* && -n ${HEALTH_LEVEL-} ]] && is_live_system; then
    json_printf '  "health": %s,\n' "${HEALTH_LEVEL-}"
  fi
  printf '  "undone": ' && json_list "${ROLLED_BACK_CHANGES[@]}"
  printf ',\n  "changed": ' && print_changed_files_json
  printf ',\n  "effects": ' && json_list "${EFFECTS_DONE[@]}"
  printf ',\n  "movedAside": ' && json_list "${MOVED_ASIDE[@]}"
  printf ',\n  "checks": ' && verdicts_json
  printf ',\n  "ignored": ' && json_list "${IGNORED_CHECKS[@]}"
  printf ',\n  "timings": {%s"end": 0},\n  "tools": ' "${PHASE_TIMINGS}" && print_tool_versions_json
  if [[ -n ${NEXT_KEYS_JSON} && ${outcome} == installed ]]; then
    printf ',\n  "nextKeys": %s' "${NEXT_KEYS_JSON}"
  fi
  previous_member=$(json_printf '"previousReceiptDigest": %s' "${previous_digest}")
  printf ',\n  %s,\n' "${previous_member/%\"\"/null}"
}

# Writes this run's receipt to the state directory and prints its path. A failure only prints a warning.
# Arguments: the exit code; the outcome, such as "installed".
write_receipt() {
  local exit_code=$1 outcome=$2 file body digest
  file=${HOST_STATE_DIR}/receipts/$(timestamp)-${CONF[HOST]}-${VERB}.json
  # Two runs can finish within the same second.
  while [[ -e ${file} ]]; do
    file=${file%.json}+.json
  done
  if body=$(print_receipt_body "${exit_code}" "${outcome}")$'\n' \
    && digest=$(printf '%s' "${body}" | sha256sum) \
    && write_state_file "${file}" "${body}  \"receiptDigest\": \"${digest%% *}\""$'\n}\n'; then
    # write_back_receipts says where the receipts are.
    if [[ ${WRITES_BACK} == no ]]; then
      log_info "Receipt: ${file}"
    fi
    # The first boot deletes the bundle, or reads it from a read-only drive.
    if [[ ${VERB} == install && ${WRITES_BACK} == no && -n ${BUNDLE_FILE} && -z ${BUNDLEGEN_FIRSTBOOT_ATTEMPT-} ]]; then
      log_info "To get it next to the bundle, for the workstation, run the bundle again with: -- --write-back"
    fi
  else
    warn "cannot write the receipt ${file}"
  fi
}
