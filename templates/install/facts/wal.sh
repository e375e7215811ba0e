# shellcheck shell=bash
# etcd's log, and what is known of the member here. bundlegen-guard has these functions too.

WAL_MEMBER_ID='' WAL_CLUSTER_ID='' # the ids in the log, as etcd writes them in JSON; empty if it does not tell
declare -A MEMBER_RECORD=()        # what STATE/member says

# FILE: fills WRITTEN; fails if the file says nothing of a member.
read_member_record() {
  local line
  MEMBER_RECORD=()
  [[ -f $1 && -r $1 ]] || return 1
  while IFS= read -r line; do
    if [[ ${line} =~ ^([A-Z_]+)=\'(0|[1-9][0-9]{0,19})\'$ || ${line} =~ ^([A-Z]+_DIR)=\'(/[A-Za-z0-9._@+/-]*)\'$ ]]; then
      MEMBER_RECORD[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
    fi
  done < "$1"
  [[ ${MEMBER_RECORD[DATA_DIR]-} == /* ]]
}

# DATA_DIR WAL_DIR: its first file. Fails if there is none: a start that etcd refuses leaves `member` behind, without a log.
first_wal_file() {
  local file folder=${2:-$1/member/wal}
  for file in "${folder}"/*.wal; do
    [[ -f ${file} && -s ${file} ]] || continue
    printf '%s' "${file}"
    return 0
  done
  return 1
}

# FILE: sets WAL_MEMBER_ID and WAL_CLUSTER_ID. It begins with a frame of a checksum, and one that says whose it is. A frame has 8 bytes, the
# length and padding, and a record (etcd server/wal/wal.go, encoder.go; raftpb.Record; etcdserverpb.Metadata).
read_wal_identity() {
  local text number='(( [89a-f][0-9a-f]){0,9} [0-7][0-9a-f])' frame='( [0-9a-f]{2}){8}' pattern
  local -a bytes=()
  WAL_MEMBER_ID='' WAL_CLUSTER_ID=''
  read -r -d '' -a bytes < <(od -An -v -tx1 -N 128 -- "$1" 2> /dev/null || true) || true
  text=" ${bytes[*]-}"
  pattern="^${frame} 08 04 10${number}( 1a 00)?( 00){0,7}${frame} 08 01 10${number} 1a [0-7][0-9a-f] 08${number} 10${number}"
  [[ ${text} =~ ${pattern} ]] || return 1
  WAL_MEMBER_ID=$(decode_varint "${BASH_REMATCH[9]}")
  WAL_CLUSTER_ID=$(decode_varint "${BASH_REMATCH[11]}")
}

# BYTES: a number in the protocol's own form, seven bits in each byte, the lowest first.
decode_varint() {
  local byte value=0 shift=0
  for byte in $1; do
    value=$((value | (16#${byte} & 127) << shift))
    shift=$((shift + 7))
  done
  printf '%u' "${value}"
}

MISSING_MOUNT=''

# PATH: does /etc/fstab promise a file system there, or above it, that is not mounted?
has_missing_mount() {
  local device folder
  MISSING_MOUNT=''
  while read -r device folder _; do
    [[ ${device} != '#'* && ${folder} == /?* && $1/ == "${folder%/}"/* ]] || continue
    ! is_mounted "${folder%/}" || continue
    MISSING_MOUNT=${folder%/}
    return 0
  done < <(cat /etc/fstab 2> /dev/null || true)
  return 1
}

is_mounted() {
  local place
  while read -r _ _ _ _ place _; do
    [[ ${place} != "$1" ]] || return 0
  done < /proc/self/mountinfo
  return 1
}
