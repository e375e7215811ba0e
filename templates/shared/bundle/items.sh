# shellcheck shell=bash
# The binaries and image archives ("items") that this bundle names by checksum, and the files that can supply them.
#
# An item comes from the host if it is there, else from this bundle, else from another file: the shared payload file,
# a golden image's images.tar.gz, base.run or any other bundle. All of these are a series of gzip-compressed tar
# archives ("pieces") of one item each. No such file is trusted or executed: an item is used only if it matches
# ITEMS.

readonly PAYLOAD_FILE=payload.tar.gz
readonly MAX_STUB_BYTES=262144

PAYLOAD_OPTION='' # --payload
IMAGES_OPTION=''  # --images

IMAGE_ARCHIVES=() # the paths of the image archives, such as images/etcd.tar

# The columns of ITEMS by path. The place is where the build expected the item: `bundle`, `file` or `host`.
declare -A ITEM_SHA=() ITEM_SIZE=() ITEM_PLACE=() ITEM_SUPPLIER=() ITEM_IMAGES=()

# The file and the piece ("OFFSET SIZE") from which each located item is read. An unpacked item has no piece.
declare -A ITEM_SOURCE=() ITEM_PIECE=()

SEARCHED_DIRS=()    # the directories in which locate_items looked for other files
MISMATCHED_FILES=() # the files that were expected to supply an item, but did not

VERIFY_PIECES=yes # locate_items_by_name overrides this with a local variable

