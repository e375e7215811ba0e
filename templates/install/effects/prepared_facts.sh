# shellcheck shell=bash
# The facts that `prepare` hands to the restore, so that it need not read or run large binaries during the downtime.
#
# A fact applies only while the files that it depends on have the same change time, which every write advances. The
# list is in /run, so it does not outlast a power cut, which can damage a file without changing that time.

readonly PREPARED_FACTS_FILE=/run/bundlegen-prepared

# The variables that cache answers which depend only on this bundle and on the files of print_prepared_state.
readonly PREPARED_ANSWERS='KUBELET_VERSION KUBEADM_VERSION CONTAINERD_VERSION CACHED_ETCD_IMAGE IS_KUBEADM_CONFIG_VALID'

# Prints the identity and the change time of each installed binary, separated by a vertical bar.
list_binary_states() {
  stat --format "${BINARY_IDENTITY_FORMAT}|%z" -- "${BINARY_DIR}"/* 2> /dev/null || true
}

# Prints a checksum that changes with the bundle, kubelet, kubeadm or containerd.
print_prepared_state() {
  local kubelet states
  local -a tools
  get_kubelet_binary kubelet
  mapfile -t tools < <(type -P kubeadm containerd || true)
  states=$(stat -L --format "%n ${BINARY_IDENTITY_FORMAT} %z" -- "${kubelet}" "${tools[@]}" 2> /dev/null) || true
  states=$(sha256sum <<< "${PAYLOAD_DIGEST} ${states}")
  printf '%s' "${states:0:64}"
}

# Saves the facts. A failure only makes the restore slower.
save_prepared_facts() {
  require_effect unpack
  is_live_system || return 0
  (list_prepared_checksums && list_prepared_answers) 2> /dev/null > "${PREPARED_FACTS_FILE}" || true
}

# Prints the checksums that this run has computed, each with the state of its binary.
list_prepared_checksums() {
  local state
  has_managed_binaries || return 0
  while read -r state; do
    printf '%s|%s\n' "${BINARY_CHECKSUMS[${state%|*}]-}" "${state}"
  done < <(list_binary_states)
}

# Asks the tools again, and prints each answer on a line: the state for which it holds, its variable, and its value.
# Call it in a subshell.
list_prepared_answers() {
  local state name
  # The state comes first, so that no answer is older than it.
  state=$(print_prepared_state)
  for name in ${PREPARED_ANSWERS}; do
    printf -v "${name}" ''
  done
  kubelet_version _
  containerd_version _
  get_etcd_image _
  if [[ ${CONF[MANIFEST_MODE]} == kubeadm ]]; then
    kubeadm_version _
    validate_kubeadm_config _ || true
  fi
  for name in ${PREPARED_ANSWERS}; do
    printf '%s %s %s\n' "${state}" "${name}" "${!name}"
  done
}

# Loads the saved facts that still apply.
# Globals: adds to BINARY_CHECKSUMS, and sets those in PREPARED_ANSWERS.
load_prepared_facts() {
  local saved state saved_state name value
  if [[ ! -f ${PREPARED_FACTS_FILE} || ! -O ${PREPARED_FACTS_FILE} ]] || ! is_live_system; then
    return 0
  fi
  read_text "${PREPARED_FACTS_FILE}" saved
  while read -r state; do
    if [[ ${saved} =~ ([0-9a-f]{64})"|${state}" ]]; then
      BINARY_CHECKSUMS[${state%|*}]=${BASH_REMATCH[1]}
    fi
  done < <(list_binary_states)
  state=$(print_prepared_state)
  # A full file system can leave an incomplete last line, which this loop skips.
  while read -r saved_state name value; do
    if [[ ${saved_state} == "${state}" && " ${PREPARED_ANSWERS} " == *" ${name} "* ]]; then
      printf -v "${name}" '%s' "${value}"
    fi
  done < "${PREPARED_FACTS_FILE}"
}
