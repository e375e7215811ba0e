# shellcheck shell=bash
# Unpacking of the bundle's binaries, and removal of the state that containerd and kubelet create.

# Unpacks binaries into a temporary directory, in parallel. The caller must verify them.
# The directory is on the file system of their destination, so that installing them is only a rename.
# Arguments: the binaries' destinations.
# Globals: UNPACKED_BINARIES_DIR
# Returns: 1 if the directory cannot be created.
unpack_binaries() {
  require_effect unpack
  local path parent
  local -a jobs=()
  find_nearest_existing_dir "${ROOT}${BINARY_DIR%/*}" parent
  at_exit remove_unpacked_binaries
  UNPACKED_BINARIES_DIR=$(mktemp -d "${parent}bundlegen-unpack.$$.XXXXXXXX" 2> /dev/null) || return 1
  for path in "$@"; do
    read_item "${path}" > "${UNPACKED_BINARIES_DIR}/${path##*/}" 2> /dev/null 9>&- &
    jobs+=("$!")
  done
  wait "${jobs[@]}" || true
}

# Makes the unpacked binaries executable and puts them first on the PATH. Call it only after verifying them.
# Globals: PATH, TOOL_VERSIONS
activate_unpacked_binaries() {
  require_effect unpack
  chmod 0755 -- "${UNPACKED_BINARIES_DIR}"/*
  if is_live_system; then
    PATH=${UNPACKED_BINARIES_DIR}:${PATH}
    # Without this option, bash would keep looking for a binary here after it has been installed.
    shopt -s checkhash
  fi
  TOOL_VERSIONS=()
}

# Deletes the binaries that were unpacked but not installed.
# Globals: UNPACKED_BINARIES_DIR, TOOL_VERSIONS
remove_unpacked_binaries() {
  require_effect unpack
  if [[ -n ${UNPACKED_BINARIES_DIR} ]]; then
    rm -rf -- "${UNPACKED_BINARIES_DIR}"
  fi
  UNPACKED_BINARIES_DIR=''
  TOOL_VERSIONS=()
}

# Stops and deletes all of kubelet's containers. They would otherwise outlive containerd. Errors are ignored.
remove_pod_containers() {
  require_effect runtime
  local container mount_point
  for container in $(list_containers || true); do
    kube_ctr tasks delete --force "${container}" > /dev/null 2>&1 || true
    kube_ctr containers delete "${container}" > /dev/null 2>&1 || true
  done
  # Each Pod has a tmpfs for /dev/shm, which containerd unmounts only when kubelet removes the Pod.
  while read -r _ mount_point _; do
    if [[ ${mount_point} == /run/containerd/io.containerd.grpc.v1.cri/sandboxes/*/shm ]]; then
      umount -- "${mount_point}" 2> /dev/null || true
    fi
  done <<< "$(< /proc/self/mounts)"
}

# Deletes the contents of one of RUNTIME_STATE_DIRS. They are kept, with a warning, if they may include other data.
# Arguments: the directory.
# Returns: 1, after printing an error, if the directory is not one of those.
clear_runtime_state_dir() {
  require_effect runtime
  local dir=$1 reason
  if [[ " ${RUNTIME_STATE_DIRS[*]} " != *" ${dir} "* ]]; then
    report_rollback_error "refusing to delete ${dir}, which does not belong to containerd or kubelet"
    return 1
  fi
  if ! is_live_system || [[ ! -d ${dir} ]]; then
    return 0
  fi
  if reason=$(explain_runtime_state_in_use "${dir}"); then
    warn "${dir} was not deleted, because ${reason}"
    return 0
  fi
  rm -rf --one-file-system -- "${dir:?}"/{,.[!.]}* || warn "cannot delete everything in ${dir}"
  if [[ ${dir} == "${CONF[CONTAINERD_ROOT]}" ]]; then
    clear_import_mark || true
  fi
}

# Prints why one of RUNTIME_STATE_DIRS must not be deleted.
# Arguments: the directory.
# Returns: 1 if it can be deleted.
explain_runtime_state_in_use() {
  local dir=$1 real_dir path
  real_dir=$(readlink -f -- "${dir}")
  for path in "${CONF[DATA_DIR]-}" "${CONF[BACKUP_DIR]-}"; do
    [[ -n ${path} ]] || continue
    if [[ $(run_detached "${PATH_READ_TIME_LIMIT}" resolve_path "${path}")/ == "${real_dir}"/* ]]; then
      printf 'it contains %s' "${path}"
      return 0
    fi
  done
  # A mount in /run/containerd is the root of a container that is still running, and that needs all directories.
  while read -r _ path _; do
    if [[ ${path} == "${real_dir}"/* || ${path} == /run/containerd/* ]]; then
      printf '%s is still mounted' "${path}"
      return 0
    fi
  done < /proc/self/mounts
  return 1
}
