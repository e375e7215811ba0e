# shellcheck shell=bash
# The data on disk that a report describes, and from which a snapshot is made if etcd cannot provide one.

DATA_DIR_OPTION='' # snapshot --data-dir
SOURCE_DIR=''      # the `member` directory that find_snapshot_source found
SOURCE_WAL_DIR=''  # its WAL directory

# What read_data_position found: member_id and cluster_id in hexadecimal, term, index and commit (0 if unknown), and
# is_wal_damaged (`true` or `false`).
declare -A DATA_POSITION=()

# Reads the identity and the position of the data that a report describes.
# Globals: sets DATA_POSITION, and those of find_snapshot_source and read_wal_identity.
# Returns: 1 if there is no database with a WAL that names its member.
read_data_position() {
  local term index commit is_damaged
  DATA_POSITION=()
  find_snapshot_source && read_wal_identity "$(first_wal_file '' "${SOURCE_WAL_DIR}")" || return 1
  read -r term index commit is_damaged <<< "$(print_wal_summary "${SOURCE_WAL_DIR}")"
  DATA_POSITION=(
    [member_id]=$(printf '%x' "${WAL_MEMBER_ID}") [cluster_id]=$(printf '%x' "${WAL_CLUSTER_ID}")
    [term]=${term:-0} [index]=${index:-0} [commit]=${commit:-0} [is_wal_damaged]=${is_damaged:-false}
  )
}

# Finds the data to save: that of --data-dir, the member's own, or else the data that was in use before an uninstall.
# Globals: sets SOURCE_DIR and SOURCE_WAL_DIR.
# Returns: 1 if there is none.
find_snapshot_source() {
  local data_dir dir newest=''
  if [[ -n ${DATA_DIR_OPTION} ]]; then
    select_snapshot_source "${DATA_DIR_OPTION}/member" || select_snapshot_source "${DATA_DIR_OPTION}"
    return "$?"
  fi
  data_dir=$(find_relocated_data_dir) || data_dir=${CONF[DATA_DIR]}
  if select_snapshot_source "${data_dir}/member"; then
    return 0
  fi
  # If an installed member's data is missing, its disk may not be mounted, and any other data is outdated.
  if [[ -f ${HOST_STATE_DIR}/member ]]; then
    return 1
  fi
  for dir in "${data_dir}"/member.bundlegen-* "${data_dir}".bundlegen-*/member{,.bundlegen-*}; do
    if [[ -z ${newest} || ${dir}/snap/db -nt ${newest}/snap/db ]] && select_snapshot_source "${dir}"; then
      newest=${dir}
    fi
  done
  [[ -n ${newest} ]]
}

# Finds a database file, whether or not it has a WAL: that of --data-dir, the member's own, or else the newest one that
# was set aside.
# Globals: sets SOURCE_DIR, and clears SOURCE_WAL_DIR.
# Returns: 1 if there is none.
find_database_source() {
  local data_dir dir
  local -a candidates=("${DATA_DIR_OPTION}/member" "${DATA_DIR_OPTION}")
  SOURCE_DIR='' SOURCE_WAL_DIR=''
  if [[ -z ${DATA_DIR_OPTION} ]]; then
    data_dir=$(find_relocated_data_dir) || data_dir=${CONF[DATA_DIR]}
    candidates=("${data_dir}/member")
    if [[ ! -s ${data_dir}/member/snap/db ]]; then
      candidates=("${data_dir}"/member.bundlegen-* "${data_dir}".bundlegen-*/member{,.bundlegen-*})
    fi
  fi
  for dir in "${candidates[@]}"; do
    if [[ -s ${dir}/snap/db && (-z ${SOURCE_DIR} || ${dir}/snap/db -nt ${SOURCE_DIR}/snap/db) ]]; then
      SOURCE_DIR=${dir}
    fi
  done
  [[ -n ${SOURCE_DIR} ]]
}

# Tests whether the source that was found is the one that a report describes, rather than other data in --data-dir.
is_reported_source() {
  local selected=${SOURCE_DIR} DATA_DIR_OPTION='' SOURCE_DIR SOURCE_WAL_DIR
  if find_snapshot_source && [[ ${SOURCE_DIR} -ef ${selected} ]]; then
    return 0
  fi
  find_database_source && [[ ${SOURCE_DIR} -ef ${selected} ]]
}

# Selects a `member` directory as the source if it has a database and a WAL.
# Arguments: the directory, which may have been moved aside.
# Globals: on success, sets SOURCE_DIR and SOURCE_WAL_DIR.
select_snapshot_source() {
  local dir=$1 wal_dir separate=${CONF[WAL_DIR]}
  local -a wal_dirs=("${dir}/wal")
  [[ -s ${dir}/snap/db ]] || return 1
  if [[ ${separate} == "${CONF[DATA_DIR]}"/* ]]; then
    separate=${dir%/*}${separate#"${CONF[DATA_DIR]}"}
  fi
  if [[ -n ${separate} && ${dir##*/} == member ]]; then
    wal_dirs+=("${separate}")
  elif [[ -n ${separate} ]]; then
    # A separate WAL directory is moved aside right after its `member` directory, so its timestamp is the next one.
    for wal_dir in "${separate}".bundlegen-*; do
      if [[ ! ${wal_dir##*.bundlegen-} < ${dir##*.bundlegen-} ]]; then
        wal_dirs+=("${wal_dir}")
      fi
    done
  fi
  for wal_dir in "${wal_dirs[@]}"; do
    if first_wal_file '' "${wal_dir}" > /dev/null; then
      SOURCE_DIR=${dir}
      SOURCE_WAL_DIR=${wal_dir}
      return 0
    fi
  done
  return 1
}

# Prints the size of the source's database and WAL in KiB. Call find_snapshot_source first.
print_snapshot_source_kib() {
  local text size total=0
  while read -r text; do
    parse_number size "${text}" || true
    total=$((total + size / 1024))
  done < <(stat -c %s -- "${SOURCE_DIR}"/snap/*db "${SOURCE_WAL_DIR}"/*.wal 2> /dev/null)
  printf '%d' "${total}"
}
