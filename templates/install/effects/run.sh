# shellcheck shell=bash
# What a run has for itself: the lock, and a folder in memory. Both go when it ends.

LOCK=''
MADE_RUN=no # was there no /run in the tree that we work on?

# The kernel keeps it as long as this run, or a program that it has started, lives.
take_lock() {
  local folder=${ROOT}/run/bundlegen rival=''
  has_command flock || refuse "flock is not installed" "It is part of the package util-linux."
  [[ -e ${ROOT}/run || -L ${ROOT}/run ]] || MADE_RUN=yes
  for _ in 1 2 3; do
    # a run that ends takes the file along
    { mkdir -p -- "${folder}" && exec 9>> "${folder}/lock"; } 2> /dev/null || continue
    if ! flock --nonblock 9; then
      read -r rival < "${folder}/lock" || true
      die "${EXIT_LOCKED}" "another run is busy on this host (process ${rival//[!0-9]/}); nothing was changed" "Wait until it ends."
    fi
    [[ ${folder}/lock -ef /proc/self/fd/9 ]] || continue
    LOCK=${folder}/lock
    at_exit release_lock
    printf '%d\n' "$$" > "${LOCK}"
    remove_state_leftovers
    return 0
  done
  die "${EXIT_LOCKED}" "${folder}/lock cannot be written"
}

release_lock() {
  rm -f -- "${LOCK}"
  rmdir -- "${LOCK%/*}" 2> /dev/null || true
  [[ ${MADE_RUN} == no ]] || rmdir -- "${ROOT}/run" 2> /dev/null || true
}

PRIVATE_TMP_DIR='' # this run's folder in memory, for keys and for what is being made

create_private_dir() {
  local folder
  [[ -z ${PRIVATE_TMP_DIR} ]] || return 0
  at_exit remove_private_folder
  for folder in /dev/shm /run; do
    [[ -w ${folder} && $(stat -f -c %T -- "${folder}" 2> /dev/null) == @(tmpfs|ramfs) ]] || continue
    PRIVATE_TMP_DIR=$(mktemp -d "${folder}/bundlegen-unpack.$$.XXXXXXXX") && return 0
  done
  refuse "keys are written to memory alone, and neither /dev/shm nor /run has room there" "Mount a tmpfs at /dev/shm."
}

remove_private_folder() {
  [[ -z ${PRIVATE_TMP_DIR} ]] || rm -rf -- "${PRIVATE_TMP_DIR}"
}

write_private_file() {
  local file=${PRIVATE_TMP_DIR:?}/$1
  [[ -d ${file%/*} ]] || mkdir -p -- "${file%/*}"
  "${@:2}" > "${file}"
}

remove_stale_unpack_dirs() {
  local folder pid
  for folder in {/run,/dev/shm,/tmp,"${CALLER_TMPDIR:-/tmp}"}/bundlegen-unpack.*; do
    [[ -d ${folder} && ! -L ${folder} && -O ${folder} && ! ${PAYLOAD_DIR} -ef ${folder} ]] || continue
    pid=${folder##*/bundlegen-unpack.}
    pid=${pid%%[!0-9]*}
    [[ -n ${pid} && ! -d /proc/${pid} && ${PAYLOAD_DIR} != "${folder}"/* ]] || continue
    rm -rf -- "${folder}" && log_info "Removed ${folder}, left behind by a run that was killed."
  done
}
