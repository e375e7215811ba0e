# shellcheck shell=bash
# The search for the data of a Kubernetes cluster in etcd.

readonly MAX_SEARCHED_TREES=16 # How many top-level directories of other applications the search gets past.

KUBERNETES_PREFIX='' # The key prefix that find_kubernetes_prefix has found, with a slash at each end.
FIRST_KEY=''         # The result of find_first_key.

# Returns 0 if this host has the Kubernetes CA's key and the service account key.
has_kubernetes_keys() {
  [[ -s ${CONF[PKI_DIR]}/ca.key && -s ${CONF[PKI_DIR]}/sa.key ]]
}

# Prints the key prefix that the bundle's configuration gives the API server, with a slash at each end.
print_wanted_prefix() {
  local config prefix
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  prefix=$(list_config_settings < "${config}" | sed -nE 's/^apiServer\.extraArgs\[etcd-prefix\]\.value\t//p')
  prefix=${prefix:-registry}
  prefix=/${prefix#/}
  printf '%s/' "${prefix%/}"
}

# Finds the first key in a range.
# Arguments:
#   The start of the range; its end, which it does not include.
# Globals:
#   Sets FIRST_KEY, which is empty if the range is.
# Returns:
#   1 if no member serves the read.
find_first_key() {
  local start=$1 end=$2 request name key
  printf -v request '{"key": "%s", "range_end": "%s", "limit": 1, "keys_only": true}' \
    "$(printf '%s' "${start}" | base64 -w 0)" "$(printf '%s' "${end}" | base64 -w 0)"
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/kv/range "${request}" "${MEMBERS[@]}"
  for name in "${MEMBERS[@]}"; do
    if [[ ${HTTP_STATUS_BY_MEMBER[${name}]} == 200 ]]; then
      key=$(list_response_keys "${HTTP_BODY_BY_MEMBER[${name}]}")
      FIRST_KEY=$(base64 -d <<< "${key%% *}" 2> /dev/null | tr -d '\0') || return 1
      return 0
    fi
  done
  return 1
}

# Finds the prefix below which etcd has a Kubernetes cluster. Any key counts below the wanted prefix and the default
# one. Elsewhere, the namespace kube-system identifies a cluster.
# Globals:
#   Sets KUBERNETES_PREFIX, which is empty if there is no cluster.
# Returns:
#   1 if no member serves a read.
find_kubernetes_prefix() {
  local prefix start=/ tree_count key marker
  KUBERNETES_PREFIX=''
  for prefix in "$(print_wanted_prefix)" /registry/; do
    find_first_key "${prefix}" "${prefix%/}0" || return 1
    if [[ -n ${FIRST_KEY} ]]; then
      KUBERNETES_PREFIX=${prefix}
      return 0
    fi
  done
  for ((tree_count = 0; tree_count < MAX_SEARCHED_TREES; tree_count++)); do
    # The character 0 follows the slash.
    find_first_key "${start}" 0 || return 1
    key=${FIRST_KEY:0:200} prefix=/
    [[ -n ${key} ]] || return 0
    while true; do
      marker=${prefix}namespaces/kube-system
      find_first_key "${marker}" "${marker}!" || return 1
      if [[ -n ${FIRST_KEY} ]]; then
        KUBERNETES_PREFIX=${prefix}
        return 0
      fi
      [[ ${key#"${prefix}"} =~ ^([^/]+/) ]] || break
      prefix+=${BASH_REMATCH[1]}
    done
    start=${key}!
    if [[ ${key} =~ ^(/[^/]+)/ ]]; then
      start=${BASH_REMATCH[1]}0
    fi
  done
}
