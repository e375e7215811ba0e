# shellcheck shell=bash
# Lookup of single values in etcd's database file or in a snapshot, without a running etcd.
#
# The file is a B+tree of pages (etcd-io/bbolt, internal/common/page.go, meta.go and bucket.go). A page has a header of
# 16 bytes, followed by elements of 16 bytes that give the position of each key relative to the element.

readonly DATABASE_MAGIC=3977042669 # 0xED0CDAED

# Prints a part of a file as numbers. `od -j` is no substitute, because uutils before 0.10 reads all that it skips.
# Arguments: file, offset, size in bytes, od's options for the format.
dump_file_bytes() {
  read_bytes "$1" "$2" "$3" | od -An -v "${@:4}"
}

# Reads consecutive unsigned integers from a file.
# Arguments: file, offset, the size of each integer in bytes, then one result variable for each. `-` skips an integer.
# Returns: 1 if the file ends before them, or if one is implausibly large.
read_file_integers() {
  local _file=$1 _offset=$2 _size _result _index=0
  local -a _values
  parse_number _size "$3" || return 1
  shift 3
  read -r -d '' -a _values < <(dump_file_bytes "${_file}" "${_offset}" "$((_size * $#))" "-tu${_size}") || true
  for _result in "$@"; do
    if [[ ${_result} != - ]]; then
      parse_number "${_result}" "${_values[_index]-}" || return 1
    fi
    _index=$((_index + 1))
  done
}

# Prints a part of a file, at most 4 KiB, without NUL bytes.
# Arguments: file, offset, size in bytes.
print_file_part() {
  local file=$1 offset=$2 size
  parse_number size "$3" || return 1
  read_bytes "${file}" "${offset}" "$((size > 4096 ? 4096 : size))" | tr -d '\0'
}

# Tests whether a file starts like an etcd database.
is_database_file() {
  local file=$1 magic
  read_file_integers "${file}" 16 4 magic && [[ ${magic} == "${DATABASE_MAGIC}" ]]
}

# Prints a value that changes with every transaction in a database file. What was read between two equal values is
# consistent, because each commit rewrites one of the first two pages, and no page in use changes until then.
# Arguments: file.
print_database_commit_mark() {
  local file=$1
  # A page has at most 64 KiB.
  head -c 131072 -- "${file}" | sha256sum
}

# Searches one tree of the database for a key.
# Arguments: file, page size, the offset of the tree's root page, key.
# Outputs: the offset and the size of the key's value.
# Returns: 1 if there is no such key, or the tree is damaged.
find_database_key() {
  local file=$1 key=$4 page_size page depth flags count
  parse_number page_size "$2" && parse_number page "$3" || return 1
  for ((depth = 0; depth < 8; depth++)); do
    read_file_integers "${file}" "$((page + 8))" 2 flags count || return 1
    count=$((count > 256 ? 256 : count))
    if ((flags != 1)); then
      search_leaf_page "${file}" "${page}" "${count}" "${key}" || return 1
      return 0
    fi
    parse_number page "$(search_branch_page "${file}" "${page}" "${count}" "${key}")" || return 1
    page=$((page * page_size))
  done
  return 1
}

# Prints the number of the page to search next, which the last element whose key is not greater names.
# Arguments: file, the offset of the branch page, its number of elements, key.
# Outputs: nothing if all keys are greater, or the page is damaged.
search_branch_page() {
  local file=$1 key=$4 page count element distance key_size child
  parse_number page "$2" && parse_number count "$3" || return 0
  for ((element = page + 16 * count; element > page; element -= 16)); do
    read_file_integers "${file}" "${element}" 4 distance key_size || return 0
    if [[ ! $(print_file_part "${file}" "$((element + distance))" "${key_size}") > ${key} ]]; then
      read_file_integers "${file}" "$((element + 8))" 8 child || return 0
      printf '%d' "${child}"
      return 0
    fi
  done
}

