# shellcheck shell=bash
# Commands that run in a helper container.

readonly HELPER_CONTAINER=bundlegen-etcd

# Only the temporary etcd that creates a member's WAL has this flag.
readonly TEMPORARY_ETCD_FLAG=--listen-client-urls=http://127.0.0.1:0

# Runs a command in a temporary helper container.
# Arguments: the image; the network, none or host; a space-separated list of directories to bind-mount, each as DIR:rw
#   or DIR:ro; the command and its arguments.
run_in_image() {
  require_effect temporary-etcd
  local image=$1 network=$2 mounts=$3 command=$4 mount
  local -a options=()
  shift 4
  if is_runtime crio; then
    for mount in ${mounts}; do
      options+=(--volume "${mount%:*}:${mount}")
    done
    # An SELinux label would deny the container access to the mounted directories.
    run_podman "${TRANSFER_TIME_LIMIT}" run --rm --name "${HELPER_CONTAINER}" --pull never \
      --network "${network}" --security-opt label=disable "${options[@]}" --entrypoint "${command}" "${image}" "$@"
  else
    for mount in ${mounts}; do
      options+=(--mount "type=bind,src=${mount%:*},dst=${mount%:*},options=rbind:${mount##*:}")
    done
    if [[ ${network} != none ]]; then
      options+=(--net-host)
    fi
    get_full_image_name "${image}" image
    run_containerd_container "${TRANSFER_TIME_LIMIT}" --rm "${options[@]}" "${image}" \
      "${HELPER_CONTAINER}" "${command}" "$@"
  fi
}

# Stops and deletes the helper container, including one that a killed run left behind and that may still be writing.
remove_helper_container() {
  require_effect leftovers
  is_live_system || return 0
  remove_container "${HELPER_CONTAINER}"
  kill_temporary_etcd
}

# Kills the temporary etcd on the member's data, if there is one. It never exits by itself, and it outlives both a
# killed run and a container runtime that is stopped, and therefore cannot delete it.
kill_temporary_etcd() {
  require_effect leftovers
  local pid
  local -a argv
  is_live_system || return 0
  for pid in $(list_etcd_pids); do
    mapfile -d '' -t argv 2> /dev/null < "/proc/${pid}/cmdline" || continue
    if [[ " ${argv[*]} " == *" ${TEMPORARY_ETCD_FLAG} "* ]]; then
      kill -KILL "${pid}" 2> /dev/null || true
    fi
  done
}
