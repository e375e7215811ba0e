# shellcheck shell=bash
# Flushing files to disk.

# Flushes files and directories to disk.
# Given paths alone, the sync of uutils flushes every file system, so it waits for unrelated disks and NFS mounts, and
# it reports no errors. With -f, it flushes only the file systems of the paths.
# Arguments: the paths.
# Returns: nonzero if the flush fails.
flush_paths() {
  if is_uutils_command sync; then
    sync -f -- "$@"
  else
    sync -- "$@"
  fi
}
