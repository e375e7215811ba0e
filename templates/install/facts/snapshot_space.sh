# shellcheck shell=bash
# The disk space that snapshots must leave to etcd and kubelet.

readonly WAL_RESERVE_KIB=393216 # etcd keeps five WAL files of 64 MB and preallocates a sixth.

# Prints the size of the member's database in KiB.
print_snapshot_kib() {
  local bytes=0
  if fetch_etcd_status "${CONF[ADDRESS]}"; then
    parse_number bytes "${JSON_FIELDS[dbsize]-}" || true
  fi
  if ((bytes >= 1024)); then
    printf '%d' "$((bytes / 1024))"
  else
    database_kib
  fi
}

# Prints the available space in the given directory in KiB, or nothing if it is unknown.
print_available_kib() {
  local dir=$1
  local -a df_lines
  mapfile -t df_lines < <(df --block-size=1K --output=avail -- "${dir}")
  printf '%s' "${df_lines[1]//[[:space:]]/}"
}

# Prints how many KiB a scheduled snapshot must leave available in a directory. It must not make the file system cross a
# threshold of kubelet, but it does no harm below one that has been crossed already.
# Arguments: the directory; the size of the database in KiB; the available space in KiB, or nothing for all thresholds.
print_scheduled_reserve_kib() {
  local dir=$1 size_kib available_kib quota growth_kib threshold kib reserve_kib=${SNAPSHOT_RESERVE_KIB}
  parse_number size_kib "$2" || true
  if is_on_etcd_file_system "${dir}"; then
    # The database can still double, up to its quota, and a defragmentation can still write its copy.
    parse_number quota "$(read_quota)" || true
    growth_kib=$((quota / 1024 - size_kib))
    growth_kib=$((growth_kib < 0 ? 0 : growth_kib < size_kib ? growth_kib : size_kib))
    reserve_kib=$((reserve_kib + WAL_RESERVE_KIB + growth_kib + size_kib))
  elif is_on_file_system_of "${dir}" "${HOST_STATE_DIR}"; then
    # A change can still take its own snapshot.
    reserve_kib=$((reserve_kib + size_kib))
  fi
  if is_on_kubelet_file_system "${dir}"; then
    for threshold in $(list_kubelet_thresholds_kib "${dir}"); do
      parse_number kib "${threshold}" || continue
      if ! parse_number available_kib "${3-}" || ((kib <= available_kib)); then
        reserve_kib=$((kib > reserve_kib ? kib : reserve_kib))
      fi
    done
  fi
  printf '%d' "${reserve_kib}"
}

# Prints kubelet's thresholds for the available space on the file system of the given directory in KiB, one per line.
list_kubelet_thresholds_kib() {
  local dir=$1 usage
  usage=$(stat -f -c '%b %S' -- "${dir}") || return 1
  { flatten_yaml 2> /dev/null < "${CONF[KUBELET_CONFIG]}" || true; } \
    | awk -F '\t' -v blocks="${usage% *}" -v block_bytes="${usage#* }" '
      function print_share(percent) { printf "%.0f\n", blocks * block_bytes / 1024 * percent / 100 }
      # The defaults at which kubelet deletes unused images, and reports disk pressure (pkg/kubelet/eviction).
      BEGIN { print_share(15); print_share(10) }
      $1 == "imageGCHighThresholdPercent" { print_share(100 - $2) }
      $1 !~ /^eviction(Hard|Soft)\.[a-z]+fs\.available$/ { next }
      # 100% turns a threshold off.
      $2 ~ /%$/ && $2 + 0 < 100 { print_share($2 + 0) }
      match($2, /[MGT]i?$/) { printf "%.0f\n", $2 * 1024 ^ index("MGT", substr($2, RSTART, 1)) }'
}

# Tests whether the given directory is on a file system without which the member cannot work.
is_on_essential_file_system() {
  local dir=$1
  is_on_etcd_file_system "${dir}" || is_on_file_system_of "${dir}" / "${HOST_STATE_DIR}"
}

# Tests whether the given directory is on the same file system as etcd's data directory or WAL.
is_on_etcd_file_system() {
  local dir=$1
  is_on_file_system_of "${dir}" "${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}"
}

# Tests whether the given directory is on a file system whose free space kubelet watches.
is_on_kubelet_file_system() {
  local dir=$1
  is_on_file_system_of "${dir}" /var/lib/kubelet "$(image_store_dir)"
}

# Tests whether a directory is on the same file system as any of some paths.
# Arguments: the directory; the paths, which need not exist.
is_on_file_system_of() {
  local dir=$1 device devices
  device=$(stat -L -c %d -- "${dir}") || return 1
  devices=$(stat -L -c ' %d ' -- "${@:2}" 2> /dev/null) || true
  [[ ${devices} == *" ${device} "* ]]
}
