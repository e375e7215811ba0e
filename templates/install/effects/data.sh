# shellcheck shell=bash
# etcd's data is never deleted: it is moved aside, and back. Paths are as the host has them.

MOVED_ASIDE=() # what this run has moved aside, for its receipt

# 0700, as kubeadm makes it; kubelet would make it 0755.
create_data_dir() {
  local path=${CONF[DATA_DIR]}
  is_allowed_data_path "${path}" || refuse_effect "etcd's data in ${path}" || return 1
  if [[ ! -d ${ROOT}${path} ]]; then
    create_directory "${path%/*}"
    is_journaled "${path}" || journal_append data "${path}"
    mkdir -m 0700 -- "${ROOT}${path}"
    restore_selinux_labels "${path}"
  elif ! is_journaled "${path}" && ! has_wal; then
    [[ -e ${ROOT}${path}/member ]] || journal_append emptydata "${path}"
    [[ -z ${CONF[WAL_DIR]} || ${CONF[WAL_DIR]} == "${path}" ]] || journal_append emptylog "${CONF[WAL_DIR]}"
  fi
}

# FROM TO: never over something else.
move_data() {
  { is_allowed_data_path "$1" && is_allowed_data_path "$2"; } || refuse_effect "to move data from ${1:-nowhere} to ${2:-nowhere}" || return 1
  { [[ ! -e ${ROOT}$2 && ! -L ${ROOT}$2 ]] && mv -T -- "${ROOT}$1" "${ROOT}$2"; } || return 1
  [[ $2 == *.bundlegen-[0-9]* ]] || return 0
  MOVED_ASIDE+=("$2")
  log_effect "moved etcd's data to ${ROOT}$2; delete it yourself when nobody needs it"
}

# PATH [noted]: what is noted comes back when this run is undone.
move_directory_aside() {
  local target
  [[ -d ${ROOT}$1 ]] || return 0
  target=$1.bundlegen-$(timestamp)
  while [[ -e ${ROOT}${target} ]]; do target+=.1; done
  [[ -z ${2-} ]] || journal_append aside "$1" "${target}"
  move_data "$1" "${target}"
}

# Its data was moved aside, and another member may begin here.
remove_member_record() {
  rm -f -- "${HOST_STATE_DIR}/member" "${HOST_STATE_DIR}"/.member.*
}

# etcd may run as another user in its Pod than where it has made its log.
chown_initial_wal() {
  chown -R --reference="${CONF[DATA_DIR]}" -- "${CONF[DATA_DIR]}/member"
  sync -f -- "${CONF[DATA_DIR]}" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}
}

# TEXT: a file in a member's data that says which change it came with.
write_origin_marker() {
  local file=${ROOT}${CONF[DATA_DIR]}/member/${ORIGIN_MARKER}
  printf '%s\n' "$1" > "${file}" && sync -- "${file}" "${file%/*}"
}

remove_origin_marker() {
  rm -f -- "${ROOT}${CONF[DATA_DIR]}/member/${ORIGIN_MARKER}"
}

create_restore_work_dir() {
  mkdir -m 0700 -- "${ROOT}$1"
  cp -- "$2" "${ROOT}$1/snapshot.db"
}

remove_restore_work_dir() {
  [[ $1 != */.bundlegen-restore ]] || rm -rf -- "${ROOT}$1"
}

# WORK: the log of this member may be on another disk than its data.
place_restored_data() {
  local data=${CONF[DATA_DIR]} log=${CONF[WAL_DIR]} file
  chmod -R go= -- "$1/data"
  sync -f -- "$1/data"
  move_data "$1/data/member" "${data}/member" || return 1
  if [[ -n ${log} ]]; then
    create_directory "${log}"
    chmod 0700 -- "${log}"
    for file in "${data}"/member/wal/*.wal; do
      cp -- "${file}" "${log}/.restored"
      sync -- "${log}/.restored"
      mv -fT -- "${log}/.restored" "${log}/${file##*/}"
    done
    rm -rf -- "${data}/member/wal"
  fi
  restore_selinux_labels "${data}/member"
  remove_restore_work_dir "$1"
  sync -f -- "${data}"
}
