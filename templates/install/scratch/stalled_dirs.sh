# shellcheck shell=bash
# A trial write to the directories that the start of a Pod needs. A process that blocks there cannot be killed, so this
# must come before kubelet is restarted or is given a Pod.

readonly STALLED_DIR_SECONDS=30

# Prints the first of some directories that does not accept a write in time.
# Arguments: the directories, which need not exist.
# Returns: 1 if there is none.
find_stalled_dir() {
  local output status=0
  output=$(run_detached "${STALLED_DIR_SECONDS}" touch_dirs "$@") || status=$?
  ((status == TIMEOUT_STATUS)) || return 1
  printf '%s' "${output##*$'\n'}"
}

# Sets the access time of directories, and prints the name of each one before that.
touch_dirs() {
  local dir
  for dir in "$@"; do
    printf '%s\n' "${dir}"
    touch -a -c -- "${dir}" 2> /dev/null || true
  done
}
