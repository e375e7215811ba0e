# shellcheck shell=bash
# A reader for YAML, and for the image, flags and volumes in a static Pod manifest.

CACHED_POD_TEXT=''   # The text of the manifest that cache_pod_mounts has parsed.
CACHED_POD_MOUNTS='' # The volumes in that text.
KEEPS_YAML_QUOTES=no # Whether flatten_yaml prints each scalar as it is written. A caller can override it.

# Prints each scalar of the block-style YAML on standard input as its dotted path, a tab, and its value. In a path, a
# list item is represented by its line number. Empty values are left out.
flatten_yaml() {
  awk -v quote="'" -v keeps_quotes="${KEEPS_YAML_QUOTES}" '
    function flush(first) {
      first = substr(value, 1, 1)
      if (first == quote || first == "\"") {
        value = substr(value, 2)
        # A comment after the closing quote may contain quotes too.
        if (first == quote) match(value, /^([^\047]|\047\047)*/)
        else match(value, /^([^"\\]|\\.)*/)
        value = substr(value, 1, RLENGTH)
        if (keeps_quotes == "yes") value = first value first
      } else {
        sub(/ +#.*/, "", value)
      }
      if (path != "" && value != "" && value != "{}" && value != "[]") print path "\t" value
      path = value = ""
    }
    function push(name, is_list_item) {
      depth++
      names[depth] = name; indents[depth] = indent; list_items[depth] = is_list_item
    }
    { sub(/[ \t\r]+$/, "") }
    /^ *(#|$)/ || /^---/ { next }
    {
      match($0, /^ */)
      indent = RLENGTH
      line = substr($0, indent + 1)
      # A long scalar continues on lines that are indented further.
      if (path != "" && indent > indents[depth]) { value = value " " line; next }
      flush()
      is_item = line ~ /^- /
      # A list may be indented as far as its key.
      while (depth > 0 && indents[depth] >= indent && !(indents[depth] == indent && is_item && !list_items[depth])) {
        depth--
      }
      if (match(line, /^- +/)) { push(NR, 1); indent += RLENGTH; line = substr(line, RLENGTH + 1) }
      if (match(line, /^[A-Za-z][-A-Za-z0-9_.\/]*:( +|$)/)) {
        push(substr(line, 1, index(line, ":") - 1), 0)
        line = substr(line, RLENGTH + 1)
      }
      if (line == "" || line ~ /^#/) next
      # What follows an unrecognized line, such as a quoted key, must not be taken for the top level.
      if (depth == 0) push("?", 0)
      value = line
      path = names[1]
      for (level = 2; level <= depth; level++) path = path "." names[level]
    }
    END { flush() }'
}

# Prints a scalar of a YAML file, or nothing if the file or the field is missing.
# Arguments: the file; the field's dotted path.
read_yaml_field() {
  local file=$1 field=$2
  if [[ -f ${file} && -r ${file} ]]; then
    flatten_yaml < "${file}" | awk -F '\t' -v field="${field}" '$1 == field { print $2 }'
  fi
}

# Prints the image name in a static Pod manifest.
# Arguments: manifest file.
manifest_image() {
  local manifest=$1 line pattern="^ *-? *image: *[\"']?([A-Za-z0-9._:/@-]+)[\"']? *\$"
  while IFS= read -r line || [[ -n ${line} ]]; do
    if [[ ${line} == *image:* && ${line} =~ ${pattern} ]]; then
      printf '%s\n' "${BASH_REMATCH[1]}"
    fi
  done < "${manifest}"
}

# Prints the flags in a Pod manifest, one per line.
# Arguments: the manifest, which need not exist.
list_pod_flags() {
  local manifest=$1
  if [[ -f ${manifest} && -r ${manifest} ]]; then
    flatten_yaml < "${manifest}" | awk -F '\t' '$1 ~ /\.[0-9]+$/ && $2 ~ /^--/ { print $2 }'
  fi
}

# Prints the last value of a flag among the --NAME=VALUE lines on standard input, or nothing if the flag is absent.
# Arguments: the flag's name, without the leading hyphens.
select_flag_value() {
  local name=$1 flag value=''
  while IFS= read -r flag; do
    if [[ ${flag} == "--${name}="* ]]; then
      value=${flag#*=}
    fi
  done
  printf '%s' "${value}"
}

# Prints the volumes that a Pod mounts, one per line: the name, the path in the container, and the path on the host,
# separated by tabs.
# Arguments: the manifest.
list_pod_mounts() {
  local manifest=$1 text=''
  read_text "${manifest}" text
  if [[ -n ${CACHED_POD_MOUNTS} && ${text} == "${CACHED_POD_TEXT}" ]]; then
    printf '%s\n' "${CACHED_POD_MOUNTS}"
    return 0
  fi
  flatten_yaml < "${manifest}" | awk -F '\t' '
    { field[$1] = $2 }
    END {
      for (path in field) {
        item = path
        if (path ~ /^spec\.volumes\./ && sub(/\.name$/, "", item)) source[field[path]] = item ".hostPath.path"
        else if (sub(/\.mountPath$/, "", item)) mount[item ".name"] = field[path]
      }
      for (path in mount) print field[path] "\t" mount[path] "\t" field[source[field[path]]]
    }'
}

# Parses the volumes of a manifest once, for the many subshells that ask for them while it has the same text.
# Arguments: the manifest.
# Globals: sets CACHED_POD_TEXT and CACHED_POD_MOUNTS.
cache_pod_mounts() {
  local manifest=$1 text mounts
  read_text "${manifest}" text
  mounts=$(list_pod_mounts "${manifest}")
  CACHED_POD_TEXT=${text} CACHED_POD_MOUNTS=${mounts}
}

# Prints the path on the host of a file in a Pod. A path outside the Pod's host volumes is printed as it is.
# Arguments: the manifest; the path in the container.
print_host_path() {
  local manifest=$1 path=${2%/} mount_path host_path deepest_mount='' result=${2%/}
  while IFS=$'\t' read -r _ mount_path host_path; do
    mount_path=${mount_path%/}
    if [[ -n ${host_path} && ${path}/ == "${mount_path}"/* ]] && ((${#mount_path} > ${#deepest_mount})); then
      deepest_mount=${mount_path}
      result=${host_path%/}${path#"${mount_path}"}
    fi
  done < <(list_pod_mounts "${manifest}")
  printf '%s' "${result}"
}
