# shellcheck shell=bash
# Temporary containers.

# Runs `ctr run` with the OCI runtime of the Pods, which ctr does not read from containerd's configuration. If that
# runtime is missing, ctr keeps its own default, so that a member can still save a snapshot.
# Arguments: the time limit in seconds, or 0; those of `ctr run`.
run_containerd_container() {
  local seconds=$1 binary
  local -a options=()
  get_runtime_setting BinaryName binary
  if find_missing_oci_runtime > /dev/null; then
    options=()
  elif [[ ${RUNTIME_SETTINGS[runtime_type]:-io.containerd.runc.v2} != io.containerd.runc.v2 ]]; then
    options=("--runtime=${RUNTIME_SETTINGS[runtime_path]:-${RUNTIME_SETTINGS[runtime_type]}}")
  elif [[ -n ${binary} ]]; then
    # ctr accepts this option only if the runtime is named by its type (containerd, cmd/ctr/commands).
    options=("--runc-binary=${binary}")
  elif [[ -n ${RUNTIME_SETTINGS[runtime_path]-} ]]; then
    options=("--runtime=${RUNTIME_SETTINGS[runtime_path]}")
  fi
  if [[ ${RUNTIME_SETTINGS[NoPivotRoot]-} == true ]]; then
    options+=(--no-pivot)
  fi
  kube_ctr --timeout "${seconds}s" run "${options[@]}" "${@:2}"
}

# Stops and deletes the named container. Errors are ignored.
remove_container() {
  local name=$1
  if is_runtime crio; then
    # `rm` alone would allow ten seconds for a graceful stop, and it has no --time option before podman 4.0.
    run_podman 30 kill "${name}" > /dev/null 2>&1 || true
    run_podman 30 rm --force "${name}" > /dev/null 2>&1 || true
  else
    kube_ctr tasks delete --force "${name}" > /dev/null 2>&1 || true
    if ! kube_ctr containers delete "${name}" > /dev/null 2>&1; then
      # A run that was killed before the container was created leaves only its file system snapshot.
      kube_ctr snapshots remove "${name}" > /dev/null 2>&1 || true
    fi
  fi
}

# Prints the IDs of all containers in containerd, one per line.
# Returns: 1 if containerd does not respond.
list_containers() {
  kube_ctr containers list --quiet 2> /dev/null
}
