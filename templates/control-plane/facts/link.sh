# shellcheck shell=bash
# The link to etcd as text: four flags of the API server, and the etcd section of kubeadm's ClusterConfiguration.
#
# Everything else in these documents belongs to the site, so the functions here print every other line unchanged, or
# refuse. They write nothing.

readonly LINK_FLAGS=(etcd-cafile etcd-certfile etcd-keyfile etcd-servers)
# The file that each flag names, relative to the PKI directory.
declare -rA LINK_FILES=(
  ['etcd-cafile']=etcd/ca.crt
  ['etcd-certfile']=apiserver-etcd-client.crt
  ['etcd-keyfile']=apiserver-etcd-client.key
)

# Returns 0 if the URLs on standard input, separated by commas or newlines, are exactly those of the members.
are_member_urls() {
  [[ $(tr , '\n' | sort -u) == "$(list_member_client_urls | sort -u)" ]]
}

# Returns 0 if a flag of the link has a correct value, which may differ in the order of the URLs or by a symbolic link.
# Arguments:
#   The manifest, whose volumes locate the files; the flag's name; the API server's flags, one per line.
is_flag_linked() {
  local manifest=$1 name=$2 flags=$3 path
  if [[ ${name} == etcd-servers ]]; then
    # The values of a repeated flag add up.
    sed -n 's/^--etcd-servers=//p' <<< "${flags}" | are_member_urls || return 1
    return 0
  fi
  path=$(select_flag_value "${name}" <<< "${flags}")
  [[ ${path} == /* ]] || return 1
  [[ $(print_host_path "${manifest}" "${path}") -ef ${CONF[PKI_DIR]}/${LINK_FILES[${name}]} ]]
}

# Returns 0 if all flags of the link are correct.
# Arguments:
#   The manifest; optionally the flags of a process, to judge those instead of the manifest's.
has_link_flags() {
  local manifest=$1 flags name
  flags=${2-$(list_api_server_flags "${manifest}")}
  for name in "${LINK_FLAGS[@]}"; do
    is_flag_linked "${manifest}" "${name}" "${flags}" || return 1
  done
}

# Prints the path at which the API server's container sees the PKI directory, or nothing if it does not.
# Arguments:
#   The manifest.
print_mounted_pki_dir() {
  local manifest=$1 mount_path host_path
  while IFS=$'\t' read -r _ mount_path host_path; do
    if [[ ${host_path} -ef ${CONF[PKI_DIR]} ]]; then
      printf '%s' "${mount_path%/}"
      return 0
    fi
  done <<< "$(list_pod_mounts "${manifest}")"
}

# Prints the flags of the link as a manifest needs them, one per line. A path that is already correct is kept.
# Arguments:
#   The manifest.
# Returns:
#   1 if a path must change, and the Pod does not mount the PKI directory.
list_link_flags() {
  local manifest=$1 flags name pki_dir value status=0
  flags=$(list_api_server_flags "${manifest}")
  pki_dir=$(print_mounted_pki_dir "${manifest}")
  for name in "${LINK_FLAGS[@]}"; do
    if [[ ${name} == etcd-servers ]]; then
      value=$(list_member_client_urls)
    elif is_flag_linked "${manifest}" "${name}" "${flags}"; then
      value=$(select_flag_value "${name}" <<< "${flags}")
    else
      value=${pki_dir:-${CONF[PKI_DIR]}}/${LINK_FILES[${name}]}
      [[ -n ${pki_dir} ]] || status=1
    fi
    printf -- '--%s=%s\n' "${name}" "${value//$'\n'/,}"
  done
  return "${status}"
}

# Prints a manifest with the link to this cluster.
# Arguments:
#   The manifest.
# Returns:
#   1 if it cannot be edited safely.
print_linked_manifest() {
  local manifest=$1 flags
  flags=$(list_link_flags "${manifest}") || return 1
  replace_link_flags "${manifest}" "${flags}"
}

# Prints a manifest with other values for the flags of the link. Each line keeps its quotes, comment and line ending.
# Arguments:
#   The manifest; the new flags, one per line. A flag of the link that is not among them is removed.
# Returns:
#   1 unless the manifest has --etcd-servers, and each flag of the link is a list item on one line with its value.
replace_link_flags() {
  local manifest=$1 flags=$2 line_number index argument name value prefix suffix servers_index=-1 indentation=''
  local prefix_pattern="^( *- +)[\"']?\$" suffix_pattern=$'^["\']?([ \t]+#.*|[ \t\r\n]*)$' line_end=$'\n' added=''
  local -a lines
  local -A is_replaced=()
  mapfile lines < "${manifest}"
  while IFS=$'\t' read -r line_number argument; do
    # An alias stands for text elsewhere in the file, which may be a flag of the link.
    [[ ${argument} == --* || ! ${argument} =~ (^|[[\ ])\*[[:alnum:]_] ]] || return 1
    [[ ${argument} =~ --etcd[-_](cafile|certfile|keyfile|servers)($|[^-_]) ]] || continue
    name=etcd-${BASH_REMATCH[1]}
    parse_number index "${line_number}" || return 1
    index=$((index - 1))
    [[ ${argument} == "--${name}="* && ${lines[index]} == *"${argument}"* ]] || return 1
    prefix=${lines[index]%%"${argument}"*} suffix=${lines[index]#*"${argument}"}
    [[ ${suffix} =~ ${suffix_pattern} && ${prefix} =~ ${prefix_pattern} ]] || return 1
    if [[ ${name} == etcd-servers ]]; then
      servers_index=$((index)) indentation=${BASH_REMATCH[1]}
    fi
    value=$(select_flag_value "${name}" <<< "${flags}")
    lines[index]=''
    if [[ -n ${value} && -z ${is_replaced[${name}]-} ]]; then
      lines[index]=${prefix}--${name}=${value}${suffix}
    fi
    is_replaced[${name}]=yes
  done < <(list_api_server_arguments "${manifest}")
  ((servers_index >= 0)) || return 1
  if [[ ${lines[0]} == *$'\r\n' ]]; then
    line_end=$'\r\n'
  fi
  for name in "${LINK_FLAGS[@]}"; do
    value=$(select_flag_value "${name}" <<< "${flags}")
    if [[ -n ${value} && -z ${is_replaced[${name}]-} ]]; then
      added+=${indentation}--${name}=${value}${line_end}
    fi
  done
  lines[servers_index]=${added}${lines[servers_index]}
  printf '%s' "${lines[@]}"
}

# Prints the lines that the operator must set in a manifest that cannot be edited safely.
# Arguments:
#   The manifest.
print_manifest_edit_hint() {
  local manifest=$1 flags
  if ! flags=$(list_link_flags "${manifest}"); then
    printf 'Mount %s in the Pod, as a hostPath volume with the same path.\n' "${CONF[PKI_DIR]}"
  fi
  printf 'Set these flags in the command of kube-apiserver, and then run this command again:\n'
  printf '    - %s' "${flags//$'\n'/$'\n    - '}"
}

# Prints the etcd section of a ClusterConfiguration that uses this cluster.
print_etcd_section() {
  printf 'etcd:\n  external:\n    endpoints:\n'
  list_member_client_urls | sed -E 's/^/    - /'
  printf "    %s: ${CONF[PKI_DIR]}/%s\\n" caFile "${LINK_FILES['etcd-cafile']}" \
    certFile "${LINK_FILES['etcd-certfile']}" keyFile "${LINK_FILES['etcd-keyfile']}"
}

# Prints the fields of the etcd section on standard input, sorted and without list positions.
list_etcd_fields() {
  flatten_yaml | sed -E '/^etcd[.\t]/!d; s/\.[0-9]+\t/\t/' | sort -u
}

# Prints the endpoints in the kubeadm configuration on standard input, one per line.
list_config_endpoints() {
  list_etcd_fields | sed -nE 's/^etcd\.external\.endpoints\t(https?:\/\/[][0-9A-Za-z.:_-]+)\/?$/\1/p'
}

# Returns 0 if the kubeadm configuration on standard input uses this cluster, and no flag in it overrides that.
is_config_linked() {
  local config fields expected
  config=$(cat)
  fields=$(list_etcd_fields <<< "${config}") expected=$(print_etcd_section | list_etcd_fields)
  # kubeadm 1.35 and later store the endpoints a second time.
  if [[ ${fields} == *.httpEndpoints$'\t'* ]]; then
    expected=$(sort -u <<< "${expected}"$'\n'"${expected//.endpoints$'\t'/.httpEndpoints$'\t'}")
  fi
  [[ ${fields} == "${expected}" && $(drop_link_arguments <<< "${config}") == "${config}" ]]
}

# Prints the kubeadm configuration on standard input without the flags of the link in apiServer.extraArgs, which kubeadm
# would prefer to the etcd section.
drop_link_arguments() {
  awk '
    { match($0, /^ */); indent = RLENGTH }
    is_dropping && dropped_indent < indent { next }
    { is_dropping = 0 }
    /^[^ #]/ { is_api_server = /^apiServer *:/; is_argument = 0 }
    /^ +extra[A-Za-z]+ *:/ { is_argument = is_api_server && /extraArgs/ }
    is_argument && /^ +(- +name: *)?["\047]?etcd-(cafile|certfile|keyfile|servers)["\047]? *(:|\r?$)/ {
      is_dropping = 1; dropped_indent = indent
      next
    }
    { print }'
}

# Prints the kubeadm configuration on standard input with the etcd section of this cluster as its only link.
# Returns:
#   1 unless it is block-style YAML with one ClusterConfiguration, and nothing else can refer to its etcd section.
print_linked_config() {
  drop_link_arguments | ETCD_SECTION=$(print_etcd_section) awk '
    { lines[NR] = $0 }
    /^kind: *.?ClusterConfiguration/ { kind_line = NR; kind_count++ }
    /^[ \t\r]*(#|$)/ { next }
    /^[^ ]/ { is_inside = 0 }
    /^["\047]?etcd["\047]? *:/ { is_inside = 1; first = NR; section_count++ }
    is_inside { last = NR }
    /^[]{}?<]/ || (is_inside && /&/) { is_unsafe = 1 }
    END {
      if (is_unsafe || kind_count != 1 || section_count > 1) exit 1
      if (!section_count) first = kind_line
      for (number = 1; number <= NR; number++) {
        if (number == first) print ENVIRON["ETCD_SECTION"]
        if (number < first || last < number) print lines[number]
      }
    }'
}

# Returns 0 if the manifest and any running API server have the link, and the API server has loaded the installed CA.
is_link_in_effect() {
  has_link_flags "$(print_api_server_manifest_path)" && ! has_unlinked_process && ! has_outdated_ca
}

# Returns 0 if an API server is running with other flags than those of the link.
has_unlinked_process() {
  local flags
  flags=$(list_process_flags "$(get_api_server_pid)")
  [[ -n ${flags} ]] && ! has_link_flags "$(print_api_server_manifest_path)" "${flags}"
}
