# shellcheck shell=bash
# The format of a snapshot, as a file and as a response of etcd's HTTP gateway.

readonly SNAPSHOT_TIMEOUT_SECONDS=3600
readonly SNAPSHOT_RESERVE_KIB=262144 # Disk space that must remain free after a snapshot.
readonly SNAPSHOT_MEMORY_KIB=65536   # The memory limit for parsing the stream. Each line holds a 32 KiB chunk.

readonly ETCDCTL_SNAPSHOT_MIN_BYTES=8388608 # Below this size, starting a container takes longer than it saves.

# Converts the gateway's response on standard input to a snapshot on standard output.
# etcd sends one JSON object per line, each with a base64-encoded chunk in its "blob" field.
decode_snapshot_response() {
  (ulimit -v "${SNAPSHOT_MEMORY_KIB}" && LC_ALL=C exec awk -F '"' '
    NR == 1 && $0 !~ /^HTTP\/1\.[01] 200/ { exit 1 }
    $2 == "result" {
      for (i = 3; i < NF - 1; i++) if ($i == "blob" && $(i + 1) ~ /^ *: *$/) { print $(i + 2); break }
      next
    }
    in_body || NR > 100 { exit 1 }
    /^\r?$/ { in_body = 1 }' 2> /dev/null) \
    | base64 -d 2> /dev/null
}

# Tests whether the given snapshot file is complete: whole database pages, followed by their SHA-256
# (etcd, etcdutl/snapshot/v3_snapshot.go).
is_snapshot_intact() {
  local file=$1 checksum
  has_snapshot_size "${file}" || return 1
  checksum=$(print_snapshot_pages "${file}" | openssl dgst -sha256 -r)
  [[ -n ${checksum} && ${checksum:0:64} == "$(print_embedded_checksum "${file}")" ]]
}

# Tests whether the given file has the size of whole pages and a checksum. Most truncated snapshots do not.
has_snapshot_size() {
  local file=$1 size
  parse_number size "$(stat -L -c %s -- "${file}")" && ((size > 32 && size % 512 == 32))
}

# Prints a value that changes when the given snapshot file is modified or replaced. The embedded checksum stands in for
# the change time on file systems that keep none.
print_snapshot_state() {
  local file=$1
  stat -L -c '%d %i %s %y %z' -- "${file}" && print_embedded_checksum "${file}"
}

# Prints the given snapshot file without its last 32 bytes.
print_snapshot_pages() {
  local file=$1 size
  parse_number size "$(stat -L -c %s -- "${file}")" || return 1
  # dd copies in larger blocks than head, which saves a fifth of the time.
  dd if="${file}" bs=128K iflag=count_bytes,fullblock count="$((size > 32 ? size - 32 : 0))" status=none
}

# Prints the last 32 bytes of the given snapshot file in hexadecimal.
print_embedded_checksum() {
  local file=$1 bytes
  bytes=$(tail -c 32 -- "${file}" | od -An -v -tx1) || return 1
  printf '%s' "${bytes//[[:space:]]/}"
}

# Prints the SHA-256 of a file to which another process appends, without waiting for that process to finish first.
# Arguments: the file; how many bytes to leave out at its end; a path that exists until the file is complete.
# Returns: 1 if the file cannot be read.
hash_growing_file() {
  local checksum
  checksum=$(follow_file "$@" | print_stream_checksum) && printf '%s\n' "${checksum}"
}

# Prints a file while it grows.
# Arguments: the same as for hash_growing_file.
follow_file() {
  local file=$1 omitted_bytes marker=$3 is_complete=no size position=0
  parse_number omitted_bytes "$2" || return 1
  while [[ ${is_complete} == no ]]; do
    sleep 0.1
    if [[ ! -e ${marker} || ! -d /proc/$$ ]]; then
      is_complete=yes
    fi
    parse_number size "$(stat -L -c %s -- "${file}")" || return 1
    size=$((size - omitted_bytes))
    if ((size > position)); then
      dd if="${file}" bs=128K iflag=skip_bytes,count_bytes,fullblock skip="${position}" count="$((size - position))" \
        status=none || return 1
      position=$((size))
    fi
  done
}
