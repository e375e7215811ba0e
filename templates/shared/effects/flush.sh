# shellcheck shell=bash
# Flushing files to disk.

# Flushes files and directories to disk.
# Given paths alone, the sync of uutils flushes every file system, so it waits for unrelated disks and NFS mounts, and
# it reports no errors. With -f, it flushes only the file systems of the paths. Unlike GNU's tools, those of uutils are
# links to one binary, so they can be recognized without starting a process.
# Arguments: the paths.
# Returns: nonzero if the flush fails.
flush_paths() {
  if hash sync uname 2> /dev/null && [[ ${BASH_CMDS[sync]} -ef ${BASH_CMDS[uname]} ]]; then
    sync -f -- "$@"
  else
    sync -- "$@"
  fi
}
