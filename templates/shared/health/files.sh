# shellcheck shell=bash
# Health checks of the installed files and of certificate expiry.

readonly EXPIRY_WARNING_DAYS=30

# Verdict "files": Checks whether the installed files are present and unmodified, and other users cannot read the keys.
# Certificates that kubeadm has renewed are accepted. It reports the worst problem and any edits, and fails if the Pod
# manifest has --force-new-cluster. On a member, it also warns about a CA key that could not be deleted.
report_installed_files() {
  local index path mode checksum hint missing='' exposed='' drifted='' reissued='' linked='' modified='' edits
  local is_in_transition=no earlier=''
  local -a broken_binaries=()
  if is_installed_copy_in_transition; then
    is_in_transition=yes
  fi
  cache_file_attributes "${ENTRY_PATH[@]}"
  for index in "${!ENTRY_PATH[@]}"; do
    path=${ENTRY_PATH[index]}
    [[ ${path} == /* ]] || continue
    get_file_attribute "${path}" mode mode
    get_file_attribute "${path}" sha256 checksum
    if is_binary_path "${path}" && [[ ${is_in_transition} == no ]]; then
      if ! has_file_attributes "${path}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}"; then
        broken_binaries+=("${path}")
      fi
    elif [[ ! -f ${path} ]]; then
      missing+=" ${path}"
    elif [[ ${path} == *.key && ${mode} != ??00 && $(stat -L -c %04a -- "${path}") != ??00 ]]; then
      # The mode of a symbolic link says nothing about the key, so that of its target decides.
      exposed+=" ${path}"
    elif [[ ${path} == *.key && "${modified} " == *" ${path%.key}.crt "* ]] && is_foreign_host_key "${path}"; then
      modified+=" ${path}"
    elif is_file_up_to_date "${path}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}"; then
      continue
    elif [[ ${checksum} == "${ENTRY_SHA[index]}" ]]; then
      drifted+=" ${path}"
    elif is_saved_host_key "${path}" && ! is_managed_file "${path%.key}.crt"; then
      # A host key is identified by its certificate, so it cannot be checked if that is missing or modified.
      continue
    elif is_left_by_earlier_bundle "${path}"; then
      earlier+=" ${path}"
    elif [[ -L ${path} ]] && is_reissued_key_pair "${path}"; then
      linked+=" ${path}"
    elif is_reissued_key_pair "${path}"; then
      reissued+=" ${path}"
    else
      modified+=" ${path}"
    fi
  done
  # A Pod manifest that kubeadm generated is not listed in MANIFEST, but has a record of its own.
  if [[ -z ${ENTRY_INDEX[${POD_MANIFEST}]+x} && -f ${HOST_STATE_DIR}/manifest.record ]]; then
    if [[ ! -f ${POD_MANIFEST} ]]; then
      missing+=" ${POD_MANIFEST}"
    elif ! is_managed_manifest; then
      modified+=" ${POD_MANIFEST}"
    fi
  fi
  local PROBLEM_PATHS="${broken_binaries[*]}${missing}${exposed}${modified}${drifted}${linked}${reissued}"
  local PROBLEM_EDITED_PATHS=${modified}
  # A worse problem must not hide the edits.
  edits=${modified:+; modified since the install:${modified}}
  if [[ ${is_in_transition} == yes ]]; then
    edits='' PROBLEM_EDITED_PATHS=''
  fi
  if ((${#broken_binaries[@]} > 0)); then
    PROBLEM_CODE=damaged-binaries record_verdict files failed \
      "these binaries are missing or were modified: ${broken_binaries[*]}${edits}" "$(print_binary_repair_hint)"
  elif [[ "${missing} " == *" ${ALLOWED_SIGNERS} "* ]]; then
    # Without that file, bundlegen-apply refuses every bundle.
    record_verdict files failed "missing files:${missing}${edits}" "$(print_diagnose_hint)"
  elif [[ -n ${missing} ]]; then
    record_verdict files failed "missing files:${missing}${edits}" \
      "To restore them, run the bundle from change ${CONF[CHANGE]} again: $(print_bundle_command)"
  elif [[ -n ${exposed} ]]; then
    record_verdict files failed "other users have access to these private keys:${exposed}${edits}" \
      "To reset their permissions, run the bundle again: $(print_bundle_command)"
  elif [[ ${modified} == *" ${POD_MANIFEST}"* ]] && has_force_new_cluster_flag; then
    record_verdict files failed "--force-new-cluster makes etcd drop all other members at every start${edits}" \
      "Remove that flag from ${POD_MANIFEST}. $(print_diagnose_hint 'If etcd has already started with it')"
  elif [[ -n ${modified} && ${is_in_transition} == yes ]]; then
    record_verdict files "${NEXT_START_VERDICT}" "an unfinished run has modified:${modified}"
  elif [[ -n ${modified} ]]; then
    hint="The bundle will not overwrite an edit. It shows the difference and explains how to keep or discard it."
    hint+=$'\n'"If the edit was not intended, run the bundle again: $(print_bundle_command)"
    record_verdict files "${NEXT_START_VERDICT}" "modified since the install:${modified}" "${hint}"
  elif [[ -n ${drifted} ]]; then
    record_verdict files "${NEXT_START_VERDICT}" "these files have another mode or owner than the bundle's:${drifted}" \
      "To reset them, run the bundle again: $(print_bundle_command)"
  elif [[ -n ${linked} ]]; then
    record_verdict files warning "these files are symbolic links:${linked}" \
      "A Pod cannot follow a link out of its mounts. Replace each link with the file that it points to."
  elif [[ -n ${reissued} ]]; then
    PROBLEM_CODE=reissued-certificates record_verdict files warning \
      "these certificates are from this cluster's CA, but not from the bundle:${reissued}" \
      "No action is needed if the member is healthy."
  fi
  pass_check_by_default files "the bundle's files are unmodified${earlier:+; an earlier bundle wrote${earlier}}"
}

# Tests whether a file that a renewal does not install is still as an earlier bundle wrote it. A rebuilt store or
# another release may render it differently.
is_left_by_earlier_bundle() {
  local path=$1
  if has_restart_effect none "${path}" || [[ ${path} -nt ${HOST_STATE_DIR}/bundle/MANIFEST ]]; then
    return 1
  elif [[ ${path} == "${POD_MANIFEST}" ]]; then
    is_managed_manifest
  else
    load_installation_history && has_known_content "${path}"
  fi
}

# Tests whether a key that this host should have generated is none of those in its key directory.
# Arguments: the key.
is_foreign_host_key() {
  uses_host_keys && [[ -d ${HOST_STATE_DIR}/keys && $1 != */ca.key ]] && ! is_saved_host_key "$1"
}

