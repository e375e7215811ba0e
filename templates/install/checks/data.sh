# shellcheck shell=bash
# etcd's data: whose it is, and whether what has run here is still there.

check_data_dir() {
  local data=${CONF[DATA_DIR]} log=${CONF[WAL_DIR]} why mode
  has_set_aside_data || true
  if [[ ! -d ${ROOT}${data} && (-e ${ROOT}${data} || -L ${ROOT}${data}) ]]; then
    fail_check "${data} is not a folder, or a link to nothing" "Mount what it leads to, or move it away."
  elif why=$(describe_data_loss) && [[ ${CONF[OPERATION]} != replace ]] && { [[ ${CONF[OPERATION]} != restore ]] || has_restored_member_started; }; then
    fail_check "${why}" "$(data_loss_remedy)"
  elif is_live_system && has_missing_mount "${data}"; then
    fail_check "/etc/fstab has a disk for ${MISSING_MOUNT}, and it is not mounted" \
      "Mount it (mount ${MISSING_MOUNT}), or remove its line from /etc/fstab."
  elif [[ -n ${log} ]] && is_mounted "${ROOT}${log}" && { ! has_wal || [[ ${TASK} == @(replace|restore) ]]; }; then
    fail_check "${log} is a mount point, and cannot be moved aside" \
      "Take it out of /etc/fstab, and put the log on the disk of ${data}: systemctl stop kubelet; pkill -x etcd; cp -a ${log} ${log}.new; umount ${log}; rmdir ${log}; mv ${log}.new ${log}"
  elif { [[ -e ${ROOT}${data}/member ]] || has_wal; } && ! is_known_member && ! is_own_wal; then
    why="If nobody needs it, move it away."
    ! is_same_member_installed || why="Take away what is left of it: ${INSTALLED_COMMAND} uninstall"
    fail_check "${data} holds the data of another etcd member${NOT_OWN:+: ${NOT_OWN}}" "${why}"
  elif ((${#SET_ASIDE_DIRS[@]} > 0)) && ! can_move_data_back; then
    fail_check "this member must not start without its data, which is in ${SET_ASIDE_DIRS[*]}" "Move the newest back to its place, and the rest elsewhere."
  elif mode=$(stat -L -c %a -- "${ROOT}${data}" 2> /dev/null) && [[ ${mode} != *00 ]]; then
    warn_check "${data} has the mode 0${mode}" "Close it: chmod 0700 ${data}"
  elif is_live_system && [[ $(get_mount_info "${data}" FSTYPE)$(get_mount_info "${log:-${data}}" FSTYPE) =~ (tmpfs|ramfs|nfs|cifs|smb3|9p|ceph|glusterfs|fuse[.]) ]]; then
    warn_check "${data} is on a file system (${BASH_REMATCH[1]}) where etcd may lose its data" "Mount a local disk there, or choose another etcd.dataDir."
  fi
}

# `add` makes another member.
is_known_member() {
  is_same_member_installed && { [[ ${CONF[OPERATION]} != add ]] || ! is_joining_host || has_interrupted_transaction; }
}

OWN_LOG='' # is the log here this member's own, though nothing of bundlegen's says so? yes or no, once that was asked
NOT_OWN='' # why not, if that is known

# Without an answer from others, a founder's id follows from its address and the token.
is_own_wal() {
  if [[ -z ${OWN_LOG} ]] && OWN_LOG=no && read_local_wal_identity; then
    if ask_who_owns_log; then
      [[ -n ${NOT_OWN} ]] || OWN_LOG=yes
    elif is_local_member_wal "${ROOT}${CONF[DATA_DIR]}/member"; then
      OWN_LOG=yes
    fi
  fi
  [[ ${OWN_LOG} == yes ]]
}

# Fails without an answer; sets NOT_OWN if the log is another member's.
ask_who_owns_log() {
  local member id='' KEY_SOURCE=bundle
  is_live_system && has_bundle_keys || return 1
  for member in "${OTHER_MEMBERS[@]}"; do
    fetch_member_list "${member#*=}" local || continue
    find_member_id "${LOCAL_PEER_URL}" id || true
    [[ ${MEMBER_LIST_CLUSTER_ID}/${id} == "${WAL_CLUSTER_ID}/${WAL_MEMBER_ID}" ]] || NOT_OWN="${member%%=*} does not know it"
    return 0
  done
  return 1
}

# FOLDER COLUMNS: of the file system that holds this folder, or will.
get_mount_info() {
  local folder found
  find_nearest_existing_dir "$1" folder
  found=$(findmnt --noheadings --output "$2" --target "${folder}" 2> /dev/null) || return 0
  # of several on top of each other the last one counts
  printf '%s\n' "${found##*$'\n'}"
}

check_member_data() {
  has_wal || fail_check "etcd has no log in ${LOCAL_WAL_DIR}, so there is no member to be changed" "$(data_loss_remedy)"
}
