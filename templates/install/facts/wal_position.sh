# shellcheck shell=bash
# The position of the last entry in a WAL, which shows which member has the most complete data.

# etcd limits a request to 1.5 MiB by default, so the last entry starts within this many blocks of the end.
readonly WAL_BLOCK_BYTES=65536 WAL_TAIL_BLOCKS=40

# Prints the Raft term and index of the last entry in a WAL.
# Arguments: the WAL directory.
# Returns: 1 if no entry was found.
print_wal_position() {
  local wal_dir=$1 index position
  local -a files=("${wal_dir}"/*.wal)
  # A segment that was just started has no entry yet.
  for ((index = ${#files[@]} - 1; index >= 0 && index >= ${#files[@]} - 2; index--)); do
    position=$(print_last_wal_entry "${files[index]}") || continue
    printf '%s' "${position}"
    return 0
  done
  return 1
}

# Prints the number of blocks of a WAL segment that are in use. etcd fills the rest of the file with zeros in advance.
# Arguments: the file.
count_used_wal_blocks() {
  local file=$1 used=0 unused=0 middle sample
  parse_number unused "$(stat -c %s -- "${file}")" || return 1
  unused=$((unused / WAL_BLOCK_BYTES + 1))
  while ((used < unused)); do
    middle=$(((used + unused) / 2))
    # The sample is longer than any entry, because a value may consist of zeros.
    sample=$(dd if="${file}" bs="${WAL_BLOCK_BYTES}" skip="${middle}" count="${WAL_TAIL_BLOCKS}" status=none \
      | tr -d '\0' | tail -c 1 | od -An -tx1)
    if [[ -n ${sample} ]]; then
      used=$((middle + 1))
    else
      unused=$((middle))
    fi
  done
  printf '%d' "${used}"
}

# Prints the term and the index of the last entry in one WAL segment.
# A frame starts at a multiple of 8 bytes with its length. Its record has a type (2 for an entry), a checksum and the
# entry, whose second and third fields are the term and the index (etcd server/wal/encoder.go; walpb.Record;
# raftpb.Entry). After the first frame has been found, the lengths lead from each frame to the next.
# Arguments: the file.
# Returns: 1 if there is none near its end.
print_last_wal_entry() {
  local file=$1 blocks
  parse_number blocks "$(count_used_wal_blocks "${file}")" || return 1
  dd if="${file}" bs="${WAL_BLOCK_BYTES}" skip="$((blocks > WAL_TAIL_BLOCKS ? blocks - WAL_TAIL_BLOCKS : 0))" \
    count="${WAL_TAIL_BLOCKS}" status=none | od -An -v -tu1 -w8 | awk '
    function read_field(tag,   value, scale) {
      if (bytes[at++] != tag) is_valid = 0
      for (scale = 1; bytes[at] + 0 >= 128; scale *= 128) value += (bytes[at++] - 128) * scale
      return value + bytes[at++] * scale
    }
    function read_record(   term, number) {
      split(record, bytes, " ")
      at = 1; is_valid = 1
      if (read_field(8) != 2) return
      read_field(16); read_field(26); read_field(8)
      term = read_field(16); number = read_field(24)
      if (is_valid) position = sprintf("%.0f %.0f", term, number)
    }
    words_left {
      if (++words_read <= 6) record = record " " $0
      if (!--words_left) read_record()
      next
    }
    frame_words && $1 == 8 && $2 >= 1 && $2 <= 5 && $3 == 16 {
      record = $0; words_read = 1; words_left = frame_words - 1; frame_words = 0
      next
    }
    {
      size = $1 + $2 * 256 + $3 * 65536
      padding = $8 ? $8 - 128 : 0
      is_header = $4 + $5 + $6 + $7 == 0 && padding >= 0 && padding < 8 && (size + padding) % 8 == 0
      frame_words = is_header ? (size + padding) / 8 : 0
    }
    END { if (!position) exit 1; printf "%s", position }'
}
