# shellcheck shell=bash
# Preflight checks of the paths that the bundle writes to, and of files left by earlier installations.

# Checks that every file and directory that the install writes to is writable, and that its file system is mounted.
check_destinations() {
  local path existing_dir
  local -A unwritable=()
  # The data-dir check reports the data disk.
  has_missing_mount "${CONF[DATA_DIR]}" || true
  report_missing_mounts "${MISSING_MOUNT}"
  for path in "${ENTRY_PATH[@]}" "${CONF[STATE_DIR]}/bundle/install.sh" "${POD_MANIFEST}" "${CA_FILE}" \
    "${CONF[DATA_DIR]}/member"; do
    [[ ${path} == /* ]] || continue
    if [[ -f ${ROOT}${path} && ! -w ${ROOT}${path} ]] && would_replace_file "${path}"; then
      unwritable[${path}]=yes
    fi
    find_nearest_existing_dir "${ROOT}${path%/*}" existing_dir
    if [[ ! -w ${existing_dir} ]]; then
      unwritable[${existing_dir#"${ROOT}"}]=yes
    fi
  done
  if ((EUID != 0)); then
    record_needs_root destinations "test write access"
  elif ((${#unwritable[@]} > 0)); then
    fail_check "these paths are not writable: ${!unwritable[*]}" "$(print_unwritable_hint "${!unwritable[@]}")"
  else
    pass_check_by_default destinations "all destination paths are writable"
  fi
}

# Tests whether this run may write to the given existing file. A site can lock the others, as with chattr +i.
would_replace_file() {
  local path=$1 index=${ENTRY_INDEX[$1]-}
  is_installed_by_task "${path}" || return 1
  [[ -n ${index} ]] || return 0
  cache_file_attributes "${ROOT}${path}"
  ! is_file_up_to_date "${path}" "${ENTRY_MODE[${index}]}" "${ENTRY_OWNER[${index}]}" "${ENTRY_SHA[${index}]}"
}

# Prints how to make the given paths writable. No field can move the files in /usr/local, which is read-only on systems
# such as Flatcar, so the hint has a command that mounts a writable copy of each such directory.
print_unwritable_hint() {
  local path commands
  printf 'Look for a read-only mount (findmnt) or an immutable attribute (lsattr).'
  for path in "${@%/}"; do
    if [[ -z ${ROOT} && ${path} == /usr/local?(/*) && -d ${path} ]]; then
      commands="mkdir -p /opt${path} && cp -a ${path}/. /opt${path} && mount --bind /opt${path} ${path}"
      commands+=" && echo '/opt${path} ${path} none bind' >> /etc/fstab"
      printf '\nIf %s is read-only by design, run: %s' "${path}" "$(print_as_root "${commands}")"
    fi
  done
}

# Checks that this host is not a Kubernetes node. The install would take over the node's kubelet and stop its Pods.
check_node() {
  local path
  for path in /etc/kubernetes/{bootstrap-,}kubelet.conf; do
    if [[ -e ${ROOT}${path} ]]; then
      fail_check "${path} shows that this host belongs to a Kubernetes cluster" \
        "Use another host. If that cluster no longer exists, move the file elsewhere."
    fi
  done
  pass_check_by_default node "found no sign that this host is a Kubernetes node"
}

# Checks that this host has no certificates, keys or static Pod manifests that belong to something else.
check_leftovers() {
  local index path checksum leftovers='' name
  # The bundle of the installed host itself may be one that moves the member to this address.
  if has_displaced_installation && name=$(installed_conf_value HOST) && [[ ${name} != "${CONF[HOST]}" ]]; then
    fail_check "$(describe_clone || printf '%s is installed here, but this machine lacks its address' "${name}")" \
      "$(print_clone_hint "If this machine is a clone that is to become ${CONF[HOST]}")"
    return 0
  elif is_enrolling; then
    for path in "${CA_FILE}" \
      "${CONF[PKI_DIR]}"/{etcd/{server,peer,healthcheck-client},apiserver-etcd-client}.{crt,key}; do
      if [[ -e ${path} ]]; then
        leftovers+=" ${path} already exists;"
      fi
    done
  elif ! is_adopting_or_reinstalling; then
    cache_file_attributes "${ROOT}${CONF[PKI_DIR]}"/{,etcd/}*.{crt,key}
    for index in "${!ENTRY_PATH[@]}"; do
      path=${ENTRY_PATH[index]}
      [[ ${path} == "${CONF[PKI_DIR]}"/* && -e ${ROOT}${path} ]] || continue
      get_file_attribute "${ROOT}${path}" sha256 checksum
      if [[ -n ${checksum} && ${checksum} == "${ENTRY_SHA[index]}" ]]; then
        continue
      elif ! is_managed_file "${path}" && ! is_issued_by_cluster_ca "${path}"; then
        leftovers+=" ${path} is not from this bundle or its CA;"
      fi
    done
  fi
  if [[ -e ${ROOT}${POD_MANIFEST} ]] && ! is_existing_manifest_expected; then
    leftovers+=" ${POD_MANIFEST} already exists;"
  fi
  for path in "${ROOT}${POD_MANIFEST%/*}"/*; do
    if [[ -f ${path} && ${path} != "${ROOT}${POD_MANIFEST}" && ${path##*/} != "${TRIAL_POD_PREFIX}"-* ]]; then
      leftovers+=" ${path#"${ROOT}"} is an unrelated static Pod;"
    fi
  done
  if [[ -n ${leftovers} ]]; then
    fail_check "found files that may be from another installation:${leftovers%;}" \
      "If no running etcd uses these files, move them elsewhere. Otherwise, stop it first, or use another host."
  fi
  pass_check_by_default leftovers "found no certificates or static Pods from another installation"
}