# Prints the offset and the size of a key's value. Only the keys of the same length are read.
# Arguments: file, the offset of the leaf page, its number of elements, key.
# Returns: 1 if the page has no such key.
search_leaf_page() {
  local file=$1 key=$4 element count distance elements
  local -a fields
  parse_number element "$2" && parse_number count "$3" || return 1
  # Each line has the flags of one element, the distance to its key, and the sizes of its key and its value.
  elements=$(dump_file_bytes "${file}" "$((element + 16))" "$((count * 16))" -tu4 -w16) || return 1
  while read -r -a fields && ((${#fields[@]} == 4)); do
    element=$((element + 16))
    [[ ${fields[2]} == "${#key}" ]] || continue
    parse_number distance "${fields[1]}" || return 1
    if [[ $(print_file_part "${file}" "$((element + distance))" "${#key}") == "${key}" ]]; then
      printf '%d %s' "$((element + distance + ${#key}))" "${fields[3]}"
      return 0
    fi
  done <<< "${elements}"
  return 1
}

# Finds a bucket in the database.
# Arguments: file, bucket.
# Outputs: the page size, and the offset of the bucket's root page.
# Returns: 1 if the file is not a database or has no such bucket.
find_database_bucket() {
  local file=$1 bucket=$2 magic page_size root transaction second_root second_transaction location page
  read_file_integers "${file}" 16 4 magic - page_size && ((magic == DATABASE_MAGIC)) || return 1
  # The first two pages each name a root page. The one with the later transaction is current.
  read_file_integers "${file}" 32 8 root - - - transaction || return 1
  read_file_integers "${file}" "$((page_size + 32))" 8 second_root - - - second_transaction || return 1
  if ((second_transaction > transaction)); then
    root=$((second_root))
  fi
  location=$(find_database_key "${file}" "${page_size}" "$((root * page_size))" "${bucket}") || return 1
  # A bucket's header names its root page, or is followed by its only page.
  parse_number page "${location% *}" || return 1
  read_file_integers "${file}" "${page}" 8 root || return 1
  printf '%d %d' "${page_size}" "$((root == 0 ? page + 16 : root * page_size))"
}

# Finds a value in the database.
# Arguments: file, bucket, key.
# Outputs: the offset and the size of the value.
# Returns: 1 if the file is not a database or has no such value.
find_database_value() {
  local file=$1 bucket=$2 key=$3 tree
  tree=$(find_database_bucket "${file}" "${bucket}") || return 1
  find_database_key "${file}" "${tree% *}" "${tree#* }" "${key}"
}

# Prints a text value from the database.
# Arguments: file, bucket, key.
# Returns: 1 if the file is not a database or has no such value.
print_database_value() {
  local file=$1 location
  location=$(find_database_value "$@") || return 1
  print_file_part "${file}" "${location% *}" "${location#* }"
}

# Prints the offset of the last key in a bucket.
# Arguments: file, bucket.
# Outputs: nothing if the bucket is empty.
# Returns: 1 if the bucket is missing or damaged.
find_last_database_key() {
  local file=$1 bucket=$2 tree page_size page depth flags count element child distance
  tree=$(find_database_bucket "${file}" "${bucket}") || return 1
  parse_number page_size "${tree% *}" && parse_number page "${tree#* }" || return 1
  for ((depth = 0; depth < 8; depth++)); do
    read_file_integers "${file}" "$((page + 8))" 2 flags count || return 1
    if ((depth == 0 && flags == 2 && count == 0)); then
      return 0
    fi
    ((count > 0 && (flags == 1 || flags == 2))) || return 1
    element=$((page + 16 * count))
    if ((flags == 2)); then
      read_file_integers "${file}" "$((element + 4))" 4 distance || return 1
      printf '%d' "$((element + distance))"
      return 0
    fi
    read_file_integers "${file}" "$((element + 8))" 8 child || return 1
    page=$((child * page_size))
  done
  return 1
}

# Prints the revision of a database or snapshot, which is 0 if it has never had a key.
# The keys of the bucket `key` are revisions: 8 bytes in big-endian order, and an underscore. A compaction may have
# removed the last of them (etcd server/storage/mvcc/revision.go and kvstore.go, restore).
# Arguments: file.
# Returns: 1, without any output, if it cannot be read.
print_database_revision() {
  local file=$1 last_key location bytes revision newest=0
  last_key=$(find_last_database_key "${file}" key) || return 1
  for location in "${last_key}" "$(find_database_value "${file}" meta finishedCompactRev || true)"; do
    [[ -n ${location} ]] || continue
    bytes=$(dump_file_bytes "${file}" "${location% *}" 9 -tx1) || return 1
    [[ ${bytes// /} =~ ^(0[0-9a-f]{15})5f$ ]] || return 1
    printf -v revision '%d' "0x${BASH_REMATCH[1]}"
    newest=$((revision > newest ? revision : newest))
  done
  printf '%d' "${newest}"
}

# Prints the Raft index of the last entry that was applied to a database, or 0 if it cannot be read.
# It has 8 bytes in big-endian order (etcd server/storage/schema/cindex.go).
# Arguments: file; optionally `term`, to print the term of that entry instead. etcd 3.4 does not store it.
print_database_index() {
  local file=$1 key=${2:-consistent_index} location bytes=''
  if location=$(find_database_value "${file}" meta "${key}"); then
    bytes=$(dump_file_bytes "${file}" "${location% *}" 8 -tx1) || bytes=''
  fi
  if [[ ${bytes// /} =~ ^0[0-9a-f]{15}$ ]]; then
    printf '%d' "0x${BASH_REMATCH[0]}"
  else
    printf 0
  fi
}

# Prints the version of the cluster that wrote a database or snapshot, such as 3.5.0.
# Arguments: file.
# Returns: 1 if it cannot be read.
print_database_version() {
  local file=$1 version
  version=$(print_database_value "${file}" cluster clusterVersion) || return 1
  [[ ${version} =~ ^${ETCD_VERSION_PATTERN}$ ]] && printf '%s' "${version}"
}

# Prints how many bytes of a database file are pages. etcd preallocates 16 MiB beyond them.
# Arguments: file.
print_database_size() {
  local file=$1 page_size first_count second_count
  read_file_integers "${file}" 24 4 page_size || return 1
  read_file_integers "${file}" 56 8 first_count || return 1
  read_file_integers "${file}" "$((page_size + 56))" 8 second_count || return 1
  printf '%d' "$((page_size * (first_count > second_count ? first_count : second_count)))"
}
