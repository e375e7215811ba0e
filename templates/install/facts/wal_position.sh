# shellcheck shell=bash
# The position and the integrity of a WAL. The position shows which member has the most complete data.
#
# Only the last 2.5 MiB are read, because awk would need minutes for a whole WAL.

# etcd limits a request to 1.5 MiB by default, so the last entry starts within this many blocks of the end.
readonly WAL_BLOCK_BYTES=65536 WAL_TAIL_BLOCKS=40

# Prints the Raft term and index of the last entry in a WAL.
# Arguments: the WAL directory.
# Returns: 1 if no entry was found.
print_wal_position() {
  local wal_dir=$1 term index
  read -r term index _ <<< "$(print_wal_summary "${wal_dir}")"
  [[ ${index} != 0 ]] || return 1
  printf '%s %s' "${term}" "${index}"
}

# Prints the term and the index of the last entry in a WAL, its commit index, and `true` if it is damaged or else
# `false`. An unknown number is 0. The position of a damaged WAL is what the member once had, not what etcd can read.
# Arguments: the WAL directory.
print_wal_summary() {
  local wal_dir=$1 records
  # etcd ignores files with other names.
  local -a files=("${wal_dir}"/????????????????-????????????????.wal)
  if ((${#files[@]} > 1)) && are_segments_of_different_members "${files[0]}" "${files[-1]}"; then
    printf '0 0 0 true\n'
    return 0
  fi
  records=$(list_last_wal_records "${files[-1]}") || true
  # A segment that was just started has no entry yet.
  if [[ ${records} != *entry* ]] && ((${#files[@]} > 1)); then
    records=$(list_last_wal_records "${files[-2]}" || true)$'\n'${records}
  fi
  if has_missing_wal_segment "${files[@]}"; then
    records+=$'\ndamaged'
  fi
  # A power cut can tear only the last write, which was not acknowledged and which etcd discards. Each write has entries
  # and then a state, and is flushed before the next one. So a tear that further writes follow is damage.
  awk '
    BEGIN { term = last = commit = 0 }
    $1 == "torn" && !intact_part { intact_part = term " " last " " commit }
    $1 == "entry" { term = $2; last = $3; if (has_later_state) is_damaged = 1 }
    $1 == "state" { commit = $3; if (intact_part) has_later_state = 1 }
    $1 == "snapshot" { snapshot_term = $2; snapshot_index = $3 }
    $1 == "damaged" { is_damaged = 1 }
    # A snapshot from the leader replaces all entries, as soon as a state refers to it.
    snapshot_index + 0 > last + 0 && snapshot_index + 0 <= commit + 0 { term = snapshot_term; last = snapshot_index }
    END {
      if (is_damaged || !intact_part) print term, last, commit, (is_damaged ? "true" : "false")
      else print intact_part, "false"
    }' <<< "${records}"
}

# Tests whether two WAL segments name different members, as after a restore of files into an existing directory.
# Arguments: the two segments.
are_segments_of_different_members() {
  local first=$1 second=$2 first_identity WAL_MEMBER_ID WAL_CLUSTER_ID
  read_wal_identity "${first}" || return 1
  first_identity=${WAL_CLUSTER_ID}:${WAL_MEMBER_ID}
  read_wal_identity "${second}" && [[ ${WAL_CLUSTER_ID}:${WAL_MEMBER_ID} != "${first_identity}" ]]
}

# Tests whether the sequence numbers in the names of a WAL's segments have a gap.
# Arguments: the segments, in order.
has_missing_wal_segment() {
  local first=${1##*/} last=${!#} first_number last_number pattern='^0[0-9a-f]{15}-'
  last=${last##*/}
  [[ ${first} =~ ${pattern} && ${last} =~ ${pattern} ]] || return 1
  printf -v first_number '%d' "0x${first%%-*}"
  printf -v last_number '%d' "0x${last%%-*}"
  ((last_number - first_number + 1 != $#))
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

# Prints one line for each record near the end of a WAL segment: `entry TERM INDEX`, `state TERM COMMIT` or
# `snapshot TERM INDEX`. A line `torn` marks a place that was never written, and `damaged` any other invalid place.
#
# A frame starts at a multiple of 8 bytes with its length. Its record has a type, the CRC-32C of all data so far, and
# the data (etcd server/storage/wal/encoder.go; walpb.Record). After the first frame has been found, the lengths lead
# from each frame to the next. Fields are looked up by number, because etcd 3.7 omits those that are unset.
# Arguments: the file.
list_last_wal_records() {
  local file=$1 blocks
  parse_number blocks "$(count_used_wal_blocks "${file}")" || return 1
  dd if="${file}" bs="${WAL_BLOCK_BYTES}" skip="$((blocks > WAL_TAIL_BLOCKS ? blocks - WAL_TAIL_BLOCKS : 0))" \
    count="$((blocks > WAL_TAIL_BLOCKS ? WAL_TAIL_BLOCKS : blocks))" status=none | od -An -v -tu1 -w8 | awk '
    # In mawk, an array that split has created is many times faster, if its indexes start at 1.
    function allocate(array, count,   text) {
      for (text = ","; length(text) < count;) text = text text
      split(text, array, ",")
    }
    # awk has no bit operations, so XOR is a table, and a checksum is handled as four bytes.
    function xor_bytes(a, b) { return XOR[a % 256 * 256 + b + 1] }
    function build_tables(   a, b, bit, is_odd) {
      allocate(XOR, 65536); allocate(T0, 256); allocate(T1, 256); allocate(T2, 256); allocate(T3, 256)
      for (a = 0; a < 256; a++) for (b = 0; b < 256; b++)
        XOR[a * 256 + b + 1] = 2 * XOR[int(a / 2) * 256 + int(b / 2) + 1] + (a + b) % 2
      for (a = 1; a <= 256; a++) {
        b = a - 1
        for (bit = 0; bit < 8; bit++) {
          is_odd = b % 2; b = int(b / 2)
          # The polynomial is 0x82F63B78.
          if (is_odd) b = xor_bytes(b, 120) + 256 * (xor_bytes(int(b / 256), 59) \
            + 256 * (xor_bytes(int(b / 65536), 246) + 256 * xor_bytes(int(b / 16777216), 130)))
        }
        T0[a] = b % 256 + 1; T1[a] = int(b / 256) % 256 + 1; T2[a] = int(b / 65536) % 256 + 1; T3[a] = int(b / 16777216)
      }
    }
    function extend_checksum(sum, start, end,   c0, c1, c2, c3, row) {
      sum = 4294967295 - sum
      c0 = sum % 256; c1 = int(sum / 256) % 256; c2 = int(sum / 65536) % 256; c3 = int(sum / 16777216)
      while (start <= end) {
        row = XOR[c0 * 256 + bytes[start++] + 1] + 1
        c0 = XOR[c1 * 256 + T0[row]]; c1 = XOR[c2 * 256 + T1[row]]; c2 = XOR[c3 * 256 + T2[row]]; c3 = T3[row]
      }
      return 4294967295 - (c0 + 256 * (c1 + 256 * (c2 + 256 * c3)))
    }
    # Returns the varint of the field with this tag, or 0 if the next field has another tag.
    function read_field(tag,   value, scale) {
      if (at > size || bytes[at] != tag) return 0
      for (scale = 1; bytes[++at] >= 128 && at < 64; scale *= 128) value += (bytes[at] - 128) * scale
      return value + bytes[at++] * scale
    }
    # A value may imitate a frame, so faults count only after a checksum has shown that the frames are real.
    function report_fault(is_unwritten) {
      if (is_verified) print (is_unwritten ? "torn" : "damaged")
    }
    function read_chunk(   start) {
      start = 1
      if (!consumed) {
        at = 1; type = read_field(8); stored_checksum = read_field(16); read_field(26); start = at
        first = read_field(8); second = read_field(16); third = read_field(24)
      }
      checksum = extend_checksum(checksum, start, (size - consumed < filled ? size - consumed : filled))
      consumed += filled; filled = 0
    }
    function finish_record() {
      if (has_checksum && checksum == stored_checksum) is_verified = 1
      else if (has_checksum) report_fault(has_zero_word)
      if (type == 2 && third) printf "entry %.0f %.0f\n", second, third;
      if (type == 3) printf "state %.0f %.0f\n", first, third;
      if (type == 5) printf "snapshot %.0f %.0f\n", second, first;
      checksum = stored_checksum; has_checksum = 1; frame_size = consumed = has_zero_word = 0; next_frame = NR + 1
    }
    BEGIN { build_tables(); allocate(bytes, 4096) }
    { is_zero_word = $0 !~ /[1-9]/ }
    frame_size && !(consumed + filled) && !($1 == 8 && $2 >= 1 && $2 <= 5 && $3 == 16) { frame_size = 0 }
    frame_size {
      for (field = 1; field <= 8; field++) bytes[++filled] = $field + 0
      has_zero_word += is_zero_word
      if (filled == 4096 || consumed + filled == frame_size) read_chunk()
      if (consumed == frame_size) finish_record()
      next
    }
    {
      size = $1 + $2 * 256 + $3 * 65536
      padding = $8 ? $8 - 128 : 0
      is_header = $4 + $5 + $6 + $7 == 0 && padding >= 0 && padding < 8 && (size + padding) % 8 == 0
      frame_size = is_header ? size + padding : 0
      # The zeros after the last record are a tear only if another record follows.
      if (next_frame && (NR > next_frame || !frame_size)) {
        if (is_zero_word) has_gap = 1
        else report_fault(0)
        has_checksum = next_frame = 0
      }
      if (has_gap && frame_size) { report_fault(1); has_gap = 0 }
    }'
}
