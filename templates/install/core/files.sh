# shellcheck shell=bash
# What files are like: many at once, with one sha256sum and one stat.

declare -A FILE_ATTRIBUTES=() # file: "MODE OWNER SHA256"; nothing for a link, and for what is none or cannot be read

# FILE...: has_file_attributes and get_file_attribute know these, and no others.
cache_file_attributes() {
  local record name
  local -a files=() records=()
  local -A sum=()
  FILE_ATTRIBUTES=()
  for name in "$@"; do
    [[ ! -f ${name} || -L ${name} ]] || files+=("${name}")
  done
  ((${#files[@]} > 0)) || return 0
  # a record for each file, whatever it is called
  mapfile -d '' -t records < <(sha256sum --zero -- "${files[@]}" 2> /dev/null || true)
  for record in "${records[@]}"; do
    sum[${record:66}]=${record:0:64}
  done
  mapfile -d '' -t records < <(stat --printf '%04a %U:%G %n\0' -- "${files[@]}" 2> /dev/null || true)
  for record in "${records[@]}"; do
    name=${record#* * }
    [[ -z ${sum[${name}]-} ]] || FILE_ATTRIBUTES[${name}]="${record%"${name}"}${sum[${name}]}"
  done
}

# FILE MODE OWNER SHA256
has_file_attributes() {
  [[ ${FILE_ATTRIBUTES[$1]-} == "$2 $3 $4" ]]
}

# FILE mode|sha256 VARIABLE
get_file_attribute() {
  local facts=${FILE_ATTRIBUTES[$1]-}
  case $2 in
    mode) printf -v "$3" '%s' "${facts%% *}" ;;
    *) printf -v "$3" '%s' "${facts##* }" ;;
  esac
}

# FILE VARIABLE
read_text() {
  IFS= read -r -d '' "$2" < "$1" || true
}

# FILE: its digest in hexadecimal; fails if it cannot be read.
sha256() {
  local line
  line=$(sha256sum -- "$1" 2> /dev/null) || return 1
  line=${line#\\} # coreutils marks a file name it had to escape
  printf '%s' "${line:0:64}"
}

# PATH VARIABLE: this or the nearest one above it, with a slash at its end.
find_nearest_existing_dir() {
  local nearest=$1
  while [[ ! -d ${nearest}/ && ${nearest} == */* ]]; do nearest=${nearest%/*}; done
  printf -v "$2" '%s/' "${nearest}"
}
