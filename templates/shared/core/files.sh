# shellcheck shell=bash
# File attributes, contents and checksums.

# Maps a path to "MODE OWNER SHA256". Symbolic links, missing files and unreadable files have no entry.
declare -A FILE_ATTRIBUTES=()

readonly BINARY_IDENTITY_FORMAT='%d %i %s %y' # for stat: device, inode, size and modification time
declare -A BINARY_CHECKSUMS=()                # maps a file's identity to its checksum

# Reads the mode, owner and checksum of many files with a single run of sha256sum and of stat.
# Arguments: the files.
# Globals: replaces the contents of FILE_ATTRIBUTES.
cache_file_attributes() {
  local record path
  local -a files=() binaries=() small_files=() records=()
  local -A checksums=()
  FILE_ATTRIBUTES=()
  for path in "$@"; do
    [[ -f ${path} && ! -L ${path} ]] || continue
    files+=("${path}")
    if [[ ${path} == *"${BINARY_DIR}"/* ]]; then
      binaries+=("${path}")
    else
      small_files+=("${path}")
    fi
  done
  ((${#files[@]} > 0)) || return 0
  get_binary_checksums checksums "${binaries[@]}"
  # The records end with NUL because a file name may contain any other character.
  if ((${#small_files[@]} > 0)); then
    mapfile -d '' -t records < <(exec sha256sum --zero -- "${small_files[@]}" 2> /dev/null)
  fi
  for record in "${records[@]}"; do
    checksums[${record:66}]=${record:0:64}
  done
  mapfile -d '' -t records < <(exec stat --printf '%04a %U:%G %n\0' -- "${files[@]}" 2> /dev/null)
  for record in "${records[@]}"; do
    path=${record#* * }
    if [[ -n ${checksums[${path}]-} ]]; then
      FILE_ATTRIBUTES[${path}]="${record%"${path}"}${checksums[${path}]}"
    fi
  done
}

# Tests whether a file has the given attributes. Call cache_file_attributes first.
# Arguments: file, mode, owner, SHA-256 checksum.
has_file_attributes() {
  local file=$1 mode=$2 owner=$3 checksum=$4
  [[ ${FILE_ATTRIBUTES[${file}]-} == "${mode} ${owner} ${checksum}" ]]
}

# Looks up a file's mode or checksum. The result is empty unless cache_file_attributes has read the file.
# Arguments: file, `mode` or `sha256`, result variable.
get_file_attribute() {
  local _attributes=${FILE_ATTRIBUTES[$1]-} _field=$2 _result=$3
  case ${_field} in
    mode) printf -v "${_result}" '%s' "${_attributes%% *}" ;;
    *) printf -v "${_result}" '%s' "${_attributes##* }" ;;
  esac
}

# Reads a whole text file into a variable, including its trailing newline. Never fails.
# Arguments: file, result variable.
read_text() {
  local _file=$1 _result=$2
  IFS= read -r -d '' "${_result}" < "${_file}" || true
}

# Prints the SHA-256 checksum of a file in hexadecimal.
# Arguments: file.
# Returns: 1 if the file cannot be read.
sha256() {
  local file=$1 line
  line=$(exec sha256sum -- "${file}" 2> /dev/null) || return 1
  # coreutils starts the line with a backslash if it had to escape the file name.
  line=${line#\\}
  printf '%s' "${line:0:64}"
}

# Prints the SHA-256 checksum of standard input in hexadecimal. For large inputs, openssl is several times as fast as
# most builds of sha256sum, because it uses the CPU's SHA instructions.
# Returns: 1 if the input cannot be read.
print_stream_checksum() {
  local line
  # A broken configuration makes openssl fail, which would look like a modified file.
  if openssl dgst -sha256 < /dev/null > /dev/null 2>&1; then
    line=$(openssl dgst -sha256 -r 2> /dev/null) || return 1
  else
    line=$(sha256sum 2> /dev/null) || return 1
  fi
  printf '%s' "${line:0:64}"
}

# Finds the nearest existing directory at or above a path. The result ends with a slash.
# Arguments: path, result variable.
find_nearest_existing_dir() {
  local _dir=$1 _result=$2
  while [[ ! -d ${_dir}/ && ${_dir} == */* ]]; do
    _dir=${_dir%/*}
  done
  printf -v "${_result}" '%s/' "${_dir}"
}

# Tests whether two files have the same type, mode, owner, modification time and, unless they are links, content.
is_same_file() {
  local first=$1 second=$2 format='%F %a %u %g %Y'
  [[ $(stat -c "${format}" -- "${first}" 2> /dev/null) == "$(stat -c "${format}" -- "${second}" 2> /dev/null)" ]] \
    || return 1
  [[ -L ${first} || $(sha256 "${first}") == "$(sha256 "${second}")" ]]
}

# Gets the SHA-256 checksums of binaries. They have hundreds of megabytes, so they are read in parallel, and each only
# once per run.
# Arguments: the associative array that receives each checksum by path; the files.
# Globals: adds to BINARY_CHECKSUMS.
get_binary_checksums() {
  local -n _checksums=$1
  local _record _identity _fd _checksum
  local -a _records
  local -A _fd_by_identity=()
  shift
  (($# > 0)) || return 0
  mapfile -d '' -t _records < <(exec stat --printf "${BINARY_IDENTITY_FORMAT}|%n\\0" -- "$@" 2> /dev/null)
  for _record in "${_records[@]}"; do
    _identity=${_record%%|*}
    if [[ -z ${BINARY_CHECKSUMS[${_identity}]-} && -z ${_fd_by_identity[${_identity}]-} ]]; then
      exec {_fd}< <(print_stream_checksum 2> /dev/null < "${_record#*|}" || true)
      _fd_by_identity[${_identity}]=${_fd}
    fi
  done
  for _identity in "${!_fd_by_identity[@]}"; do
    _fd=${_fd_by_identity[${_identity}]}
    read -r _checksum <&"${_fd}" || true
    exec {_fd}<&-
    BINARY_CHECKSUMS[${_identity}]=${_checksum}
  done
  for _record in "${_records[@]}"; do
    _checksums["${_record#*|}"]=${BINARY_CHECKSUMS[${_record%%|*}]}
  done
}

# Gets the SHA-256 checksum of one binary, or an empty string if it cannot be read.
# Arguments: file, result variable.
get_binary_checksum() {
  local _file=$1 _result=$2
  local -A _checksum_by_file=()
  get_binary_checksums _checksum_by_file "${_file}"
  printf -v "${_result}" '%s' "${_checksum_by_file[${_file}]-}"
}

# Prints a path with its symbolic links resolved. It need not exist.
resolve_path() {
  readlink -m -- "$1"
}
