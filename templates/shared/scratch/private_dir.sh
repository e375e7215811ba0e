# shellcheck shell=bash
# This run's private directory in memory.
#
# The code in scratch/ creates only resources that end with the run, so checks may use it.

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
    [[ -w ${parent} && $(stat -f -c %T -- "${parent}" 2> /dev/null) == @(tmpfs|ramfs) ]] || continue
    if PRIVATE_TMP_DIR=$(mktemp -d "${parent}/bundlegen-unpack.$$.XXXXXXXX"); then
      return 0
    fi
  done
  refuse "neither /dev/shm nor /run is a writable tmpfs with free space" \
    "Temporary copies of private keys are kept only in memory. Mount a tmpfs: ${SUDO}mount -t tmpfs tmpfs /dev/shm"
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
