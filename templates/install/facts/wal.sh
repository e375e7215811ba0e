# shellcheck shell=bash
# etcd's write-ahead log (WAL) and the member record. The installer and bundlegen-guard share this code.

# The file in a member's data that keeps it from starting, because a bundle has found that it differs from the others.
readonly DIVERGENCE_MARKER=bundlegen-diverged

WAL_MEMBER_ID=''            # the decimal member ID in the last WAL that was read; empty if unknown
WAL_CLUSTER_ID=''           # the decimal cluster ID in that WAL; empty if unknown
declare -A MEMBER_RECORD=() # the fields of the file `member` in the state directory

# Reads the member record, which identifies the member that has run on this host. Only numbers, directory paths and
# the member's name are accepted; other lines are skipped.
# Arguments: file.
# Globals: sets MEMBER_RECORD.
# Returns: 1 if the file is unreadable or names no data directory.
read_member_record() {
  local file=$1 line
  MEMBER_RECORD=()
  [[ -f ${file} && -r ${file} ]] || return 1
  while IFS= read -r line; do
    if [[ ${line} =~ ^([A-Z_]+)=\'(0|[1-9][0-9]{0,19})\'$ ||
      ${line} =~ ^(NAME)=\'([a-z0-9][a-z0-9.-]*)\'$ ||
      ${line} =~ ^([A-Z]+_DIR)=\'(/[A-Za-z0-9._@+/-]*)\'$ ]]; then
      MEMBER_RECORD[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
    fi
  done < "${file}"
  [[ ${MEMBER_RECORD[DATA_DIR]-} == /* ]]
}

# Prints the path of the first non-empty WAL file. The `member` directory alone proves nothing: when etcd refuses to
# start, it leaves that directory behind without a WAL.
# Arguments: data directory, WAL directory (empty for the default location inside the data directory).
# Returns: 1 if there is no WAL file.
first_wal_file() {
  local wal_dir=${2:-$1/member/wal} file
  for file in "${wal_dir}"/*.wal; do
    if [[ -f ${file} && -s ${file} ]]; then
      printf '%s' "${file}"
      return 0
    fi
  done
  return 1
}

# Reads the member ID and the cluster ID from the start of a WAL file.
# Arguments: WAL file.
# Globals: sets WAL_MEMBER_ID and WAL_CLUSTER_ID.
# Returns: 1 if the file does not start as expected.
read_wal_identity() {
  local file=$1 hex_dump pattern
  local varint='(( [89a-f][0-9a-f]){0,9} [0-7][0-9a-f])' frame_header='( [0-9a-f]{2}){8}'
  local -a bytes=()
  WAL_MEMBER_ID='' WAL_CLUSTER_ID=''
  read -r -d '' -a bytes < <(od -An -v -tx1 -N 128 -- "${file}" 2> /dev/null) || true
  hex_dump=" ${bytes[*]-}"
  # A WAL file starts with a checksum frame, followed by a metadata frame that holds the two IDs. Each frame has an
  # 8-byte header with its length and padding, and then a record (etcd server/wal/wal.go, encoder.go; raftpb.Record;
  # etcdserverpb.Metadata).
  pattern="^${frame_header} 08 04 10${varint}( 1a 00)?( 00){0,7}"
  pattern+="${frame_header} 08 01 10${varint} 1a [0-7][0-9a-f] 08${varint} 10${varint}"
  [[ ${hex_dump} =~ ${pattern} ]] || return 1
  WAL_MEMBER_ID=$(decode_varint "${BASH_REMATCH[9]}")
  WAL_CLUSTER_ID=$(decode_varint "${BASH_REMATCH[11]}")
}

# Tests whether the IDs in the WAL differ from those in the member record. A record without a member ID matches any WAL.
# Call read_wal_identity and read_member_record first.
is_wal_of_other_member() {
  [[ -n ${MEMBER_RECORD[MEMBER_ID]-} ]] || return 1
  [[ ${WAL_MEMBER_ID} != "${MEMBER_RECORD[MEMBER_ID]}" || ${WAL_CLUSTER_ID} != "${MEMBER_RECORD[CLUSTER_ID]-}" ]]
}

# Prints the decimal value of a Protocol Buffers varint, which has seven bits per byte, least significant first.
# Arguments: one string of space-separated hexadecimal bytes.
decode_varint() {
  local hex_bytes=$1 hex_byte byte value=0 shift=0
  for hex_byte in ${hex_bytes}; do
    printf -v byte '%d' "0x${hex_byte}"
    value=$((value | (byte & 127) << shift))
    shift=$((shift + 7))
  done
  printf '%u' "${value}"
}
