# shellcheck shell=bash
# What comes next, as it is to be typed: found by what is on this host, whatever the change is called.

IS_UPDATE=no # was a bundle of this cluster installed here before?

# print_next_step: the files are in place.
print_next_step() {
  local running command first=${CONF[CONTROL_PLANES]%%=*} init="kubeadm init --config ${CONF[KUBEADM_CONFIG]} --upload-certs"
  if ! has_api_server_manifest; then
    running=$(running_control_plane)
    if [[ -n ${running} ]]; then
      log_info "Next, on ${running}, for the command with which this host joins: ${CONF[JOIN_COMMAND]} ${CONF[HOST]}"
    elif holds_kubernetes; then
      warn "etcd holds the state of a Kubernetes cluster, and no other control plane of it answers" \
        "Start one of them, and let this host join. If all are lost, first put back /etc/kubernetes/pki of one: new keys would lock everybody out."
    elif [[ ${CONF[HOST]} == "${first}" ]]; then
      log_info "Next, here: ${init}"
    else
      log_info "Next, on ${first}, after its bundle: ${init}"
      log_info "Then, there as well, for the command with which this host joins: ${CONF[JOIN_COMMAND]} ${CONF[HOST]}"
    fi
    return 0
  fi
  command=$(print_reconfigure_command)
  if [[ -n ${command} ]]; then
    log_info "Next, here${command}"
  elif is_api_server_restart_needed; then
    log_info "Next, here, one control plane after the other: $(print_api_server_restart_command)"
  fi
}

# print_reconfigure_command: prints how kubeadm takes what is new, and when; nothing where it has. All control planes share one configuration, which the
# first one of them writes down.
print_reconfigure_command() {
  local version config=${CONF[KUBEADM_CONFIG]} command
  version=$(sed -n 's/^ *image: .*kube-apiserver:\(v[0-9.]*\).*/\1/p' -- "${API_MANIFEST}")
  if [[ ${version} == "${CONF[KUBERNETES_VERSION]}" && $(get_api_server_etcd_endpoints | sort) == "$(wanted_endpoints | sort)" ]] \
    && ! { [[ ${IS_UPDATE} == yes ]] && is_journaled "${config}"; }; then
    return 0
  fi
  if [[ ${CONF[HOST]} == "${CONF[CONTROL_PLANES]%%=*}" ]]; then
    command="kubeadm init phase upload-config kubeadm --config ${config} && kubeadm init phase control-plane all --config ${config}"
    # others may ask this API server, which restarts meanwhile
    command+=" && ${CONF[HEALTH_COMMAND]} --wait 180"
    [[ ${version} == "${CONF[KUBERNETES_VERSION]}" ]] || command="kubeadm upgrade apply ${CONF[KUBERNETES_VERSION]} && ${command}"
  else
    command='kubeadm upgrade node'
    [[ ${version} != "${CONF[KUBERNETES_VERSION]}" ]] || command+=' phase control-plane'
    printf ', when %s has taken the new configuration' "${CONF[CONTROL_PLANES]%%=*}"
  fi
  printf ': %s' "${command}"
}

# wanted_endpoints: those of all members, a line each.
wanted_endpoints() {
  local member place
  for member in "${MEMBERS[@]}"; do
    format_host_port "${member#*=}" "${CONF[CLIENT_PORT]}" place
    printf 'https://%s\n' "${place}"
  done
}

# running_control_plane: prints the first other one whose API server listens.
running_control_plane() {
  local other
  for other in ${CONF[CONTROL_PLANES]}; do
    [[ ${other%%=*} != "${CONF[HOST]}" ]] || continue
    if is_port_open "${other#*=}" 6443; then
      printf '%s' "${other%%=*}"
      return 0
    fi
  done
}

# holds_kubernetes: are there keys below /registry/ in etcd?
holds_kubernetes() {
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/kv/range \
    '{"key": "L3JlZ2lzdHJ5Lw==", "range_end": "L3JlZ2lzdHJ5MA==", "limit": 1, "keys_only": true}' "${MEMBERS[@]}"
  [[ ${HTTP_BODY_BY_MEMBER[*]} == *'"kvs"'* ]]
}

# get_api_server_pid: prints its number, if it runs.
get_api_server_pid() {
  local path name
  for path in /proc/[0-9]*/comm; do
    if read -r name 2> /dev/null < "${path}" && [[ ${name} == kube-apiserver ]]; then
      printf '%s' "${path//[!0-9]/}"
      return 0
    fi
  done
}

# is_api_server_restart_needed: has the CA file changed since the API server here was started? It reads that once, and the pair whenever it connects. While there
# are two CAs, the old one will do.
is_api_server_restart_needed() {
  local pid text seconds started ca=${CONF[PKI_DIR]}/etcd/ca.crt
  local -a fields
  read_text "${ca}" text
  [[ ${text} != *'-----BEGIN '*'-----BEGIN '* ]] || return 1
  pid=$(get_api_server_pid)
  [[ -n ${pid} ]] && read_text "/proc/${pid}/stat" text 2> /dev/null || return 1
  # of what follows its name: when it was started, in hundredths of a second since this machine was
  read -r -a fields <<< "${text##*) }"
  get_uptime_seconds seconds
  get_epoch_seconds started
  started=$((started - seconds + fields[19] / 100))
  (($(stat -c %Y -- "${ca}") > started))
}

# print_api_server_restart_command: kubelet starts it again.
print_api_server_restart_command() {
  printf 'pkill -x kube-apiserver; %s --wait 180' "${CONF[HEALTH_COMMAND]}"
}

# do_join: prints the command with which JOINING joins. kubeadm would give it the pair of this host, and write that over its own: what it does
# not find here it does not hand on.
do_join() {
  local each address='' key command config
  for each in ${CONF[CONTROL_PLANES]}; do
    [[ ${each%%=*} != "${JOINING_HOST}" ]] || address=${each#*=}
  done
  [[ -n ${address} ]] || die "${EXIT_USAGE}" "${JOINING_HOST} is no control plane of ${CONF[CLUSTER]}; there are: ${CONF[CONTROL_PLANES]}" \
    "Add it to controlPlane.hosts, build, and run this host's new bundle first."
  has_api_server_manifest || die "${EXIT_PREFLIGHT}" "this host is no control plane yet" "Run this on one whose API server runs."
  create_private_dir
  write_private_file join.yaml sed 's/^\( *\(caFile\|certFile\|keyFile\): \).*/\1\/not\/handed\/on/' "${CONF[KUBEADM_CONFIG]}"
  key=$(kubeadm init phase upload-certs --upload-certs --config "${PRIVATE_TMP_DIR}/join.yaml") \
    || die "${EXIT_FAILED}" "kubeadm could not hand on the certificates of this control plane" "See the messages above."
  command=$(kubeadm token create --print-join-command) || die "${EXIT_FAILED}" "kubeadm made no token" "See the messages above."
  print_output_of printf '%s --control-plane --certificate-key %s --apiserver-advertise-address %s --node-name %s --cri-socket %s\n' \
    "${command%"${command##*[![:space:]]}"}" "${key##*$'\n'}" "${address}" "${JOINING_HOST}" "${CONF[RUNTIME_ENDPOINT]}"
}