# Succeeds if the certificates on this host belong to a member that is being adopted or reinstalled.
is_adopting_or_reinstalling() {
  # check_adoptable compares the certificates of an adopted member.
  if [[ ${CONF[OPERATION]} == adopt ]]; then
    return 0
  fi
  [[ ${IS_RETURNING_MEMBER} == yes ]] && has_bundle_ca_installed
}

# Succeeds if the existing etcd Pod manifest belongs to this bundle's member, or is about to be adopted.
is_existing_manifest_expected() {
  if [[ ${CONF[OPERATION]} == adopt ]] || is_same_member_installed; then
    return 0
  fi
  has_wal && is_own_wal && is_own_manifest
}

# Succeeds if the existing Pod manifest starts etcd with this bundle's member name and data directory.
is_own_manifest() {
  local flags
  flags=$'\n'$(manifest_flags "${ROOT}${POD_MANIFEST}")$'\n'
  [[ ${flags} == *$'\n'"--name=${CONF[HOST]}"$'\n'* && ${flags} == *$'\n'"--data-dir=${CONF[DATA_DIR]}"$'\n'* ]]
}

# Checks that no other kubelet drop-in overrides the ExecStart of the bundle's drop-in.
# systemd applies drop-ins in the order of their file names, so the last one that sets ExecStart takes effect.
check_drop_ins() {
  local drop_in content overriding='' own_name=${CONF[KUBELET_DROPIN]##*/}
  for drop_in in "${ROOT}"{/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system/kubelet.service.d/*.conf; do
    [[ -f ${drop_in} && ${drop_in##*/} > ${own_name} && ${drop_in} != "${ROOT}${CONF[KUBELET_CONFIG]}" ]] || continue
    read_text "${drop_in}" content
    if [[ $'\n'${content} =~ $'\n'[[:blank:]]*ExecStart[[:blank:]]*= ]]; then
      overriding+=" ${drop_in#"${ROOT}"}"
    fi
  done
  if [[ -n ${overriding} ]]; then
    fail_check "these systemd drop-ins would override the bundle's kubelet command line:${overriding}" \
      "Remove them, or rename them so that they sort before ${own_name}. Then run: ${SUDO}systemctl daemon-reload"
  fi
  pass_check_by_default drop-ins "no later drop-in replaces the command line in ${own_name}"
}

# Checks that no run of a different bundle was interrupted on this host.
check_unfinished() {
  local hint
  if ! has_interrupted_transaction; then
    pass_check_by_default unfinished "there is no interrupted run on this host"
  elif is_journal_of_this_bundle "${HOST_STATE_DIR}/transaction"; then
    pass_check_by_default unfinished "an interrupted run of this bundle will be resumed"
  else
    read_journal_header "${HOST_STATE_DIR}/transaction"
    hint="Run that bundle again to finish the change, or use it to roll back:"
    hint+=" $(print_other_bundle_command "${CHANGE}") -- rollback"
    hint+=$'\n'"If the rollback is refused or that bundle is lost, run: $(print_bundle_command uninstall)"
    fail_check "another bundle (change ${CHANGE}) was interrupted while running on this host" "${hint}"
  fi
}
