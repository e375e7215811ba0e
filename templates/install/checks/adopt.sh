# shellcheck shell=bash
# The preflight check of the adopt operation, which takes over a kubeadm-style member that bundlegen did not install.
# The running etcd must already match the specification, and it is not restarted.

# Flags that etcd reads only at its first start. They may differ from the specification.
readonly BOOTSTRAP_FLAGS=' initial-cluster initial-cluster-state initial-cluster-token '

# Checks that the running etcd matches the specification: flags, data directory, image, CA and member list.
# Records one failure for each difference. The kubelet configuration is not compared.
check_adoptable() {
  local pid expected_manifest kubeadm_error running_data_dir
  if ((EUID != 0)); then
    record_needs_root adoptable "inspect the running etcd"
    return 0
  fi
  if ! pid=$(find_serving_etcd_pid); then
    fail_check "no etcd is listening for clients on ${CONF[ADDRESS]}:${CONF[CLIENT_PORT]}" \
      "Start etcd first, or correct the address or port in the specification."
    return 0
  fi
  # kubeadm would create a missing data directory, and a check must not change the host.
  if [[ ! -d ${CONF[DATA_DIR]} ]]; then
    fail_adoption_check "--data-dir is ${CONF[DATA_DIR]} in the specification, but that directory does not exist"
    return 0
  fi
  create_private_dir
  expected_manifest=$(generated_manifest_path)
  if ! kubeadm_error=$(generate_pod_manifest); then
    sanitize_line "${kubeadm_error}"
    fail_check "kubeadm could not generate the Pod manifest for the comparison: ${SANITIZED_LINE}"
    return 0
  fi

  compare_etcd_flags "${pid}" "${expected_manifest}" running_data_dir
  if [[ ${running_data_dir} == "${CONF[DATA_DIR]}" ]]; then
    compare_data_mounts "${pid}"
  fi
  compare_etcd_image "${expected_manifest}"
  compare_adopted_binaries
  if ! has_bundle_ca_installed; then
    fail_adoption_check "${CA_FILE} does not contain the CA specified in pki.ca, or contains additional certificates"
  fi
  if ! has_check_problem adoptable; then
    compare_adopted_members
  fi
  pass_check_by_default adoptable "the running etcd matches the specification"
}

