# shellcheck shell=bash
# The places where files go, and what earlier installs have left there.

check_destinations() {
  local path folder
  local -A closed=()
  for path in "${ENTRY_PATH[@]}" "${CONF[STATE_DIR]}/bundle/install.sh" "${POD_MANIFEST}" "${CONF[DATA_DIR]}/member"; do
    [[ ${path} == /* ]] || continue
    [[ ! -f ${ROOT}${path} || -w ${ROOT}${path} ]] || closed[${path}]=yes
    find_nearest_existing_dir "${ROOT}${path%/*}" folder
    [[ -w ${folder} ]] || closed[${folder#"${ROOT}"}]=yes
  done
  # for anybody else they are closed anyway
  ((EUID != 0 || ${#closed[@]} == 0)) || fail_check "nothing can be written to: ${!closed[*]}" \
    "Make them writable (findmnt --target, lsattr -d), or specify other folders."
}

# Its kubelet would be taken from that cluster, and its Pods would end.
check_node() {
  local path
  for path in /etc/kubernetes/{bootstrap-,}kubelet.conf; do
    [[ ! -e ${ROOT}${path} ]] || fail_check "${path} shows that this host belongs to a Kubernetes cluster" \
      "Use another host. If that cluster is gone, move the file away."
  done
}

# `adopt` compares certificates and the Pod itself; those of a member that comes back are its own.
check_leftovers() {
  local path left='' file certificates=no
  [[ ${CONF[OPERATION]} == adopt ]] || { [[ ${IS_RETURNING_MEMBER} == yes ]] && has_bundle_ca_installed; } || certificates=yes
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${certificates} == yes && ${path} == "${CONF[PKI_DIR]}"/* && -e ${ROOT}${path} ]] || continue
    is_managed_file "${path}" || is_issued_by_cluster_ca "${path}" || left+=" ${path} is not of this cluster;"
  done
  [[ ${CONF[OPERATION]} == adopt || ! -e ${ROOT}${POD_MANIFEST} ]] || is_same_member_installed || { has_wal && is_own_wal && is_own_manifest; } || left+=" ${POD_MANIFEST} is there already;"
  for file in "${ROOT}${POD_MANIFEST%/*}"/*; do
    [[ ! -f ${file} || ${file} == "${ROOT}${POD_MANIFEST}" ]] || left+=" ${file#"${ROOT}"} is a static Pod of something else;"
  done
  [[ -z ${left} ]] || fail_check "this host is not free:${left%;}" "Move these files away if nobody needs them, or use another host."
}

is_own_manifest() {
  local flags
  flags=$'\n'$(manifest_flags "${ROOT}${POD_MANIFEST}")$'\n'
  [[ ${flags} == *$'\n'"--name=${CONF[HOST]}"$'\n'* && ${flags} == *$'\n'"--data-dir=${CONF[DATA_DIR]}"$'\n'* ]]
}

# The last one that sets ExecStart wins.
check_drop_ins() {
  local file text winners='' own=${CONF[KUBELET_DROPIN]##*/}
  for file in "${ROOT}"{/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system/kubelet.service.d/*.conf; do
    [[ -f ${file} && ${file##*/} > ${own} && ${file} != "${ROOT}${CONF[KUBELET_CONFIG]}" ]] || continue
    read_text "${file}" text
    [[ ! $'\n'${text} =~ $'\n'[[:blank:]]*ExecStart[[:blank:]]*= ]] || winners+=" ${file#"${ROOT}"}"
  done
  [[ -z ${winners} ]] || fail_check "these drop-ins would override ours:${winners}" "Remove them, or rename them so that they sort before ${own}."
}

check_unfinished() {
  has_interrupted_transaction && ! is_journal_of_this_bundle "${HOST_STATE_DIR}/transaction" || return 0
  read_journal_header "${HOST_STATE_DIR}/transaction"
  fail_check "a run of another bundle, of ${CHANGE}, was interrupted here" \
    "Run that bundle again to finish it, or undo it with the same bundle: rollback. Where that refuses, or the bundle is lost: uninstall"
}
