# shellcheck shell=bash
# The search for a member's data outside its data directory, so that a recovery does not settle for older data.

readonly REPORT_OTHER_DATA_COUNT=5

# Prints the files whose path matches a pattern, newest first.
# Arguments: the pattern.
search_local_disks() {
  local pattern=$1
  find_local_files -path "${pattern}" | sort -rn | sed -E 's/^[^ ]* [^ ]* //'
}

# Prints the directories outside the data directory's `member` that have an etcd database and a WAL, newest first. What
# the installer has moved aside is left out, because the operator has given it up. Each ends with a null byte.
list_other_member_dirs() {
  local file dir data_dir
  data_dir=$(find_relocated_data_dir) || data_dir=${CONF[DATA_DIR]}
  while IFS= read -r file; do
    file=${file//$'\1'/$'\n'}
    dir=${file%/snap/db}
    if [[ -d ${dir}/wal && ! ${dir} -ef ${data_dir}/member ]]; then
      printf '%s\0' "${dir}"
    fi
  done < <(search_local_disks '*/snap/db')
}

# Prints one line of JSON for each copy of etcd data outside the data directory.
# A serving member is searched too, because it may be serving an older copy that someone has restored by hand.
list_other_data_facts() {
  local dir facts count=0
  while ((count < REPORT_OTHER_DATA_COUNT)) && IFS= read -r -d '' dir; do
    if facts=$(DATA_DIR_OPTION=${dir} print_data_facts); then
      printf '%s\n' "${facts//$'\n'/}"
      count=$((count + 1))
    fi
  done < <(list_other_member_dirs)
}

# Prints, as a JSON object, the newest directory elsewhere that holds the WAL of this member.
# Returns: 1, without any output, if the WAL is in its place or none was found.
print_misplaced_wal_facts() {
  local file index is_damaged
  if has_wal || ! read_member_record "${HOST_STATE_DIR}/member" || [[ -z ${MEMBER_RECORD[MEMBER_ID]-} ]]; then
    return 1
  fi
  while IFS= read -r file; do
    if ! read_wal_identity "${file}" || is_wal_of_other_member; then
      continue
    fi
    read -r _ index _ is_damaged <<< "$(print_wal_summary "${file%/*}")"
    if [[ ${is_damaged} == false ]] && parse_number index "${index}"; then
      printf '{"path": %s, "index": %d}' "$(print_path_json "${file%/*}")" "${index}"
      return 0
    fi
  done < <(search_local_disks '*.wal')
  return 1
}

# Prints the databases and snapshots that list this host's member, whatever their names are, newest first.
# Skips the search if the local member is serving.
list_member_databases() {
  local file member_id now deadline
  if ! read_member_record "${HOST_STATE_DIR}/member" || is_local_member_serving; then
    return 0
  fi
  printf -v member_id '%x' "${MEMBER_RECORD[MEMBER_ID]-0}"
  get_uptime_seconds now
  deadline=$((now + 2 * SEARCH_TIME_LIMIT))
  # A database consists of whole pages, to which a snapshot adds a checksum. db.tmp is an unfinished defragmentation.
  while read -r _ _ file && ((now < deadline)); do
    if find_database_value "${file}" members "${member_id}" > /dev/null; then
      printf '%s\n' "${file}"
    fi
    get_uptime_seconds now
  done < <(find_local_files -size +15k ! -name 'db.tmp*' | awk '$2 % 4096 == 0 || $2 % 4096 == 32' | sort -rn)
}

# Prints, as a JSON object, the most advanced database file that is neither a snapshot nor part of a data directory.
# Arguments: the output of list_member_databases, one file each.
# Returns: 1, without any output, if there is none.
print_misplaced_database_facts() {
  local file size needed_size index best_file='' best_index=0
  for file in "$@"; do
    if [[ ${file} -ef ${CONF[DATA_DIR]}/member/snap/db || -d ${file%/snap/db}/wal ]]; then
      continue
    fi
    parse_number size "$(stat -c %s -- "${file}")" || continue
    parse_number needed_size "$(print_database_size "${file}")" || continue
    parse_number index "$(print_database_index "${file}")" || continue
    if ((size % 4096 == 0 && size >= needed_size && index > best_index)); then
      best_file=${file} best_index=$((index))
    fi
  done
  [[ -n ${best_file} ]] || return 1
  printf '{"path": %s, "index": %d}' "$(print_path_json "${best_file}")" "${best_index}"
}

# Prints, as a JSON object, the data that the data directory would hold without the innermost file system that is
# mounted in or above it.
# Returns: 1, without any output, if no mount hides any data.
print_hidden_data_facts() {
  local data_dir path existing_dir candidate mount_point=/ view_root facts=''
  data_dir=$(readlink -m -- "${CONF[DATA_DIR]}")
  for path in "${data_dir}"/member/{snap,wal}; do
    find_nearest_existing_dir "${path}" existing_dir
    candidate=$(findmnt --noheadings --output TARGET --target "${existing_dir}" | tail -n 1)
    if ((${#candidate} > ${#mount_point})); then
      mount_point=${candidate}
    fi
  done
  [[ ${mount_point} != / && ${mount_point} =~ ^${PATH_SHAPE}$ ]] || return 1
  open_view_without_mount "${mount_point}" view_root || return 1
  # A directory that is mounted onto itself hides nothing.
  if [[ ! ${view_root}${mount_point} -ef ${mount_point} ]]; then
    facts=$(DATA_DIR_OPTION=${view_root}${data_dir} print_data_facts) || true
  fi
  close_view "${view_root}"
  [[ -n ${facts} ]] || return 1
  facts=${facts/"${view_root}"/}
  printf '{"mountPoint": "%s", %s' "${mount_point}" "${facts:1}"
}
