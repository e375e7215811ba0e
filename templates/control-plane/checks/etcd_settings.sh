# shellcheck shell=bash
# The `etcd-settings` check, which compares the settings of the previous etcd with those of the new members.

# The limits that clients run into, with their defaults (etcd server/embed/config.go, server/storage/quota.go).
declare -rA ETCD_LIMIT_DEFAULTS=(
  ['quota-backend-bytes']=2147483648
  ['max-request-bytes']=1572864
  ['max-txn-ops']=128
  ['max-concurrent-streams']=4294967295
)

# Checks that the new members have no lower limit than the previous etcd, and compact their history in the same way.
# Any other setting that the specification drops or changes is a warning.
check_etcd_settings() {
  local FAILURE_VERDICT=warning flags name value needed='' others='' hint
  local -A old_settings=() new_settings=()
  if ((EUID != 0)); then
    record_needs_root etcd-settings "read the settings of the previous etcd"
    return 0
  elif is_stop_ahead; then
    FAILURE_VERDICT=failed
  fi
  flags=$(list_old_etcd_flags)
  if [[ -z ${flags} ]]; then
    flags=$(print_old_quota_flag)
    warn_not_checked etcd-settings \
      "the previous etcd runs elsewhere, so its settings${flags:+ besides the quota} were not compared" \
      "Compare its flags and ETCD_* variables with etcd.extraArgs, above all: ${!ETCD_LIMIT_DEFAULTS[*]}"
  fi
  load_etcd_settings old_settings <<< "${flags}"
  load_etcd_settings new_settings <<< "${CONF[ETCD_FLAGS]// /$'\n'}"
  while read -r name; do
    [[ -n ${name} ]] || continue
    value=${old_settings[${name}]}
    if [[ ${value} == "${new_settings[${name}]-}" ]]; then
      continue
    elif [[ -n ${ETCD_LIMIT_DEFAULTS[${name}]-} ]]; then
      if is_lower_limit "${new_settings[${name}]-${ETCD_LIMIT_DEFAULTS[${name}]}}" "${value}"; then
        needed+=" ${name}: \"${value}\","
      fi
    elif [[ ${name} == auto-compaction-* && ${old_settings['auto-compaction-retention']-0} != 0 ]]; then
      needed+=" ${name}: \"${value}\","
    else
      # Only the name is reported, because the value may be a secret.
      others+=" ${name},"
    fi
  done < <(printf '%s\n' "${!old_settings[@]}" | sort)
  if [[ -n ${needed} ]]; then
    hint="Add them to etcd.extraArgs."$'\n'$(print_rebuild_hint)
    hint+=$'\n'"To move without them, pass: --ignore etcd-settings"
    fail_check "the members would lack these settings of the previous etcd, which affect clients:${needed%,}" "${hint}"
  fi
  if [[ -n ${others} ]]; then
    warn_check "the members will not have the previous etcd's value of:${others%,}" \
      "To keep a value, add it to etcd.extraArgs."$'\n'"$(print_rebuild_hint)"
  fi
  pass_check_by_default etcd-settings "the specification keeps the settings of the previous etcd"
}

# Returns 0 unless the new value of a limit is known to be at least the old one. 0 selects etcd's default, and a
# negative number turns the limit off.
# Arguments:
#   The new value; the old value.
is_lower_limit() {
  local new_limit=$1 old_limit=$2
  if [[ ${old_limit} == -* ]]; then
    old_limit=999999999999999999
  fi
  if is_uint64 "${new_limit}" && is_uint64 "${old_limit}"; then
    is_greater_decimal "${old_limit}" "${new_limit}"
  else
    return 0
  fi
}

# Reads --NAME=VALUE lines from standard input into an associative array. It leaves out the settings that describe one
# member, such as its name, addresses and files, and those of its log.
# Arguments:
#   The name of the array.
load_etcd_settings() {
  local -n settings=$1
  local flag name
  while IFS= read -r flag; do
    [[ ${flag} =~ ^--(experimental-)?([a-z][a-z0-9-]*)=(.+)$ ]] || continue
    name=${BASH_REMATCH[2]}
    case ${name} in
      name | initial-* | discovery* | *-urls | *-file | *-dir | *client-cert-auth | *auto-tls | log* | proxy) ;;
      *) settings+=(["${name}"]=${BASH_REMATCH[3]}) ;;
    esac
  done
}

# Prints the settings of the previous etcd as --NAME=VALUE lines, or nothing if it has no member on this host. They come
# from the running process, or else from the manifest of a stacked etcd.
list_old_etcd_flags() {
  local pid flags config_file variable name value
  pid=$(find_local_old_etcd)
  if [[ -z ${pid} ]]; then
    list_pod_flags "${CONF[STATIC_POD_MANIFEST]}"
    return 0
  fi
  # A flag overrides an environment variable, and a configuration file replaces both (etcd server/etcdmain/config.go).
  flags=$(
    while IFS='=' read -r -d $'\0' variable value; do
      if [[ ${variable} == ETCD_* ]]; then
        name=${variable#ETCD_} name=${name//_/-}
        printf -- '--%s=%s\n' "${name,,}" "${value}"
      fi
    done < "/proc/${pid}/environ"
    list_process_flags "${pid}"
  )
  config_file=$(select_flag_value config-file <<< "${flags}")
  if [[ -z ${config_file} ]]; then
    printf '%s\n' "${flags}"
  elif [[ ${config_file} == /* && -r /proc/${pid}/root${config_file} ]]; then
    flatten_yaml < "/proc/${pid}/root${config_file}" | sed -nE 's/^([^.\t]*)\t/--\1=/p'
  fi
}

# Prints the ID of the etcd process on this host that serves one of the API server's endpoints, if there is one.
find_local_old_etcd() {
  local url host address pid etcd_pids
  etcd_pids=$(list_host_processes etcd)
  read_sockets
  for url in $(list_configured_etcd_urls); do
    host=$(address_of_url "${url}")
    address=${host}
    if [[ ${host} != *:* && ${host} == *[!0-9.]* ]]; then
      read -r address _ < <(timeout "${REQUEST_TIMEOUT_SECONDS}" getent ahosts "${host}") || continue
    fi
    has_address "${address}" || continue
    find_listeners "${address}" "${url##*:}"
    for pid in "${LISTENERS[@]}"; do
      if grep -qxF -e "${pid}" <<< "${etcd_pids}"; then
        printf '%s' "${pid}"
        return 0
      fi
    done
  done
}

# Prints the quota in the metrics of the previous etcd as a flag, or nothing if it does not report one.
print_old_quota_flag() {
  find_old_etcd true || return 0
  (send_old_etcd_request GET /metrics) \
    | awk '$1 == "etcd_server_quota_backend_bytes" { printf "--quota-backend-bytes=%.0f\n", $2 }' || true
}
