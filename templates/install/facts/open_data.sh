# shellcheck shell=bash
# The data files that the running etcd has open, which may no longer be those in its data directory.

# Prints the path of the database or of a WAL segment if the running etcd uses another file than the one on disk.
# Returns: 1 if there is none.
find_replaced_data_file() {
  local files name path
  local -a paths=("${CONF[DATA_DIR]}/member/snap/db")
  find_etcd_processes
  # The "data-mount" check reports a data directory that is elsewhere.
  if ((${#ETCD_PIDS[@]} != 1)) || find_relocated_data_dir > /dev/null; then
    return 1
  fi
  files=$(list_open_files "${ETCD_PIDS[0]}")
  while read -r _ name _; do
    if [[ ${name} == *.wal ]]; then
      paths+=("${LOCAL_WAL_DIR}/${name##*/}")
    fi
  done <<< "${files}"
  # etcd opens its WAL after its database.
  ((${#paths[@]} > 1)) || return 1
  for path in "${paths[@]}"; do
    if ! is_among_open_files "${path}" "${files}"; then
      printf '%s' "${path}"
      return 0
    fi
  done
  return 1
}

# Tests whether the running etcd has any file open besides its WAL segments and the one that it has preallocated.
has_open_database() {
  find_etcd_processes
  grep -q -v -E '[.](wal|tmp)$' <<< "$(list_open_files "${ETCD_PIDS[0]-}")"
}

# Prints the /proc path of the running etcd's file descriptor for its database.
# Returns: 1 if there is none.
find_open_database() {
  local descriptor
  find_etcd_processes
  while read -r descriptor _; do
    if find_database_value "${descriptor}" meta consistent_index > /dev/null 2>&1; then
      printf '%s' "${descriptor}"
      return 0
    fi
  done < <(list_open_files "${ETCD_PIDS[0]-}")
  return 1
}

# Prints the directory that the installed manifest uses in place of the specified data directory, as it does after a
# snapshot was restored by hand.
# Returns: 1 if the manifest is missing or uses the specified directory.
find_relocated_data_dir() {
  local data_dir
  [[ -f ${ROOT}${POD_MANIFEST} ]] || return 1
  data_dir=$(print_manifest_data_dir "${ROOT}${POD_MANIFEST}")
  [[ -n ${data_dir} && ${data_dir} != "${CONF[DATA_DIR]}" && ! ${ROOT}${data_dir} -ef ${ROOT}${CONF[DATA_DIR]} ]] \
    || return 1
  printf '%s' "${data_dir}"
}

# Prints the host directory in which a Pod manifest keeps etcd's data, by resolving --data-dir through the volumes.
# Arguments: manifest file.
# Outputs: nothing if the manifest has no --data-dir flag.
print_manifest_data_dir() {
  local manifest=$1
  print_host_path "${manifest}" "$(list_pod_flags "${manifest}" | select_flag_value data-dir)"
}

# Tests whether a database is older than the newest Raft snapshot, which is what an etcd that has served from a deleted
# file leaves behind. etcd then panics at its start, unless it has received a database from the leader for that snapshot
# (etcd server/storage/backend.go, RecoverSnapshotBackend).
# Arguments: the `member` directory.
is_database_outdated() {
  local dir=$1 file index database_index
  parse_number database_index "$(print_database_index "${dir}/snap/db")" && ((database_index > 0)) || return 1
  ! compgen -G "${dir}/snap/*.snap.db" > /dev/null || return 1
  for file in "${dir}"/snap/*.snap; do
    [[ ${file##*/} =~ ^[0-9a-f]{16}-(0[0-9a-f]{15})\.snap$ ]] || continue
    if parse_number index "$(printf '%d' "0x${BASH_REMATCH[1]}")" && ((index > database_index)); then
      return 0
    fi
  done
  return 1
}