# Tests whether a file belongs to a working key pair that the cluster's CA has issued for this host.
# Arguments: the certificate or the key.
is_reissued_key_pair() {
  local path=$1 key=${1%.*}.key
  is_issued_by_cluster_ca "${path}" || return 1
  if [[ -f ${key} ]] && ! is_issued_by_cluster_ca "${key}"; then
    return 1
  fi
  ! is_issued_for_other_host "${path}" && ! lacks_required_usage "${path}"
}

# Tests whether a certificate forbids a role that it has in etcd's connections. For a key, tests its certificate.
# Arguments: the certificate or the key.
lacks_required_usage() {
  local path=$1 purposes
  purposes=$'\n'$(openssl x509 -noout -purpose -in "${path%.*}.crt" 2> /dev/null) || return 1
  [[ ${path} == */@(server|peer).* && ${purposes} == *$'\nSSL server : No'* ]] \
    || [[ ${path} == *@(/peer|-client).* && ${purposes} == *$'\nSSL client : No'* ]]
}

# Tests whether a server or peer certificate lacks this host's address. For a key, tests its certificate.
# Arguments: the certificate or the key.
is_issued_for_other_host() {
  local path=$1
  [[ ${path} == */@(server|peer).* ]] || return 1
  [[ $(openssl x509 -noout -checkip "${CONF[ADDRESS]}" -in "${path%.*}.crt" 2> /dev/null) == *'does NOT match'* ]]
}

# Tests whether the Pod manifest has the flag --force-new-cluster.
has_force_new_cluster_flag() {
  [[ $'\n'$(list_pod_flags "${POD_MANIFEST}")$'\n' == *$'\n'--force-new-cluster?(=true)$'\n'* ]]
}

# Verdict "expiry": Fails if an installed certificate has expired, and warns 30 days before that.
# Globals: METRIC_VALUES
report_certificate_expiry() {
  local path now expires_at earliest_expiry='' earliest_path='' expiry_date
  get_epoch_seconds now
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${path} == *.crt && -f ${path} ]] || continue
    if ! parse_number expires_at "$(print_certificate_expiry "${path}" 2> /dev/null)"; then
      record_verdict expiry failed "openssl cannot read ${path} as a certificate" \
        "If the file is damaged, run the bundle again: $(print_bundle_command)"
      return 0
    fi
    if [[ -z ${earliest_expiry} ]] || ((expires_at < earliest_expiry)); then
      earliest_expiry=${expires_at}
      earliest_path=${path}
    fi
  done
  # report_installed_files reports missing certificates.
  [[ -n ${earliest_expiry} ]] || return 0
  METRIC_VALUES[certificate_not_after_seconds]=${earliest_expiry}
  expiry_date=$(iso_time "${earliest_expiry}")
  if ((earliest_expiry <= now)); then
    record_verdict expiry failed "${earliest_path} expired at ${expiry_date}, by this host's clock" \
      "Check this host's clock. $(print_diagnose_hint 'If it is correct')"
  elif ((earliest_expiry - now < EXPIRY_WARNING_DAYS * 86400)); then
    PROBLEM_CODE=expires-soon record_verdict expiry warning "${earliest_path} expires at ${expiry_date}" \
      "Renew the certificates before then: bundlegen renew cluster.yaml"
  fi
  pass_check_by_default expiry "the earliest expiry of this bundle's certificates is ${expiry_date}"
}
