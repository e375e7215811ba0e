# shellcheck shell=bash
# The tools of the etcd image, which run in a temporary container.
#
# The binary in etcd's own container is not used: etcd could have modified it, and it is unavailable while etcd is down.
# Each container is named after the process that started it, so several can run at once.

readonly ETCDCTL_CONTAINER_PREFIX=bundlegen-etcdctl-
readonly ETCDCTL_CONTAINER=${ETCDCTL_CONTAINER_PREFIX}$$

ETCDCTL_READ_ONLY_FILES=() # Further files that the container may read, such as the user's own certificates.

# Runs a binary of the etcd image.
# The container's file system is read-only, so that a file cannot be saved there by mistake and then get lost.
# Arguments: `none`, `pipe` or `terminal` for its standard input; a directory that it may write to, or an empty string;
#   the name of the binary, and its arguments.
run_etcd_tool() {
  require_effect etcdctl
  local status=0
  remove_etcdctl_containers
  at_exit remove_etcdctl_containers
  # Bash handles a signal during `wait`, but not while a command runs in the foreground.
  connect_etcdctl_streams "$@" <&0 9>&- &
  wait "$!" || status=$?
  return "${status}"
}

# Runs the container with the requested kind of standard input.
# Arguments: the same as run_etcd_tool.
connect_etcdctl_streams() {
  require_effect etcdctl
  local input=$1
  if [[ ${input} == terminal ]]; then
    start_etcdctl_container "$@"
    return "$?"
  fi
  # ctr hangs if its output is closed early, as by `head`, so the second cat discards the rest.
  start_etcdctl_container "$@" < <(forward_etcdctl_input "${input}" 2> /dev/null) \
    | { cat 2> /dev/null || cat > /dev/null; }
}

# Copies standard input to standard output if etcdctl needs it. The output stays open until the container exists,
# because ctr misses an end of input that arrives earlier (containerd, cmd/ctr/commands/tasks/tasks_unix.go).
# Arguments: `none` or `pipe`.
forward_etcdctl_input() {
  require_effect etcdctl
  local input=$1 attempt
  [[ ${input} == pipe ]] || return 0
  cat || return 0
  if is_runtime crio; then
    return 0
  fi
  for ((attempt = 0; attempt < 300; attempt++)); do
    if [[ ! -d /proc/$$ || $(kube_ctr tasks list) =~ ${ETCDCTL_CONTAINER}\ +[0-9]+\ +RUNNING ]]; then
      return 0
    fi
    sleep 0.1
  done
}

# Starts the container and waits for it to exit.
# Arguments: the same as run_etcd_tool.
start_etcdctl_container() {
  require_effect etcdctl
  local input=$1 writable_dir=$2 tool=$3 image='' mount
  local -a options=(--rm) bind_mounts=("${CONF[PKI_DIR]}/etcd:ro" "${ETCDCTL_READ_ONLY_FILES[@]/%/:ro}")
  shift 3
  if [[ -f ${POD_MANIFEST} ]]; then
    capture_first_line image manifest_image "${POD_MANIFEST}"
  fi
  if [[ -z ${image} ]]; then
    get_etcd_image image
  fi
  if [[ -n ${writable_dir} ]]; then
    bind_mounts=("${writable_dir}:rw" "${bind_mounts[@]}")
  fi
  if [[ ${input} == terminal ]]; then
    options+=(--tty)
  fi
  if is_runtime crio; then
    for mount in "${bind_mounts[@]}"; do
      options+=(--volume "${mount%:*}:${mount}")
    done
    load_podman_options
    add_podman_runtime_option
    podman "${PODMAN_OPTIONS[@]}" run "${options[@]}" --interactive --read-only --read-only-tmpfs=false \
      --name "${ETCDCTL_CONTAINER}" --pull never --network host --security-opt label=disable --entrypoint "${tool}" \
      "${image}" "$@"
  else
    for mount in "${bind_mounts[@]}"; do
      options+=(--mount "type=bind,src=${mount%:*},dst=${mount%:*},options=rbind:${mount##*:}")
    done
    # etcdctl has its own time limits, and `watch` runs until it is interrupted.
    get_full_image_name "${image}" image
    run_containerd_container 0 "${options[@]}" --read-only --net-host "${image}" \
      "${ETCDCTL_CONTAINER}" "${tool}" "$@"
  fi
}

# Stops and deletes this run's etcdctl container, and those that killed runs left behind.
remove_etcdctl_containers() {
  require_effect etcdctl
  local names name pid
  if is_runtime crio; then
    names=$(run_podman "${COMMAND_TIME_LIMIT}" ps --all --format '{{.Names}}' 2> /dev/null) || true
  else
    # A run that was killed before the container was created leaves only its file system snapshot.
    names=$(kube_ctr snapshots list 2> /dev/null) || true
  fi
  while read -r name _; do
    [[ ${name} =~ ^${ETCDCTL_CONTAINER_PREFIX}([0-9]+)$ ]] || continue
    pid=${BASH_REMATCH[1]}
    if [[ ${pid} == "$$" || ! -d /proc/${pid} ]]; then
      remove_container "${name}"
    fi
  done <<< "${names}"
}
