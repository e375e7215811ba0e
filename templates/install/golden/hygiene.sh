# shellcheck shell=bash
# The `hygiene` verb, which checks that a golden image contains nothing secret or host-specific. It changes nothing.

# Each check is implemented by the function hygiene_NAME, with underscores in place of hyphens.
readonly HYGIENE_CHECKS=(private-keys ssh-host-keys certificates etcd-data machine-id receipts unlock-codes bundles
  identity authorized-keys identities network cloud-init signature)

# Runs every hygiene check, prints the results, and exits: with 0 if no check has failed, else with EXIT_PREFLIGHT.
do_hygiene() {
  local check exit_code=0
  clear_verdicts
  find_suspect_files
  for check in "${HYGIENE_CHECKS[@]}"; do
    "hygiene_${check//-/_}"
  done
  warn_about_unused_exceptions
  if ((FAILED_CHECK_COUNT > 0)); then
    exit_code=${EXIT_PREFLIGHT}
  fi
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_hygiene_json "${exit_code}"
  else
    print_verdicts
    if ((FAILED_CHECK_COUNT > 0)); then
      log_info "This image must not be shared until the failed checks pass."
    else
      log_info "No check forbids sharing this image."
    fi
  fi
  exit "${exit_code}"
}

# Prints the results of the hygiene checks as a JSON document.
# Arguments:
#   The exit code to report.
print_hygiene_json() {
  local exit_code=$1
  printf '{"format": 1, "exitCode": %d, "checks": ' "${exit_code}"
  verdicts_json
  printf '}\n'
}

