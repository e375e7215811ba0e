# shellcheck shell=bash
# A search of the local disks, limited in time and depth.

readonly SEARCH_TIME_LIMIT=20 SEARCH_DEPTH=9 REPORT_ARCHIVE_COUNT=3

# Prints the modification time, the size and the path of the files that pass a test. It skips what a bundle has moved
# aside. A line break in a path is printed as the byte 1.
# Arguments: the test, as arguments of find.
find_local_files() {
  run_detached "$((2 * SEARCH_TIME_LIMIT))" search_local_file_systems "$@"
}

# Does the work of find_local_files, which can block on a disk that hangs.
# Arguments: the test, as arguments of find.
search_local_file_systems() {
  local dir mount_point type
  local -a skipped=(-name '*.bundlegen-*') remote_mounts=() roots
  for dir in /dev /proc /run /sys /usr; do
    skipped+=(-o -path "${dir}" -o -path "${dir}/*")
  done
  while read -r _ mount_point type _; do
    if [[ ${mount_point} != @(/|/dev/*|/proc/*|/run/*|/sys/*|/usr/*) ]] && is_remote_file_system "${type}"; then
      printf -v mount_point %b "${mount_point//\\/\\0}"
      remote_mounts+=("${mount_point}")
    fi
  done < /proc/self/mounts
  mapfile -d '' -t roots < <(list_search_roots / "${remote_mounts[@]}")
  timeout "${SEARCH_TIME_LIMIT}" find "${roots[@]}" -maxdepth "${SEARCH_DEPTH}" \( "${skipped[@]}" \) -prune \
    -o "$@" -type f -printf '%T@ %s %p\0' 2> /dev/null | tr '\n\0' '\001\n'
}

# Prints paths that together cover a tree except for some mounts, each followed by a null byte. find cannot skip such a
# mount by itself, because it examines every directory before it prunes it.
# Arguments: the top of the tree; the mount points.
list_search_roots() {
  local path=$1 mount_point entry holds_mount=no
  for mount_point in "${@:2}"; do
    if [[ ${mount_point} == "${path}" ]]; then
      return 0
    elif [[ ${mount_point} == "${path%/}"/* ]]; then
      holds_mount=yes
    fi
  done
  if [[ ${holds_mount} == no ]]; then
    printf '%s\0' "${path}"
    return 0
  fi
  for entry in "${path%/}"/{*,.[!.]*}; do
    list_search_roots "${entry}" "${@:2}"
  done
}

# Prints a path with \xHH in place of each unusual byte, so that a report can name any file exactly.
# Arguments: the path.
escape_path() {
  local rest=$1
  while [[ ${rest} =~ ^([A-Za-z0-9._@+/#:=,\ -]*)([^A-Za-z0-9._@+/#:=,\ -])(.*)$ ]]; do
    printf '%s\\x%02x' "${BASH_REMATCH[1]}" "'${BASH_REMATCH[2]}"
    rest=${BASH_REMATCH[3]}
  done
  printf '%s' "${rest}"
}

# Prints an escaped path as a JSON string.
# Arguments: the path.
print_path_json() {
  json_printf %s "$(escape_path "$1")"
}

# Prints one line of JSON for each of the newest files that may hold etcd data in a form that a report cannot read.
list_archive_facts() {
  local suffix time file modified_at now deadline count=0
  local -a names=(-name '*.wal?*' ! -name '*.wal' ! -name '*.broken')
  for suffix in tar tgz gz bz2 xz zst lz4 zip age gpg enc; do
    names+=(-o -name "*.${suffix}")
  done
  get_uptime_seconds now
  deadline=$((now + 2 * SEARCH_TIME_LIMIT))
  while read -r time _ file && ((count < REPORT_ARCHIVE_COUNT && now < deadline)); do
    if parse_number modified_at "${time%.*}" && may_hold_etcd_data "${file}"; then
      printf '{"path": %s, "modifiedAt": %d}\n' "$(print_path_json "${file}")" "${modified_at}"
      count=$((count + 1))
    fi
    get_uptime_seconds now
  done < <(find_local_files \( "${names[@]}" \) -size +0 | sort -rn)
}

# Tests whether a tar archive lists a database or a WAL, or whether the path of any other file suggests one.
# Arguments: the file.
may_hold_etcd_data() {
  local file=$1 pattern='(snap/db|\.wal|(etcd|snap|backup).*\.db)$'
  case ${file} in
    */payload.tar.gz | */images.tar.gz) return 1 ;; # These are bundlegen's own, and take long to list.
    *.tar) grep -q -E "${pattern}" < <(timeout "${SEARCH_TIME_LIMIT}" tar -tif - < "${file}" 2> /dev/null) ;;
    *.tar.gz | *.tgz)
      grep -q -E "${pattern}" < <({ timeout "${SEARCH_TIME_LIMIT}" gzip -dc < "${file}" | tar -tif -; } 2> /dev/null)
      ;;
    *.log[.-]* | */usr/share/*) return 1 ;;
    *) [[ ${file} == *@(etcd|/snap/db|.db.|.wal)* || ${file##*/} == *snapshot* ]] ;;
  esac
}