# Loads ITEMS, whose checksum is in MANIFEST. The installer's copy on the host has no items after the first boot.
# Globals: fills IMAGE_ARCHIVES and the ITEM_* arrays that hold the columns.
load_items() {
  local line path pattern='^([0-9a-f]{64}) (0|[1-9][0-9]{0,14}) (bundle|file|host) ([a-z0-9-]+) '
  pattern+="((${BINARY_DIR}|images)/[A-Za-z0-9._@+-]+)(( sha256:[0-9a-f]{64} [A-Za-z0-9._:/@-]+)*)\$"
  if [[ ! -f ${PAYLOAD_DIR}/ITEMS ]] || { is_installed_copy && [[ ${VERB} != firstboot ]]; }; then
    return 0
  fi
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} =~ ${pattern} ]] || die_damaged_bundle "ITEMS contains a malformed line"
    path=${BASH_REMATCH[5]}
    ITEM_SHA[${path}]=${BASH_REMATCH[1]}
    ITEM_SIZE[${path}]=${BASH_REMATCH[2]}
    ITEM_PLACE[${path}]=${BASH_REMATCH[3]}
    ITEM_SUPPLIER[${path}]=${BASH_REMATCH[4]#-}
    ITEM_IMAGES[${path}]=${BASH_REMATCH[7]}
    if [[ ${path} == images/* ]]; then
      IMAGE_ARCHIVES+=("${path}")
    fi
  done < "${PAYLOAD_DIR}/ITEMS"
}

# Finds an intact copy of each of the given items, as far as there is one.
# Arguments: the paths of the items.
# Globals: adds to ITEM_SOURCE, ITEM_PIECE and MISMATCHED_FILES; sets SEARCHED_DIRS.
locate_items() {
  local path dir file
  local -a files=("${BUNDLE_FILE}" "${PAYLOAD_OPTION}" "${IMAGES_OPTION}")
  for path in "$@"; do
    # verify_payload has checked the files of an unpacked bundle.
    file=${PAYLOAD_DIR}/${path/#\//files/}
    if [[ -f ${file} ]]; then
      ITEM_SOURCE[${path}]=${file}
    fi
  done
  SEARCHED_DIRS=()
  for dir in "${BUNDLE_FILE%/*}" "${CALLER_PWD}" "${ROOT%/.}${GOLDEN_IMAGE_DIR}"; do
    # --images names the only place to look.
    if [[ -n ${dir} && -z ${IMAGES_OPTION} && " ${SEARCHED_DIRS[*]} " != *" ${dir} "* ]]; then
      SEARCHED_DIRS+=("${dir}")
      files+=("${dir}"/payload*.tar.gz "${dir}/images.tar.gz" "${dir}"/*.run)
    fi
  done
  for file in "${files[@]}"; do
    if [[ -f ${file} && -n $(list_unlocated_items "$@") ]]; then
      locate_items_in_file "${file}" "$@"
    fi
  done
}

# Works like locate_items, but accepts any piece with an item's name. The caller must verify its own copy.
locate_items_by_name() {
  local VERIFY_PIECES=no
  locate_items "$@"
}

# Forgets where the given items were located.
# Globals: removes from ITEM_SOURCE and ITEM_PIECE.
forget_item_locations() {
  local path
  for path in "$@"; do
    ITEM_SOURCE[${path}]=''
    ITEM_PIECE[${path}]=''
  done
}

# Prints those of the given items that have not been located, one per line.
list_unlocated_items() {
  local path
  for path in "$@"; do
    if [[ -z ${ITEM_SOURCE[${path}]-} ]]; then
      printf '%s\n' "${path}"
    fi
  done
}

# Looks for items in one file.
# Arguments: the file, then the paths of the items.
# Globals: adds to ITEM_SOURCE, ITEM_PIECE and MISMATCHED_FILES.
locate_items_in_file() {
  local file=$1 path piece is_mismatch=no
  local -A piece_by_member=()
  shift
  while read -r path piece; do
    piece_by_member[${path}]=${piece}
  done < <(list_pieces "${file}")
  for path in $(list_unlocated_items "$@"); do
    piece=${piece_by_member["./${path/#\//files/}"]-}
    if [[ -n ${piece} ]] && { [[ ${VERIFY_PIECES} == no ]] || has_item "${file}" "${piece}" "${path}"; }; then
      ITEM_SOURCE[${path}]=${file}
      ITEM_PIECE[${path}]=${piece}
    elif [[ -n ${piece} || (${#piece_by_member[@]} == 0 && ${file} != *.run) ]]; then
      is_mismatch=yes
    fi
  done
  if [[ ${is_mismatch} == yes && " ${MISMATCHED_FILES[*]} " != *" ${file} "* ]]; then
    MISMATCHED_FILES+=("${file}")
  fi
}

# Prints one line "MEMBER OFFSET SIZE" for each item in a file, where MEMBER is its name in the tar archive.
# Arguments: the file.
list_pieces() {
  local file=$1 offset size member index
  local -a sizes
  parse_number offset "$(stat --dereference --format %s -- "${file}" 2> /dev/null || true)" || return 0
  mapfile -t sizes < <(list_piece_sizes "${file}")
  if ((${#sizes[@]} == 0)); then
    # A golden image's images.tar.gz has no index, so all of it is read for each archive.
    while read -r member; do
      print_piece "${member}" 0 "${offset}"
    done < <(read_bytes "${file}" 0 "${offset}" | gzip -dc 2> /dev/null | tar -tif - 2> /dev/null || true)
  fi
  # The pieces are at the end of the file.
  for ((index = ${#sizes[@]} - 1; index >= 0; index--)); do
    if ! parse_number size "${sizes[index]}" || ((size > offset)); then
      return 0
    fi
    offset=$((offset - size))
    read -r member < <(
      read_bytes "${file}" "${offset}" "${size}" | gzip -dc 2> /dev/null | head -c 10240 \
        | tar -tif - 2> /dev/null || true
    ) || continue
    print_piece "${member}" "${offset}" "${size}"
  done
}

# Prints a line of list_pieces, unless the name cannot be that of an item.
# Arguments: the name in the tar archive, the offset and the size.
print_piece() {
  local member=$1 offset=$2 size=$3
  if [[ ${member} =~ ^\./[A-Za-z0-9._@+/-]+$ ]]; then
    printf '%s %s %s\n' "${member}" "${offset}" "${size}"
  fi
}

# Prints the sizes of the pieces that the stub of a bundle or the index of the shared payload file lists, one per line.
# Arguments: the file.
list_piece_sizes() {
  local file=$1 line
  if read -r line < <(read_bytes "${file}" 0 "${MAX_STUB_BYTES}" | grep -aE '^filesizes="[0-9 ]+"$' || true); then
    line=${line//[^0-9 ]/}
    printf '%s\n' "${line// /$'\n'}"
  else
    read_bytes "${file}" 0 "${MAX_STUB_BYTES}" | gzip -dc 2> /dev/null | tar -xOf - ./PIECES 2> /dev/null \
      | awk 'NR <= 200 { print $3 }' || true
  fi
}

# Writes a range of a file to standard output.
# Arguments: the file, the offset and the size.
read_bytes() {
  local file=$1 offset=$2 size=$3
  dd if="${file}" bs=1M iflag=skip_bytes,count_bytes,fullblock skip="${offset}" count="${size}" status=none 2> /dev/null
}

# Writes an item to standard output, cut off at the first byte beyond the size in ITEMS.
# Arguments: the file, the piece as "OFFSET SIZE", and the path of the item.
extract_item() {
  local file=$1 piece=$2 path=$3 size
  parse_number size "${ITEM_SIZE[${path}]}" || return 1
  read_bytes "${file}" "${piece% *}" "${piece#* }" | gzip -dc 2> /dev/null \
    | tar -xOif - "./${path/#\//files/}" 2> /dev/null | head -c "$((size + 1))"
}

# Tests whether a piece is intact and contains an item.
# Arguments: the same as for extract_item.
has_item() {
  local path=$3 checksum
  if is_indexed_image_piece "$@"; then
    return 0
  fi
  checksum=$(extract_item "$@" | print_stream_checksum) && [[ ${checksum} == "${ITEM_SHA[${path}]}" ]]
}

# Tests whether a piece matches an archive's line in images/PIECES, which is much faster than decompressing it.
# Arguments: the same as for extract_item.
is_indexed_image_piece() {
  local file=$1 piece=$2 path=$3 index=${PAYLOAD_DIR}/images/PIECES name size checksum
  [[ -f ${index} ]] || return 1
  while read -r name _ size checksum; do
    if [[ images/${name} == "${path}" && ${size} == "${piece#* }" ]]; then
      [[ $(read_bytes "${file}" "${piece% *}" "${piece#* }" | print_stream_checksum) == "${checksum}" ]]
      return "$?"
    fi
  done < "${index}"
  return 1
}

# Writes a located item to standard output. Its file may have changed since, so the caller must verify its own copy.
# Arguments: the path of the item.
read_item() {
  local path=$1
  if [[ -n ${ITEM_PIECE[${path}]-} ]]; then
    extract_item "${ITEM_SOURCE[${path}]}" "${ITEM_PIECE[${path}]}" "${path}"
  else
    cat -- "${ITEM_SOURCE[${path}]:-/dev/null/missing}"
  fi
}

# Tests whether a file is an intact copy of an item.
# Arguments: the file and the path of the item.
is_copy_of_item() {
  local file=$1 path=$2
  [[ $(print_stream_checksum < "${file}") == "${ITEM_SHA[${path}]}" ]]
}

# Exits with EXIT_DAMAGED if one of the given items should be embedded in this bundle, but has not been located.
require_embedded_items() {
  local path
  for path in $(list_unlocated_items "$@"); do
    if [[ ${ITEM_PLACE[${path}]-} == bundle ]]; then
      die_damaged_bundle "its copy of ${path##*/} does not match its checksum in ITEMS"
    fi
  done
}

# Prints where locate_items has looked, as the end of a message.
describe_item_search() {
  local text=${SEARCHED_DIRS[*]:+; searched: }${SEARCHED_DIRS[*]}
  if ((${#MISMATCHED_FILES[@]} > 0)); then
    text+="; damaged or of another version: ${MISMATCHED_FILES[*]}"
  fi
  printf '%s' "${text}"
}

# Prints which files can supply items, and how to write such a file.
# Arguments: the paths of the items.
print_payload_hint() {
  local path supplier suppliers=${PAYLOAD_FILE}
  for path in "$@"; do
    supplier=${ITEM_SUPPLIER[${path}]-}
    if [[ -n ${supplier} && ${suppliers} != *" ${supplier}/"* ]]; then
      suppliers+=", ${supplier}/${CONF[HOST]}.run"
    fi
  done
  printf 'These files can supply them: %s, base.run, or another bundle that embeds the same versions.\n' "${suppliers}"
  printf 'Copy one into the directory of this bundle, or name it with --payload FILE.\n'
  printf 'To write %s without a new change, run this on the workstation: ' "${PAYLOAD_FILE}"
  printf 'bundlegen payload cluster.yaml --change %s' "${CONF[CHANGE]}"
  # Some sites let only the files of an approved change onto a host. Another renewal can always replace this one.
  if [[ ${CONF[OPERATION]} == renew && -z ${CONF[HOST_KEYS]} && ! -f ${HOST_STATE_DIR}/bundle/MANIFEST ]]; then
    printf '\nFor a new bundle that needs no other file, run: bundlegen renew cluster.yaml %s --new --embed-payload' \
      "${CONF[HOST]}"
  fi
}

# Prints the option with which a new bundle would bring its payload along, if this host has no bundle installed.
print_embed_option() {
  if ((${#ITEM_SHA[@]} > 0)) && [[ ! -f ${HOST_STATE_DIR}/bundle/MANIFEST ]]; then
    printf ' --embed-payload'
  fi
}
