# shellcheck shell=bash
# Undoing here: files go back, and so do images. No etcd runs on this host, so that none is awaited.

AWAITED=no ROLLBACK_HEALTH_ERROR='' NO_ETCD=no MOVED_ASIDE=()

# undo FOLDER...: journals, newest first. Goes on after a failure, and fails then.
roll_back_journals() {
  local line rest
  ROLLBACK_ERROR_COUNT=0
  load_rollback_state "$@"
  [[ -z ${DAMAGED_JOURNAL} ]] || report_rollback_error "${DAMAGED_JOURNAL} is damaged, and says what there was before" || return 1
  for line in "${UNDO_LINES[@]}"; do
    rest=${line#* }
    case ${line%% *} in
      file | absent) restore_original_file "${rest##* }" ;;
      folder) remove_empty_dir "${rest}" ;;
      image) undo_import "${rest}" ;;
      tag) undo_import "${rest%% *}" "${rest#* }" ;;
      *) ;; # it tells something, and changed nothing
    esac
  done
  reload_systemd || warn "systemctl daemon-reload failed"
  ((ROLLBACK_ERROR_COUNT == 0))
}

# roll_back_failed_install: after a failure or a signal in the middle of an install. Whatever comes of it, the run ends with EXIT_FAILED.
roll_back_failed_install() {
  log_info "Undoing what this run has changed ..."
  if roll_back_and_discard_journals "${JOURNAL_DIR}"; then
    TRANSACTION_STATE=none
    write_receipt "${EXIT_FAILED}" rolled-back
    log_error "the install failed and was rolled back: this host is as it was before" "The first error: ${FIRST_ERROR:-interrupted}"
  else
    log_error "THE INSTALL FAILED, AND UNDOING IT FAILED PARTLY: see the messages above." \
      "Correct what they say, then run: ${RUN} ${CONF[HOST]}.run -- rollback" "Nothing that was kept has been lost: ${HOST_STATE_DIR}"
    write_receipt "${EXIT_FAILED}" rollback-incomplete
  fi
  remove_empty_state
}

# require_matching_installation: the guard before all that undoes. The address is not asked for, since a host may have lost it.
require_matching_installation() {
  { [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] && ! is_same_host_installed; } || return 0
  die "${EXIT_WRONG_HOST}" "this is not this bundle's ${CONF[HOST]}: $(installed_conf_value HOST || printf 'another host') is installed here" \
    "Nothing was changed. Run this bundle on its own host."
}

# require_safe_rollback FOLDER...: an API server that runs here needs its files.
require_safe_rollback() {
  local path
  (($# > 0)) && has_api_server_manifest || return 0
  load_rollback_state "$@"
  for path in "${CONF[PKI_DIR]}/etcd/ca.crt" "${ETCD_CLIENT_CERT_PREFIX}".{crt,key}; do
    [[ ${ORIGINAL_FILES[${path}]-} != absent ]] || die "${EXIT_PREFLIGHT}" "the API server here needs ${path}, which would be taken away; nothing was changed" \
      "Take this control plane out of its cluster first: kubectl delete node ${CONF[HOST]}, and here: kubeadm reset"
  done
  path=${ORIGINAL_FILES["${ETCD_CLIENT_CERT_PREFIX}.crt"]-}
  [[ -z ${path} ]] || openssl x509 -noout -checkend 0 -in "${path}" > /dev/null 2>&1 \
    || die "${EXIT_PREFLIGHT}" "the certificate of before has expired, and the API server here would lose etcd with it; nothing was changed" \
      "Renew it instead: bundlegen renew SPEC, where bundles are made."
}

require_safe_uninstall() {
  require_safe_rollback "$@"
}

# prepare_rollback_wait, wait_for_etcd_after_rollback, lookup_restart_effect: whoever undoes asks for these on every host.
prepare_rollback_wait() {
  AWAITED=no
}

wait_for_etcd_after_rollback() {
  ROLLBACK_HEALTH_ERROR=''
}

lookup_restart_effect() {
  RESTART_EFFECT=none
}

# require_unchanged_ca: a control plane may have passed over rounds of another CA. What proves the new one is that etcd answers.
require_unchanged_ca() {
  return 0
}
