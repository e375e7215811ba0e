# shellcheck shell=bash
# Snapshots: new files, which go again if they do not become whole.

PARTIAL_SNAPSHOT='' # the one that is being written

# FILE COMMAND...: what the command prints. It gets its name when it is whole.
write_snapshot() {
  PARTIAL_SNAPSHOT=${1%/*}/.${1##*/}.$$.$(machine_id)
  at_exit remove_partial_snapshot
  # whoever else may write there cannot lead root elsewhere with a link, and umask is nothing to a folder with a default ACL
  (set -o noclobber && exec > "${PARTIAL_SNAPSHOT}" && { chmod o= /dev/fd/1 2> /dev/null || true; } && "${@:2}") \
    && is_snapshot_intact "${PARTIAL_SNAPSHOT}" && sync -- "${PARTIAL_SNAPSHOT}" || return 1
  mv -nT -- "${PARTIAL_SNAPSHOT}" "$1" && [[ ! -e ${PARTIAL_SNAPSHOT} ]] && sync -- "${1%/*}/"
}

remove_partial_snapshot() {
  [[ -z ${PARTIAL_SNAPSHOT} ]] || rm -f -- "${PARTIAL_SNAPSHOT}"
}

# FOLDER: of this machine; other hosts may share the folder.
remove_stale_partial_snapshots() {
  local left id pid
  id=$(machine_id)
  for left in "$1"/.*.db.*."${id}"; do
    pid=${left%."${id}"} pid=${pid##*.}
    ! is_number "${pid}" || [[ ! -f ${left} || -L ${left} || -d /proc/${pid} ]] || rm -f -- "${left}"
  done
}

create_snapshot_dir() {
  mkdir -p -- "$1"
}

remove_old_snapshot() {
  [[ $1 == "${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-"*-scheduled.db ]] || refuse_effect "to remove $1" || return 1
  rm -f -- "$1"
  log_effect "removed $1"
}
