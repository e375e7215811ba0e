# shellcheck shell=bash
# The host lock, and the removal of what killed runs left behind.

HOLDS_HOST_LOCK=no # Whether this run has acquired the lock.
CREATED_RUN_DIR=no # Whether this run had to create /run under --root.

# Acquires the lock that allows only one run at a time on this host, or exits with EXIT_LOCKED.
# The lock is held on file descriptor 9 until this process and all children that inherit it have exited.
# Calling this function again has no effect.
# Globals: HOLDS_HOST_LOCK, CREATED_RUN_DIR
take_lock() {
  require_effect lock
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
      # The lock does not depend on the process ID, so continue if /run is full. Snapshots must still work.
      printf '%d\n' "$$" 2> /dev/null > "${lock_file}" || warn "cannot write to ${lock_file}" \
        "If ${ROOT}/run is full, free up space there, because systemd and the container runtime need it too."
      remove_state_leftovers
      return 0
    fi
  done
  die "${EXIT_LOCKED}" "cannot write the lock file ${lock_file}" "Make sure that ${ROOT}/run is writable."
}

# Deletes the lock file and the directories that take_lock created for it. Calling this function again has no effect.
# Globals: HOLDS_HOST_LOCK
release_lock() {
  require_effect lock
  [[ ${HOLDS_HOST_LOCK} == yes ]] || return 0
  HOLDS_HOST_LOCK=no
  rm -f -- "${ROOT}/run/bundlegen/lock"
  exec 9>&-
  rmdir -- "${ROOT}/run/bundlegen" 2> /dev/null || true
  if [[ ${CREATED_RUN_DIR} == yes ]]; then
    rmdir -- "${ROOT}/run" 2> /dev/null || true
  fi
}

# Releases the lock if a child that this run has given up on still holds it. The next run then locks a new file.
release_lock_of_child() {
  require_effect lock
  local holder_pid=''
  read -r holder_pid 2> /dev/null < "${ROOT}/run/bundlegen/lock" || true
  if [[ ${holder_pid} == "$$" ]]; then
    HOLDS_HOST_LOCK=yes
    release_lock
  fi
}

# Deletes the temporary directories of earlier runs that were killed, because they may contain private keys or binaries.
remove_stale_unpack_dirs() {
  require_effect leftovers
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
