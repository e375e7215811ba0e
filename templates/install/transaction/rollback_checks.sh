# shellcheck shell=bash
# May this be undone? The etcd of before must serve, and the cluster do without it meanwhile.

NO_ETCD=no # --no-etcd: the etcd of before is not to come back

require_safe_rollback() {
  local why image='' found=0 peer=${CONF[PKI_DIR]}/etcd/peer.crt
  (($# > 0)) || return 0
  load_rollback_state "$@"
  if [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent ]]; then
    warn_of_end "$@"
    return 0
  fi
  ! why=$(explain_rollback_version_conflict "$@") || refuse "${why}" "The way back is a snapshot from before the upgrade."
  ! why=$(explain_rollback_trust_failure "$@") || refuse "${why}" "Undo there first what came after this change."
  prepare_rollback_wait "$@"
  if [[ ${AWAITED} != no && -n $(list_etcd_pids) ]]; then
    # whoever cleans up after an upgrade removes the old image. Another runtime is not asked
    [[ ${AWAITED} != pod || ${RUNTIME_CHANGES} == yes ]] || image=$(manifest_image "${ORIGINAL_FILES[${POD_MANIFEST}]}")
    [[ -z ${image} ]] || has_runtime_image "${image}" || found=$?
    ((found != 1)) || refuse "the runtime has lost ${image}, which the earlier etcd needs" "Import it: $(import_command)"
    # members of two CAs refuse each other, and a restored cluster ends with this
    if [[ ${CONF[CA_ROUND]} != now && " ${JOURNALED_CHANGES[*]} " != *'-restore '* ]]; then
      lock_and_check_quorum || refuse "${QUORUM_MESSAGE}" "${QUORUM_HINT}"
    fi
  fi
  [[ ! -f ${ORIGINAL_FILES[${peer}]-} ]] || openssl x509 -noout -checkend 0 -in "${ORIGINAL_FILES[${peer}]}" > /dev/null 2>&1 \
    || warn "the certificates that come back have expired, so that nobody can connect to this member"
}

# FOLDER...: refuses nothing, for this is also how a whole cluster is taken down.
warn_of_end() {
  is_live_system && [[ -n $(list_etcd_pids) ]] && ! find_join_journal "$@" > /dev/null || return 0
  assess_quorum
  [[ ${QUORUM_STATE} != lost && ${QUORUM_STATE}${#VOTERS[@]} != small2 ]] \
    || warn "without this member the cluster has no quorum, and takes no writes" "To have it back, run this host's bundle again."
}

require_safe_uninstall() {
  local why
  (($# > 0)) || return 0
  require_intact_journals "$@"
  if [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} != absent && ${NO_ETCD} == yes ]]; then
    warn_of_end "$@"
    # for a run after an interruption; the oldest journal is discarded last
    { record_data_origin "${!#}" && write_journal "${!#}" left; } || exit "${EXIT_FAILED}"
    return 0
  fi
  [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent ]] || ! why=$(describe_stale_data) \
    || refuse "the etcd from before bundlegen would start with data that the cluster has left behind: ${why}" \
      "To leave no etcd here, add --no-etcd. To go back to that data, roll the restore back first, on all hosts."
  require_safe_rollback "$@"
}

# After load_rollback_state. Has the cluster begun anew since?
describe_stale_data() {
  local member found
  if [[ " ${JOURNALED_CHANGES[*]} " =~ \ ([0-9]+-restore)\  ]]; then
    printf 'it began anew with %s' "${BASH_REMATCH[1]}"
    return 0
  fi
  is_live_system && read_local_wal_identity || return 1
  for member in "${OTHER_MEMBERS[@]}"; do
    found=$(get_cluster_id_at "${member#*=}")
    [[ ${found} != @(|unknown|"$(printf '%x' "${WAL_CLUSTER_ID}")") ]] || continue
    printf '%s is of another one by now' "${member%%=*}"
    return 0
  done
  return 1
}
