# shellcheck shell=bash
# Resources that last for one run: the host lock and a private directory in memory.

HOLDS_HOST_LOCK=no # Whether this run has acquired the lock.
CREATED_RUN_DIR=no # Whether this run had to create /run under --root.

# Acquires the lock that allows only one run at a time on this host, or exits with EXIT_LOCKED.
# The lock is held on file descriptor 9 until this process and all children that inherit it have exited.
# Calling this function again has no effect.
# Globals: HOLDS_HOST_LOCK, CREATED_RUN_DIR
take_lock() {
  local lock_file=${ROOT}/run/bundlegen/lock holder_pid=''
  if [[ ${HOLDS_HOST_LOCK} == yes ]]; then
    return 0
  fi
  has_command flock || refuse "flock is not installed" "Install the util-linux package."
  if [[ ! -e ${ROOT}/run && ! -L ${ROOT}/run ]]; then
    CREATED_RUN_DIR=yes
  fi
  # Another run deletes the lock file and its directory when it exits, possibly between these steps, so retry.
  for _ in 1 2 3; do
    if ! { mkdir -p -- "${lock_file%/*}" && exec 9>> "${lock_file}"; } 2> /dev/null; then
      continue
    fi
    if ! flock --nonblock 9; then
      read -r holder_pid < "${lock_file}" || true
      die "${EXIT_LOCKED}" \
        "another run is in progress on this host (process ${holder_pid//[!0-9]/}); nothing was changed" \
        "Wait for it to finish, then try again."
    fi
    if [[ ${lock_file} -ef /proc/self/fd/9 ]]; then
      HOLDS_HOST_LOCK=yes
      at_exit release_lock
      printf '%d\n' "$$" > "${lock_file}"
      remove_state_leftovers
      return 0
    fi
  done
  die "${EXIT_LOCKED}" "cannot write the lock file ${lock_file}" "Make sure that ${ROOT}/run is writable."
}

# Deletes the lock file and the directories that take_lock created for it.
release_lock() {
  rm -f -- "${ROOT}/run/bundlegen/lock"
  rmdir -- "${ROOT}/run/bundlegen" 2> /dev/null || true
  if [[ ${CREATED_RUN_DIR} == yes ]]; then
    rmdir -- "${ROOT}/run" 2> /dev/null || true
  fi
}

PRIVATE_TMP_DIR='' # This run's directory on a tmpfs, for private keys and intermediate files.

# Creates this run's private directory in memory, unless it already exists. Exits if no tmpfs is usable.
# Globals: PRIVATE_TMP_DIR
create_private_dir() {
  local parent
  if [[ -n ${PRIVATE_TMP_DIR} ]]; then
    return 0
  fi
  at_exit remove_private_dir
  for parent in /dev/shm /run; do
    [[ -w ${parent} && $(exec stat -f -c %T -- "${parent}" 2> /dev/null) == @(tmpfs|ramfs) ]] || continue
    if PRIVATE_TMP_DIR=$(exec mktemp -d "${parent}/bundlegen-unpack.$$.XXXXXXXX"); then
      return 0
    fi
  done
  refuse "neither /dev/shm nor /run is a writable tmpfs with free space" \
    "Temporary copies of private keys are kept only in memory. Mount a tmpfs: mount -t tmpfs tmpfs /dev/shm"
}

# Deletes this run's private directory and its contents, if it was created.
remove_private_dir() {
  if [[ -n ${PRIVATE_TMP_DIR} ]]; then
    rm -rf -- "${PRIVATE_TMP_DIR}"
  fi
}

# Runs a command and writes its output to a file in this run's private directory.
# Arguments: the file's path relative to PRIVATE_TMP_DIR; the command and its arguments.
write_private_file() {
  local file=${PRIVATE_TMP_DIR:?}/$1
  shift
  if [[ ! -d ${file%/*} ]]; then
    mkdir -p -- "${file%/*}"
  fi
  "$@" > "${file}"
}

# Deletes the temporary directories of earlier runs that were killed, because they may contain private keys or binaries.
remove_stale_unpack_dirs() {
  local dir pid
  for dir in {/run,/dev/shm,/tmp,"${CALLER_TMPDIR:-/tmp}","${ROOT}"{,/opt,/opt/bundlegen}}/bundlegen-unpack.*; do
    [[ -d ${dir} && ! -L ${dir} && -O ${dir} ]] || continue
    if [[ ${PAYLOAD_DIR} -ef ${dir} || ${PAYLOAD_DIR} == "${dir}"/* ]]; then
      continue
    fi
    pid=${dir##*/bundlegen-unpack.}
    pid=${pid%%[!0-9]*}
    if [[ -n ${pid} && ! -d /proc/${pid} ]]; then
      rm -rf -- "${dir}" && log_info "Removed ${dir}, which an interrupted run left behind."
    fi
  done
}
