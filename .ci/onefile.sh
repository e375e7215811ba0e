#!/bin/sh
# The head of the single-file executable, followed by PyInstaller's loader and archive. Because /tmp is often mounted
# noexec, this script finds a directory that allows execution and starts the loader there. It leaves no files behind.
set -eu

# The CPU architecture and minimum glibc version of this build.
machine=@MACHINE@
glibc=@GLIBC@

# Exit with a clear message if the architecture or glibc version is wrong, before the loader fails obscurely.
check_machine() {
  here=$(uname -m)
  if test "${here}" != "${machine}"; then
    echo "bundlegen: error: this executable is for ${machine}, but this machine is ${here}" >&2
    exit 5
  fi
  here=$(getconf GNU_LIBC_VERSION 2> /dev/null) || return 0
  here=${here#glibc }
  case ${here} in 2.*[!0-9]* | [!2]*) return 0 ;; *) ;; esac
  test "${here#2.}" -lt "${glibc#2.}" || return 0
  echo "bundlegen: error: this executable needs glibc ${glibc} or newer, but this machine has ${here}" \
    "(use an executable built on an older system)" >&2
  exit 5
}

# Remove temporary files in the directory $1 from runs that were killed during start-up.
remove_stale_files() {
  test -d "/proc/$$" || return 0
  for left in "$1"/bundlegen.*.??????????; do
    test -d "${left}" || continue
    pid=${left#"$1/bundlegen."}
    pid=${pid%.*}
    case ${pid} in "" | 0* | *[!0-9]*) continue ;; *) ;; esac
    test ! -d "/proc/${pid}" || continue
    rm -rf -- "${left}" "$1/_MEI$(printf '%08x' "${pid}")"?????? 2> /dev/null || true
  done
}

# Set `exec_dir` to a new private directory in $1 that allows execution, or to an empty string if that is impossible.
create_exec_dir() {
  exec_dir=
  test -n "$1" || return 0
  remove_stale_files "$1"
  exec_dir=$(mktemp -d "$1/bundlegen.$$.XXXXXXXXXX" 2> /dev/null) || exec_dir=
  test -n "${exec_dir}" || return 0
  if ! { printf '#!/bin/sh\n' > "${exec_dir}/bundlegen" && chmod 0700 "${exec_dir}/bundlegen" && "${exec_dir}/bundlegen"; } 2> /dev/null; then
    rm -rf "${exec_dir}"
    exec_dir=
  fi
}

# Remove the private directory. After the exec, the Python process does this itself.
remove_exec_dir() {
  test -z "${exec_dir-}" || rm -rf "${exec_dir}"
}

main() {
  check_machine
  trap remove_exec_dir EXIT
  trap 'exit 129' HUP
  trap 'exit 130' INT
  trap 'exit 143' TERM
  script_dir=$(dirname "$0")
  case $0 in /*) self=$0 ;; *) self=${PWD}/$0 ;; esac
  for parent in "${TMPDIR-}" /tmp /var/tmp /dev/shm "${HOME-}" "${script_dir}"; do
    create_exec_dir "${parent}"
    test -n "${exec_dir}" || continue
    # The loader looks for its archive in a file next to itself with the suffix .pkg, reading from the end.
    if ln -s "${self}" "${exec_dir}/bundlegen.pkg" && tail -c "+@OFFSET@" "${self}" 2> /dev/null \
      | head -c "@SIZE@" > "${exec_dir}/bundlegen" 2> /dev/null; then
      BUNDLEGEN_TMPDIR=${TMPDIR-}
      BUNDLEGEN_PLACE=${exec_dir}
      TMPDIR=${parent}
      export BUNDLEGEN_TMPDIR BUNDLEGEN_PLACE TMPDIR
      exec "${exec_dir}/bundlegen" "$@"
    fi
    remove_exec_dir
  done
  echo "bundlegen: error: found no directory that has 40 MiB free and allows execution (set TMPDIR to one)" >&2
  exit 7
}

main "$@"
