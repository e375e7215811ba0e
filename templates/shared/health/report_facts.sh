# shellcheck shell=bash
# The machine-readable part of a report, which `bundlegen diagnose` reads. It holds facts, and no advice of its own.
#
# These functions must work on a blank machine and on a host that any release has installed.

# Prints the facts as a JSON object.
# Arguments: the output of print_machine_facts.
print_report_facts() {
  local machine_facts=$1
  printf '{\n%s\n"checks": [\n%s\n]\n}\n' "${machine_facts}" "$(list_check_facts | join_json_items)"
}

# Prints the fields that do not depend on the health check, each followed by a comma. Call it in a subshell, and in a
# condition, so that a command that fails does not end it.
# Arguments: the host that the machine is taken for, or an empty string.
print_machine_facts() {
  local host=$1 now interrupted=''
  local -a addresses missing_mounts
  get_epoch_seconds now
  mapfile -t addresses < <(ip -oneline address show scope global | awk '{ split($4, parts, "/"); print parts[1] }')
  if has_interrupted_transaction && ! has_journal_entry "${HOST_STATE_DIR}/transaction" commit; then
    read -r _ _ _ interrupted <<< "$(read_journal_entry "${HOST_STATE_DIR}/transaction" begin)"
  fi
  json_printf '"format": 1,\n"bundlegenVersion": %s,\n"cluster": %s,\n"host": %s,\n"createdAt": %s,\n' \
    "${CONF[BUNDLEGEN_VERSION]}" "${CONF[CLUSTER]}" "${host}" "$(iso_time "${now}")"
  printf '"requestedAt": %s,\n' "$(print_request_time || printf null)"
  json_printf '"machine": {"id": %s, "hostname": %s, "addresses": ' "$(machine_id | tr -dc 0-9a-f)" "$(host_name)"
  printf '%s},\n' "$(json_list "${addresses[@]}")"
  json_printf '"interruptedChange": %s,\n' "${interrupted}"
  printf '"installed": %s,\n' "$(print_installation_facts || printf null)"
  json_printf '"verifier": %s,\n' "$(print_verifier_checksum)"
  printf '"isKubeletActive": %s,\n' "$(print_json_boolean systemctl is-active --quiet kubelet.service)"
  printf '"maskedUnits": [%s],\n' "$(list_masked_unit_facts | join_json_items)"
  printf '"hasPayload": %s,\n' "$(print_json_boolean has_installed_payload)"
  printf '"keyIds": [\n%s\n],\n' "$(list_held_key_ids | sort -u | sed -E 's/.+/"&"/' | join_json_items)"
  mapfile -t missing_mounts < <(list_missing_host_mounts)
  printf '"missingMounts": %s,\n' "$(json_list "${missing_mounts[@]}")"
  printf '"failedRuns": [\n%s\n],\n' "$(list_failed_run_facts | join_json_items)"
  print_role_facts
}

# Prints when the workstation built report.run, as a JSON string.
# Returns: 1, without any output, in a bundle. Only report.run has no certificates.
print_request_time() {
  [[ -z ${ENTRY_INDEX[${CA_FILE}]-} ]] || return 1
  json_printf %s "$(iso_time "${CONF[ISSUED_AT]}")"
}

# Prints each masked unit that a static Pod needs, as a JSON string. A mask of the unused runtime does not matter.
list_masked_unit_facts() {
  local unit
  for unit in "$(print_runtime_unit)" kubelet.service; do
    if [[ $(systemctl show -p LoadState -- "${unit}") == LoadState=masked ]]; then
      printf '"%s"\n' "${unit}"
    fi
  done
}

