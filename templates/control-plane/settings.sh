# shellcheck shell=bash
# The `settings` check, which compares a running control plane with the bundle's kubeadm configuration.
#
# The switch changes only the API server's etcd flags. But it also uploads that configuration, from which the next
# `kubeadm upgrade` or `kubeadm join` generates the manifests.

readonly COMPONENTS=(kube-apiserver kube-controller-manager kube-scheduler)
readonly STORED_CONFIG_QUERY=(--namespace kube-system get configmap kubeadm-config
  --output 'jsonpath={.data.ClusterConfiguration}')

# Checks that kubeadm would keep every setting of this control plane.
check_settings() {
  local component output
  if ((EUID != 0)) || has_unusable_binaries || ! has_command kubeadm; then
    pass_check_by_default settings "skipped: it needs root and kubeadm"
    return 0
  fi
  create_private_dir
  if ! output=$(generate_control_plane_manifests 2>&1); then
    fail_check "kubeadm cannot generate the manifests from this bundle's configuration: ${output}" \
      "$(print_settings_hint)"
    return 0
  fi
  for component in "${COMPONENTS[@]}"; do
    compare_component "${component}"
  done
  # `stop` has compared the stored configuration while that was possible.
  if has_api_server_manifest; then
    compare_stored_configuration
  fi
  pass_check_by_default settings "the specification keeps every setting of this control plane"
}

# Makes kubeadm write its manifests to the private directory, which is mounted over kubelet's for kubeadm alone.
generate_control_plane_manifests() {
  local config_file
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config_file
  mkdir -p -- "${PRIVATE_TMP_DIR}/manifests"
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- \
    bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase control-plane all --config "$3" > /dev/null' \
    kubeadm "${PRIVATE_TMP_DIR}/manifests" "${API_SERVER_MANIFEST%/*}" "${config_file}"
}

