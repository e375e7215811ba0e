# shellcheck shell=bash
# The order of changes: what is installed here, and what must have run before this bundle.

INCLUDED_SKIPPED_CHANGE='' # the skipped change that this run makes up for
LAST_UNINSTALLED_CHANGE='' # where all was uninstalled: the change that was here last

# CHANGE
get_change_number() {
  local number=${1%%-*}
  number=${number/create/1}
  printf '%d' "${number}"
}

# By the receipts, which `uninstall` leaves. Those older than this bundle may be of another cluster with its name.
find_last_uninstalled_change() {
  local file text made
  LAST_UNINSTALLED_CHANGE=''
  printf -v made '%(%Y%m%dT%H%M%SZ)T' "${CONF[ISSUED_AT]}"
  while IFS= read -r file; do
    [[ ${file##*/} == *-"${CONF[HOST]}"-* && ${file##*/} > ${made} ]] || continue
    read_text "${file}" text
    if [[ ${text} == *'"outcome": "removed"'* && ${text} =~ \"change\":\ \"${CHANGE_SHAPE}\" ]] \
      || [[ ${text} =~ \"undone\":\ \[\"${CHANGE_SHAPE}\" ]]; then
      LAST_UNINSTALLED_CHANGE=${BASH_REMATCH[1]}
    fi
  done < <(list_receipts)
}

has_data_aside() {
  { compgen -G "${ROOT}${CONF[DATA_DIR]}.bundlegen-*" || compgen -G "${ROOT}${CONF[DATA_DIR]}/member.bundlegen-*"; } > /dev/null
}

check_history() {
  local here='' number=0 change=${CONF[CHANGE]} after=${CONF[AFTER_CHANGE]} required=${CONF[REQUIRED_CHANGE]} before=create hint
  INCLUDED_SKIPPED_CHANGE=''
  if is_same_host_installed; then
    # version 0.1 did not name its only change
    here=$(installed_conf_value CHANGE) || here=create
    number=$(get_change_number "${here}")
  elif [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    find_last_uninstalled_change
    before=${LAST_UNINSTALLED_CHANGE:-create}
  fi
  if [[ -n ${here} ]] && ! is_same_cluster_lineage && ! has_bundle_ca_installed; then
    fail_check "what is installed here is of another cluster called ${CONF[CLUSTER]}" \
      "Run that cluster's bundle, or take away what is installed: ${INSTALLED_COMMAND} uninstall"
  elif (($(get_change_number "${before}") > CONF[CHANGE_NUMBER])) && { [[ ${before} == *-remove ]] || has_data_aside; }; then
    hint="Run the bundle of ${before}, which brings back the newest data. To go back to older data, on all hosts, add: -- --ignore history"
    [[ ${before} != *-remove ]] || hint="With that it left the cluster. To bring it back, add it to the specification, and build."
    fail_check "this bundle is of ${change}, and the newer ${before} was here before" "${hint}"
  elif [[ ${IS_RETURNING_MEMBER} == yes && -z ${here} ]]; then
    pass_check_by_default "${CURRENT_CHECK}" "${change} comes back with this member's data"
  elif ((number > CONF[CHANGE_NUMBER])) && [[ ${CONF[OPERATION]} != adopt ]]; then
    fail_check "this bundle is of ${change}, and the newer ${here} is installed here" \
      "Run the bundle of the newest change. To go back on this host: ${INSTALLED_COMMAND} rollback"
  elif ((number >= CONF[CHANGE_NUMBER])) && [[ ${here} != "${change}" ]]; then
    fail_check "this bundle is of ${change}, and ${here} of another store is installed here" \
      "Use the store that this cluster was made from. If it is lost, adopt the cluster, and add: -- --ignore history"
  elif [[ -n ${required} ]] && ((number < $(get_change_number "${required}"))); then
    fail_check "${required} must run on this host before ${change}, and ${here:-no change} is installed here" \
      "Run ${CONF[HOST]}'s bundle of ${required} first."
  elif has_skipped_minor_upgrade; then
    fail_check "an etcd upgrade was skipped here, and ${change} does not make its checks" \
      "Upgrade first: set another etcd.imageTag of that minor version, and build."
  elif [[ -n ${after} ]] && ((number < $(get_change_number "${after}"))); then
    INCLUDED_SKIPPED_CHANGE=${after}
  fi
  pass_check_by_default history "${here:-no change} is installed here${INCLUDED_SKIPPED_CHANGE:+; this bundle includes ${INCLUDED_SKIPPED_CHANGE}, which did not run}"
}
