# shellcheck shell=bash
# Are the files as the bundle has placed them, and how long are the certificates valid?

readonly EXPIRY_WARNING_DAYS=30

report_installed_files() {
  local index path mode kind change
  local -A by_kind=()
  cache_file_attributes "${ENTRY_PATH[@]}"
  for index in "${!ENTRY_PATH[@]}"; do
    path=${ENTRY_PATH[index]} kind=changed
    [[ ${path} == /* ]] || continue
    get_file_attribute "${path}" mode mode
    if [[ ! -f ${path} ]]; then
      kind=missing
    elif [[ ${path} == *.key && ${mode} != ??00 ]]; then
      kind=open
    elif is_file_up_to_date "${path}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}"; then
      continue
    elif is_issued_by_cluster_ca "${path}"; then
      kind=issued
    fi
    by_kind[${kind}]+=" ${path}"
  done
  if [[ -n ${by_kind[missing]-} ]]; then
    record_verdict files failed "missing:${by_kind[missing]}" "Run the bundle of ${CONF[CHANGE]} again: it puts them back."
  elif [[ -n ${by_kind[open]-} ]]; then
    record_verdict files failed "private keys that others can read:${by_kind[open]}" "Run the bundle again: it sets the modes."
  elif [[ -n ${by_kind[changed]-} ]] && has_interrupted_transaction; then
    read -r _ _ _ change <<< "$(read_journal_entry "${HOST_STATE_DIR}/transaction" begin || true)"
    record_verdict files warning "a run of ${change:-create} was interrupted, and has changed:${by_kind[changed]}" \
      "Run that bundle again, or undo it with the same bundle: rollback"
  elif [[ -n ${by_kind[changed]-} ]]; then
    record_verdict files warning "changed since the install:${by_kind[changed]}" "If this was not on purpose, run the bundle again."
  elif [[ -n ${by_kind[issued]-} ]]; then
    record_verdict files warning "issued anew under this cluster's own CA:${by_kind[issued]}" \
      "Nothing needs to be done: etcd uses them."
  fi
  pass_check_by_default files "all files of the bundle are in place"
}

report_certificate_expiry() {
  local path line moment end first='' first_path='' when
  get_epoch_seconds moment
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${path} == *.crt && -f ${path} ]] || continue
    if ! line=$(openssl x509 -noout -enddate -in "${path}" 2> /dev/null) || ! parse_openssl_time "${line#notAfter=}" end; then
      record_verdict expiry failed "${path} is not a certificate" "Run the bundle again: it puts the right one back."
      return 0
    fi
    [[ -n ${first} ]] && ((end >= first)) || first=${end} first_path=${path}
  done
  # where there is no certificate, report_installed_files says so
  [[ -n ${first} ]] || return 0
  METRIC_VALUES[certificate_not_after_seconds]=${first}
  when=$(iso_time "${first}")
  if ((first <= moment)); then
    record_verdict expiry failed "${first_path} expired at ${when}" \
      "Renew them: bundlegen renew SPEC. If this host's clock is wrong, set it."
  elif ((first - moment < EXPIRY_WARNING_DAYS * 86400)); then
    record_verdict expiry warning "${first_path} expires at ${when}" "Renew them before that: bundlegen renew SPEC"
  fi
  pass_check_by_default expiry "the first certificate to expire does so at ${when}"
}