# Records a failure if kubeadm would drop or change a setting of a component, and a warning if it would add one.
# Only names are reported, because the values may be secrets.
# Arguments:
#   The component's name.
compare_component() {
  local component=$1 manifest=${API_SERVER_MANIFEST%/*}/$1.yaml name value problems='' additions=''
  local -A current=() generated=()
  if [[ ${component} == kube-apiserver ]]; then
    manifest=$(print_api_server_manifest_path)
  fi
  [[ -f ${manifest} ]] || return 0
  while IFS=$'\t' read -r name value; do
    generated[${name}]+=${value}$'\n'
  done < <(list_pod_settings "${PRIVATE_TMP_DIR}/manifests/${component}.yaml")
  while IFS=$'\t' read -r name value; do
    current[${name}]+=${value}$'\n'
  done < <(list_pod_settings "${manifest}")
  while read -r name; do
    if [[ -z ${name} || ${current[${name}]-} == "${generated[${name}]-}" ]]; then
      continue
    elif [[ -z ${current[${name}]-} ]]; then
      additions+=" ${name},"
    elif [[ -z ${generated[${name}]-} ]]; then
      problems+=" lose ${name},"
    else
      problems+=" change ${name},"
    fi
  done < <(printf '%s\n' "${!current[@]}" "${!generated[@]}" | sort -u)
  if [[ -n ${problems} ]]; then
    fail_check "with this specification, ${component} would${problems%,}" \
      "The current values are in ${manifest}."$'\n'"$(print_settings_hint)"
  elif [[ -n ${additions} ]]; then
    warn_check "the next kubeadm upgrade will add to ${component}:${additions%,}"
  fi
}

# Prints the image, flags, environment and volumes of a static Pod, one per line: the name, a tab, and the value.
# It leaves out what the switch replaces, and the proxy variables, which kubeadm copies from its own environment.
# Arguments:
#   The manifest.
list_pod_settings() {
  local manifest=$1 path value name
  local -A fields=()
  while IFS=$'\t' read -r path value; do
    fields[${path}]=${value}
  done < <(flatten_yaml < "${manifest}")
  for path in "${!fields[@]}"; do
    value=${fields[${path}]}
    case ${path} in
      spec.containers.*.image) printf 'its image or version\t%s\n' "${value}" ;;
      spec.containers.*.command.* | spec.containers.*.args.*)
        if [[ ${value} == --* && ${value} != --etcd-@(servers|cafile|certfile|keyfile)=* ]]; then
          printf '%s\t%s\n' "${value%%[= ]*}" "$(resolve_path "${value#*=}")"
        fi
        ;;
      spec.containers.*.env.*.name)
        if [[ ${value,,} != *_proxy ]]; then
          printf 'the variable %s\t%s\n' "${value}" "${fields[${path%.name}.value]-}"
        fi
        ;;
      *) ;;
    esac
  done | sort
  while IFS=$'\t' read -r name path value; do
    if [[ ${name} != etcd-certs-* ]]; then
      printf 'the volume at %s\t%s\n' "$(resolve_path "${path}")" "$(resolve_path "${value}")"
    fi
  done < <(list_pod_mounts "${manifest}")
}

# Prints a value, with symbolic links resolved if it is the path of an existing file. kubespray keeps the certificates
# in another directory, to which /etc/kubernetes/pki is a link.
resolve_path() {
  local value=$1
  if [[ ${value} == /* && -e ${value} ]]; then
    readlink -f -- "${value}"
  else
    printf '%s\n' "${value}"
  fi
}

# Records a failure if the upload would drop or change a field of the ClusterConfiguration that the cluster stores.
compare_stored_configuration() {
  local config_file stored uploaded setting problems=''
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config_file
  if ! is_api_server_ready; then
    warn_check "the cluster's kubeadm configuration was not compared, because the API server is not ready" \
      "Run the preflight again when the API server is ready."
    return 0
  elif ! has_command kubectl || ! write_local_kubeconfig; then
    fail_check "the cluster's kubeadm configuration cannot be read without kubectl and ${ADMIN_KUBECONFIG}" \
      "Install kubectl. If the file is missing, run: kubeadm init phase kubeconfig admin"
    return 0
  fi
  if ! stored=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubectl --kubeconfig "${PRIVATE_TMP_DIR}/admin.conf" \
    --cache-dir "${PRIVATE_TMP_DIR}/cache" "${STORED_CONFIG_QUERY[@]}" 2>&1); then
    fail_check "cannot read the cluster's kubeadm configuration: ${stored##*$'\n'}" \
      "If ${ADMIN_KUBECONFIG} has expired, run: kubeadm certs renew admin.conf"
    return 0
  fi
  # The migration fills in kubeadm's defaults, as the upload does.
  uploaded=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config migrate --old-config "${config_file}" \
    2> /dev/null | list_cluster_settings) || true
  while IFS= read -r setting; do
    if [[ $'\n'${uploaded}$'\n' != *$'\n'"${setting}"$'\n'* ]]; then
      problems+=" ${setting},"
    fi
  done < <(list_cluster_settings <<< "${stored}")
  if [[ -n ${problems} ]]; then
    fail_check "with this specification, the cluster's kubeadm configuration would lose${problems%,}" \
      "$(print_settings_hint)"
  fi
}

# Prints the fields of the kubeadm configuration on standard input as PATH=VALUE, without list positions. It leaves out
# what the switch replaces, and what the comparison of the manifests covers.
list_cluster_settings() {
  local path value
  while IFS=$'\t' read -r path value; do
    case ${path} in
      apiVersion | kind | kubernetesVersion | certificatesDir | etcd.* | *.timeoutForControlPlane) ;;
      *.extraArgs.* | *.extraVolumes.* | *.extraEnvs.value) ;;
      controlPlaneEndpoint) printf '%s=%s\n' "${path}" "${value%:"${DEFAULT_API_SERVER_PORT}"}" ;;
      *) printf '%s=%s\n' "${path}" "${value}" ;;
    esac
  done < <(flatten_yaml | sed -E 's/\.[0-9]+(\.[A-Za-z]+)?\t/\1\t/')
}

# Prints how to add settings to the specification.
print_settings_hint() {
  printf 'Copy the settings to kubernetesVersion, controlPlane.endpoint or controlPlane.clusterConfiguration.\n'
  printf 'A flag of the API server belongs in its apiServer.extraArgs, as {name: FLAG, value: "VALUE"}.\n'
  printf 'To show the stored ones: kubectl --kubeconfig %s %s\n' "${ADMIN_KUBECONFIG}" "${STORED_CONFIG_QUERY[*]}"
  print_rebuild_hint
}

# Prints how to build the first change again from an edited specification.
print_rebuild_hint() {
  printf 'Then, on the workstation: %s' "$(print_amend_command "${CONF[CHANGE]}")"
}