# Prints the process ID of the etcd that listens on this host's address and client port.
# Returns: 1 if the listener is missing, is not etcd, or neither runs as the current user nor in a Pod.
find_serving_etcd_pid() {
  local pid cgroups=''
  local -a argv
  read_sockets
  find_listeners "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}"
  pid=${LISTENERS[0]-none}
  mapfile -d '' -t argv 2> /dev/null < "/proc/${pid}/cmdline" || return 1
  read_text "/proc/${pid}/cgroup" cgroups
  [[ ${argv[0]##*/} == etcd ]] || return 1
  # Any user can name a process etcd.
  [[ -O /proc/${pid} || ${cgroups} == */kubepods* ]] || return 1
  printf '%s' "${pid}"
}

# Fails the current check because of one difference between the running member and the specification.
# Arguments: a description of the difference, which may contain untrusted text.
fail_adoption_check() {
  local difference=$1
  sanitize_line "${difference}"
  fail_check "${SANITIZED_LINE}" "Change the specification or the running member so that they match."
}

# Stores an etcd command-line flag in an associative array, normalized so that equivalent spellings compare equal.
# Flags get their etcd 3.6 names. The key is `--NAME`, or `--feature-gates=GATE` for each feature gate.
# Arguments: the name of the array; one command-line argument, which is ignored if it is not a flag.
store_normalized_flag() {
  local -n flag_table=$1
  local argument=$2 name=${2#--} value=true gate
  local -a gates=()
  [[ ${argument} == --[!=]* ]] || return 0
  if [[ ${name} == *=* ]]; then
    value=${name#*=}
    name=${name%%=*}
  fi
  if [[ ${name} == experimental-?* ]]; then
    name=${name#experimental-}
  fi
  if [[ ${name} == listen-*-urls ]]; then
    # The order of the URLs does not matter, and Go listens on both IP families for either wildcard address.
    value=${value//'[::]'/0.0.0.0}
    value=$(printf '%s\n' "${value//,/$'\n'}" | LC_ALL=C sort)
    value=${value//$'\n'/,}
  fi
  if [[ ${name} == feature-gates ]]; then
    IFS=, read -r -a gates <<< "${value}"
  elif [[ -n ${GATE_OF[${name}]-} ]]; then
    gates=("${GATE_OF[${name}]}=${value}")
  else
    flag_table["--${name}"]=${value}
  fi
  for gate in "${gates[@]}"; do
    # shellcheck disable=SC2034 # flag_table refers to the caller's array.
    flag_table["--feature-gates=${gate%%=*}"]=${gate#*=}
  done
}

# Fails the current check once for each flag that differs between a running etcd and a Pod manifest.
# Arguments: the process ID; the manifest file; the variable that receives the running etcd's --data-dir.
compare_etcd_flags() {
  local pid=$1 manifest=$2 data_dir_var=$3 variable argument name running expected
  local -a flags
  local -A running_flags=() expected_flags=()
  # etcd also reads flags from ETCD_* environment variables. ETCD_UNSUPPORTED_ARCH is not a flag.
  while IFS= read -r -d '' variable; do
    if [[ ${variable} =~ ^ETCD_([A-Z0-9_]+)=(.+)$ && ${BASH_REMATCH[1]} != UNSUPPORTED_ARCH ]]; then
      name=${BASH_REMATCH[1],,}
      store_normalized_flag running_flags "--${name//_/-}=${BASH_REMATCH[2]}"
    fi
  done < "/proc/${pid}/environ"
  while IFS= read -r -d '' argument; do
    store_normalized_flag running_flags "${argument}"
  done < "/proc/${pid}/cmdline"
  while IFS= read -r argument; do
    store_normalized_flag expected_flags "${argument}"
  done < <(manifest_flags "${manifest}")

  flags=("${!running_flags[@]}" "${!expected_flags[@]}")
  while IFS= read -r name; do
    running=${running_flags["--${name}"]-unset}
    expected=${expected_flags["--${name}"]-unset}
    if [[ ${running} == "${expected}" || ${BOOTSTRAP_FLAGS} == *" ${name} "* ]]; then
      continue
    fi
    # A member that listens on all addresses is also reachable at the specified one.
    if [[ ${name} == listen-peer-urls && ${running} == "https://0.0.0.0:${CONF[PEER_PORT]}" ]]; then
      continue
    fi
    if [[ ${name} == listen-client-urls ]]; then
      expected+=' (etcd.listenOn)'
    fi
    fail_adoption_check "--${name} is ${running} in the running etcd, but ${expected} in the specification"
  done < <(printf '%s\n' "${flags[@]#--}" | LC_ALL=C sort -u)
  printf -v "${data_dir_var}" '%s' "${running_flags["--data-dir"]-}"
}

# Fails the current check if the etcd container's data or WAL directory is not the host directory with the same path.
# A Pod manifest can mount any host directory there, but later changes look for the data at the specified path.
# Arguments: the process ID of etcd.
compare_data_mounts() {
  local pid=$1 directory
  for directory in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    if [[ ! /proc/${pid}/root${directory} -ef ${directory} ]]; then
      fail_adoption_check "${directory} in the etcd container is not mounted from the same path on the host"
    fi
  done
}

# Fails the current check if the installed Pod manifest is missing or uses a different image than the expected manifest.
# Arguments: the expected manifest file.
compare_etcd_image() {
  local expected_manifest=$1 installed_image expected_image
  if [[ ! -f ${POD_MANIFEST} ]]; then
    fail_adoption_check "${POD_MANIFEST} does not exist, so this etcd is not a static Pod run by kubelet"
    return 0
  fi
  installed_image=$(manifest_image "${POD_MANIFEST}") || true
  expected_image=$(manifest_image "${expected_manifest}")
  if [[ ${installed_image} != "${expected_image}" ]]; then
    fail_adoption_check \
      "the image is ${installed_image:-unknown} in the Pod manifest, but ${expected_image} in the specification"
  fi
}

# Fails the current check if the specification has `binaries` and the host runs other ones. Replacing them could restart
# etcd.
compare_adopted_binaries() {
  local path
  has_managed_binaries || return 0
  find_outdated_binaries
  for path in "${OUTDATED_BINARIES[@]}"; do
    fail_adoption_check "${path} is missing, or is not the version that the specification names under binaries"
  done
}

# Fails the current check unless all members in the specification are healthy and etcd lists exactly those members.
compare_adopted_members() {
  local member member_id KEY_SOURCE=bundle
  if ! has_bundle_keys; then
    record_unavailable_keys adoptable
  elif has_interrupted_transaction && is_journal_of_this_bundle "${HOST_STATE_DIR}/transaction"; then
    # The interrupted run may have installed a new certificate without its key, so this member may not respond.
    pass_check_by_default adoptable "the local etcd matches; the interrupted run already checked the members"
  elif ! is_cluster_stable _ "${MEMBERS[@]}"; then
    fail_adoption_check "${MEMBERSHIP_ERROR}"
  else
    for member in "${MEMBERS[@]}"; do
      if ! find_member_id "${MEMBER_PEER_URL[${member}]}" member_id \
        || [[ ${MEMBER_NAME_BY_ID[${member_id}]-} != "${member}" ]]; then
        fail_adoption_check "etcd does not list ${member} at ${MEMBER_ADDRESS[${member}]}"
      fi
    done
  fi
}
