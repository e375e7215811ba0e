# shellcheck shell=bash
# A measurement of synchronous writes, in a file that is deleted before the first write.

readonly SYNC_TRIAL_BYTES=2300 SYNC_TRIAL_COUNT=100 # The size is that of a typical write to etcd's WAL.

# Appends to a file in a directory for a limited time, and waits for the disk after each write, as etcd does.
# The data is random, because a file system may compress zeros. The directory keeps its modification time.
# Arguments: the directory; optionally the size of a write in bytes, their number, and the limit in seconds.
# Outputs: the bytes written, and the uptime in seconds before and after. Nothing if a write has failed.
time_synchronous_writes() {
  local dir=$1 bytes=${2:-${SYNC_TRIAL_BYTES}} count=${3:-${SYNC_TRIAL_COUNT}} seconds=${4:-1}
  # timeout starts a process group of its own, so the file is deleted even if the installer is killed.
  # shellcheck disable=SC2016 # The inner shell expands these variables.
  timeout "${COMMAND_TIME_LIMIT}" sh -ec '
    modified_at=$(TZ=UTC stat -c %y -- "$1")
    file=$(mktemp "$1/.bundlegen-sync.XXXXXXXX")
    exec 3< "${file}"
    rm -- "${file}"
    touch -m -d "${modified_at}" -- "$1" || true
    read -r start _ < /proc/uptime
    timeout "$4" dd if=/dev/urandom of=/dev/fd/3 bs="$2" count="$3" oflag=dsync || [ $? = 124 ]
    read -r end _ < /proc/uptime
    echo "$(stat -L -c %s /dev/fd/3) ${start} ${end}"
  ' sh "${dir}" "${bytes}" "${count}" "${seconds}"
}
