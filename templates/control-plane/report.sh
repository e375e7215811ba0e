# shellcheck shell=bash
# The parts of a report that only a control plane has.

# Prints the field of the facts that describes the API server, followed by a comma. Prints nothing if there is none.
print_role_facts() {
  local manifest=${API_SERVER_MANIFEST} is_parked=false urls url
  local -a etcd_addresses=()
  if ! has_api_server_manifest; then
    manifest=${PARKED_API_SERVER_MANIFEST} is_parked=true
  fi
  [[ -f ${manifest} ]] || return 0
  urls=$(sed -n 's/^ *- --etcd-servers=//p' -- "${manifest}")
  for url in ${urls//,/ }; do
    if [[ ${url} =~ ^https://\[?([0-9.]+|[0-9a-f.]*:[0-9a-f.:]+)\]?:[0-9]+$ ]]; then
      etcd_addresses+=("${BASH_REMATCH[1]}")
    fi
  done
  printf '"apiServer": {"isParked": %s, "etcdAddresses": %s},\n' "${is_parked}" "$(json_list "${etcd_addresses[@]}")"
}

# Succeeds, because the health check already reports an API server that cannot start for want of an image.
has_role_images() {
  return 0
}

# Prints nothing. The API server's log names objects and users, so it stays on the host.
print_role_sections() {
  return 0
}
