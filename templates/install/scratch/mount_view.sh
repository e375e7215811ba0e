# shellcheck shell=bash
# A view of the files that a mount hides. The host's own mounts do not change.

# Starts a process in a mount namespace of its own, in which one file system is unmounted.
# Arguments: the mount point; the variable that receives the root directory of that process.
# Returns: 1 if that fails.
open_view_without_mount() {
  local _mount_point=$1 _result=$2 _pid
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  read -r -t "${COMMAND_TIME_LIMIT}" _pid < <(exec unshare --mount --propagation private -- bash -c \
    'umount -n -i -l "$1" && echo "$$" && exec sleep 600' view "${_mount_point}" 2> /dev/null < /dev/null 9>&-) \
    || return 1
  printf -v "${_result}" '/proc/%d/root' "${_pid}"
}

# Ends the process that open_view_without_mount has started.
# Arguments: its root directory.
close_view() {
  local view_root=$1
  kill "${view_root//[!0-9]/}" 2> /dev/null || true
}