# Prints one line of JSON for each run that has failed since the last successful one.
list_failed_run_facts() {
  local has_served verb change status_text status error hint
  while IFS=$'\t' read -r has_served verb change status_text error hint; do
    parse_number status "${status_text}" || continue
    json_printf "{\"verb\": %s, \"change\": %s, \"exitCode\": ${status}, \"error\": %s" \
      "${verb}" "${change}" "$(redact_support_report <<< "${error}")"
    # The runs of 0.6 and earlier have no code.
    if [[ ${hint##*$'\t'} == code=+([a-z0-9-]) ]]; then
      json_printf ', "code": %s' "${hint##*=}"
      hint=${hint%code=*}
    fi
    print_hint_fields "${hint//$'\t'/$'\n'}"
    printf ', "errorId": "%.8s", "hasServedSince": %s}\n' "$(sha256sum <<< "${error}")" "${has_served}"
  done < <(list_failed_runs)
}

# Prints a hint as further JSON fields, in one line and without the sentence that asks for a report.
# Arguments: the hint.
print_hint_fields() {
  local hint=$1 line pattern="^(.*[.] )?.*, write a report for \`bundlegen diagnose\`: "
  local -a parts=()
  while IFS= read -r line; do
    if [[ ${line} =~ ${pattern} ]]; then
      line=${BASH_REMATCH[1]% }
    fi
    # A line that ends with a command must not run into the next one.
    if [[ -n ${line} ]] && ((${#parts[@]} > 0)) && [[ ${parts[-1]} != *[.:,] ]]; then
      parts[-1]+=';'
    fi
    parts+=(${line:+"${line}"})
  done < <(redact_support_report <<< "${hint}")
  json_printf ', "hint": %s' "${parts[*]}"
  printf ', "hasRemedy": %s' "$(print_json_boolean test "${#parts[@]}" -gt 0)"
}

# Prints `true` if a command succeeds, and otherwise `false`.
print_json_boolean() {
  # A command that exits must not leave a gap in the JSON.
  if ("$@") > /dev/null; then
    printf true
  else
    printf false
  fi
}

# Copies standard input to standard output, with a comma after each line but the last.
join_json_items() {
  awk '{ printf "%s%s", separator, $0; separator = ",\n" }'
}

# Prints the installed bundle and its certificates as a JSON object.
# Returns: 1, without any output, if no bundle of this cluster is installed.
print_installation_facts() {
  local host address change version digest not_before fingerprint file expiry earliest=0 pki_dir=${CONF[PKI_DIR]}
  host=$(installed_conf_value HOST) && address=$(installed_conf_value ADDRESS) || return 1
  change=$(print_installed_change)
  version=$(installed_conf_value BUNDLEGEN_VERSION) || version=''
  parse_number not_before "$(installed_conf_value NOT_BEFORE)" || true
  fingerprint=$(openssl x509 -in "${CA_FILE}" -outform DER | sha256sum) || fingerprint=''
  for file in "${pki_dir}"/etcd/{ca,server,peer,healthcheck-client}.crt "${pki_dir}/apiserver-etcd-client.crt"; do
    parse_number expiry "$(print_certificate_expiry "${file}")" || continue
    earliest=$((earliest == 0 || expiry < earliest ? expiry : earliest))
  done
  parse_number expiry "$(print_certificate_expiry "${CA_FILE}")" || true
  json_printf '{"host": %s, "address": %s, "change": %s, "version": %s,\n  "caFingerprint": %s,\n' \
    "${host}" "${address}" "${change}" "${version}" "${fingerprint%% *}"
  digest=$(print_manifest_digest "${HOST_STATE_DIR}/bundle/MANIFEST") || digest=''
  json_printf '  "changeId": %s, "payloadDigest": %s, ' "$(installed_conf_value CHANGE_ID)" "${digest}"
  json_printf '"etcdImage": %s,\n  ' "$(installed_conf_value ETCD_IMAGE)"
  json_printf '"token": %s, "initialCluster": %s, "initialState": %s, ' \
    "$(installed_conf_value INITIAL_CLUSTER_TOKEN)" "$(installed_conf_value INITIAL_CLUSTER)" \
    "$(installed_conf_value INITIAL_STATE)"
  json_printf '"signingKey": %s,\n  ' "$(installed_conf_value SIGNING_KEY)"
  printf '"hasSameInstaller": %s, ' "$(print_json_boolean has_same_installer)"
  printf '"sealed": %s,\n' "$(print_json_boolean test "$(installed_conf_value SEALED)" = yes)"
  printf '  "caNotAfter": %d, "notBefore": %d, "notAfter": %d, "hasCaKey": %s, "hasVerifier": %s}' \
    "${expiry}" "${not_before}" "${earliest}" "$(print_json_boolean test -s "${pki_dir}/etcd/ca.key")" \
    "$(print_json_boolean has_required_signer)"
}

# Tests whether the installer's copy on the host is this script. Otherwise, `bundlegen diagnose` does not rely on it.
has_same_installer() {
  [[ $(sha256 "${HOST_STATE_DIR}/bundle/install.sh") == "$(sha256 "${BASH_SOURCE[0]}")" ]]
}

# Tests whether a bundle is installed, and the machine has the binaries and the images that it needs.
has_installed_payload() {
  local path manifest=${HOST_STATE_DIR}/bundle/MANIFEST
  [[ -f ${manifest} ]] || return 1
  while read -r _ _ _ path; do
    if is_binary_path "${path}" && [[ ! -x ${path} ]]; then
      return 1
    fi
  done < "${manifest}"
  has_role_images
}

# Prints the IDs of the private keys that this machine holds, one per line. An ID is a checksum of the public key.
list_held_key_ids() {
  local file
  for file in "${HOST_STATE_DIR}"/keys/*.key \
    "${CONF[PKI_DIR]}"/{etcd/{server,peer,healthcheck-client},apiserver-etcd-client}.key; do
    if [[ -f ${file} ]] && print_key_id -in "${file}"; then
      printf '\n'
    fi
  done
}

# Replaces the recorded verdicts with those of `health --json`.
# Arguments: the JSON document.
# Globals: sets the CHECK_* arrays and JSON_FIELDS.
# Returns: 1 if the document is invalid.
load_verdicts() {
  local index key text hint
  parse_json "$1" || return 1
  clear_verdicts
  for ((index = 0; ; index++)); do
    key=checks.${index}
    [[ -n ${JSON_FIELDS[${key}.name]-} ]] || return 0
    # json_printf writes no escape sequence that %b lacks, except for the quotation mark.
    printf -v text %b "${JSON_FIELDS[${key}.text]//\\\"/\"}"
    printf -v hint %b "${JSON_FIELDS[${key}.hint]//\\\"/\"}"
    record_verdict "${JSON_FIELDS[${key}.name]}" "${JSON_FIELDS[${key}.verdict]}" "${text}" "${hint}"
    CHECK_STATE[index]=${JSON_FIELDS[${key}.state]-checked}
    CHECK_CODE[index]=${JSON_FIELDS[${key}.code]-}
    if [[ -n ${CHECK_CODE[index]} ]]; then
      CHECK_KIND[index]=${JSON_FIELDS[${key}.kind]}
      CHECK_PATHS[index]=$(print_parsed_list "${key}.paths")
      CHECK_EDITED_PATHS[index]=$(print_parsed_list "${key}.editedpaths")
    fi
  done
}

# Prints the items of an array in the last parsed JSON document, each followed by a space.
# Arguments: the key of the array.
print_parsed_list() {
  local key=$1 index=0
  while [[ -n ${JSON_FIELDS[${key}.${index}]-} ]]; do
    printf '%s ' "${JSON_FIELDS[${key}.${index}]}"
    index=$((index + 1))
  done
}

# Prints one line of JSON for each recorded warning and failure.
list_check_facts() {
  local index
  for index in "${!CHECK_NAME[@]}"; do
    [[ ${CHECK_VERDICT[index]} != ok ]] || continue
    sanitize_line "${CHECK_TEXT[index]}"
    json_printf '{"name": %s, "verdict": %s, "text": %s' "${CHECK_NAME[index]}" "${CHECK_VERDICT[index]}" \
      "$(redact_support_report <<< "${SANITIZED_LINE}")"
    print_hint_fields "${CHECK_HINT[index]}"
    print_classification_fields "${index}"
    printf '}\n'
  done
}