# Checks that no file in the image that is smaller than 2 MiB contains a PEM private key, even within a kubeconfig. SSH
# host keys are left to the `ssh-host-keys` check.
hygiene_private_keys() {
  local file
  local -a key_files=()
  if fail_if_scan_is_impossible private-keys; then
    return 0
  fi
  for file in "${SUSPECT_FILES[@]}"; do
    if [[ ${file} == "${ROOT}"/etc/ssh/ssh_host_*_key && ${file%/*} == "${ROOT}/etc/ssh" ]]; then
      continue
    fi
    if grep -qsE -e "${KEY_PATTERN}" -e "${BASE64_KEY_PATTERN}" -- "${file}"; then
      key_files+=("${file}")
    fi
  done
  report_file_findings private-keys "the image contains private keys" \
    "Remove them, or every machine created from this image will have a copy." "${key_files[@]}"
}

# Checks that the image contains no Kubernetes, etcd or kubelet certificates.
hygiene_certificates() {
  find_existing_paths "${CONF[PKI_DIR]}/*.crt" "${CONF[PKI_DIR]}/*/*.crt" '/var/lib/kubelet/pki/*'
  report_file_findings certificates "the image contains host or cluster certificates" \
    "Remove them. Each host gets its certificates from its own bundle." "${EXISTING_PATHS[@]}"
}

# Checks that the image contains no etcd data, whether in the data directory, moved aside, or anywhere else.
hygiene_etcd_data() {
  local path
  local -a data_paths=()
  find_existing_paths "${CONF[DATA_DIR]}/*" "${CONF[DATA_DIR]}/.[!.]*" "${CONF[DATA_DIR]}.bundlegen-*"
  for path in "${EXISTING_PATHS[@]}"; do
    if [[ ${path##*/} != lost+found ]]; then
      data_paths+=("${path}")
    fi
  done
  if [[ -n ${SCAN_OBSTACLE} ]]; then
    record_not_checked etcd-data "cannot search outside ${CONF[DATA_DIR]}, because ${SCAN_OBSTACLE}" "${SCAN_REMEDY}"
  else
    while IFS= read -r -d '' path; do
      if [[ ${path} != "${ROOT}${CONF[DATA_DIR]}"* ]]; then
        data_paths+=("${path}")
      fi
    done < <(find_in_image -type d -path '*/member/snap' -print0 || true)
  fi
  report_file_findings etcd-data "the image contains etcd data" \
    "Remove it. The data includes the member's identity, so it must exist on only one machine." "${data_paths[@]}"
}

# Checks that the image contains no receipts, journals or backups from an earlier install.
hygiene_receipts() {
  find_existing_paths "${HOST_STATE_ROOT}"/'*'/{receipts,generations,transaction,edited} \
    "${GOLDEN_IMAGE_DIR}/transaction"
  report_file_findings receipts "the image contains state from an earlier install" \
    "Remove it. It is specific to the machine on which the install ran." "${EXISTING_PATHS[@]}"
}

# Checks that the image contains no unlock codes. A code's check character distinguishes it from similar text.
hygiene_unlock_codes() {
  local file candidate
  local -a code_files=()
  if fail_if_scan_is_impossible unlock-codes; then
    return 0
  fi
  for file in "${SUSPECT_FILES[@]}"; do
    while read -r candidate; do
      # Without awk, the check character cannot clear a candidate.
      if is_unlock_code "${candidate}" || ! has_command awk; then
        code_files+=("${file}")
        break
      fi
    done < <(grep -aowhsE -e "${UNLOCK_CODE_PATTERN}" -- "${file}" || true)
  done
  report_file_findings unlock-codes "the image contains unlock codes for sealed bundles" \
    "Remove them, and deliver each code to its host separately from the image." "${code_files[@]}"
}

# Checks that the image contains no host bundles, whether renamed, split or unpacked. The base bundle is not secret.
hygiene_bundles() {
  local file label
  local -a bundles=()
  if fail_if_scan_is_impossible bundles; then
    return 0
  fi
  while IFS= read -r -d '' file; do
    if [[ ${file##*/} == bundle.conf ]]; then
      # The installed copy of bundle.conf is reported by hygiene_identity.
      if [[ ${file} != "${ROOT}${HOST_STATE_ROOT}"/* ]] && ! grep -q "^KIND='base'" -- "${file}"; then
        bundles+=("${file%/*}")
      fi
    elif [[ -d ${file} || ${file} == *.run.[0-9][0-9][0-9]* ]]; then
      bundles+=("${file}")
    elif label=$(read_bundle_label "${file}") && [[ ${label} != *': every host' ]]; then
      bundles+=("${file}")
    fi
  done < <(list_possible_bundles)
  report_file_findings bundles "the image contains host bundles" \
    "Remove them, because they may contain private keys. Only base.run belongs in an image." "${bundles[@]}"
}

# Prints the paths in the image that could be a bundle, a part of a split bundle, or an unpacked bundle.
# Outputs:
#   NUL-terminated paths, including all files that were too large for find_suspect_files.
list_possible_bundles() {
  if ((${#SUSPECT_FILES[@]} > 0)); then
    printf '%s\0' "${SUSPECT_FILES[@]}"
  fi
  find_in_image '(' \
    -type f '(' -name '*.run.*' -o -name bundle.conf -o -size "+$((MAX_SCANNED_KIB - 1))k" ')' \
    -o -type d -name 'bundlegen-unpack.*' \
    ')' -print0 || true
}

# Checks that the image contains no configuration for a specific etcd member.
hygiene_identity() {
  find_existing_paths "${CONF[KUBEADM_CONFIG]}" "${POD_MANIFEST}" "${HOST_STATE_ROOT}/*/bundle"
  report_file_findings identity "the image contains files that configure a specific etcd member" \
    "Remove them. Each host gets these files from its own bundle." "${EXISTING_PATHS[@]}"
}

# Reports whether the first boot requires bundles to be signed. This check never fails.
hygiene_signature() {
  if ! demands_signature; then
    record_verdict signature warning \
      "signatures are not required: at first boot, any bundle found for this machine runs as root" \
      "To require them, set trust in the specification, and bake again."
  elif has_any_path "${ALLOWED_SIGNERS}" && has_any_path "${APPLY_COMMAND_PATH}"; then
    record_verdict signature ok "the first boot is set up to require a signature by a key in ${ALLOWED_SIGNERS}"
  else
    record_not_checked signature "the image lacks this bundle's files that verify signatures" "Bake this bundle first."
  fi
}
