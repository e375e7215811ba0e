# shellcheck shell=bash
# Trials of the container runtime's image store. Each one removes what it has created.

readonly TRIAL_CONTAINER=bundlegen-trial-$$

# Tests whether the file system of containerd's root directory can hold the root file system of a container.
# Outputs: the reason, if it cannot.
can_hold_image_store() {
  local parent dir output status=0
  find_nearest_existing_dir "${CONF[CONTAINERD_ROOT]}" parent
  if ! dir=$(mktemp -d "${parent}.bundlegen-trial.XXXXXXXX" 2> /dev/null); then
    printf 'it is not writable'
    return 1
  fi
  mkdir -- "${dir}"/{lower,upper,work,merged}
  : > "${dir}/lower/program"
  chmod 0700 -- "${dir}/lower/program"
  if [[ ${CONF[CONTAINERD_SNAPSHOTTER]} == native ]]; then
    # This snapshotter runs a container directly from a directory.
    output='it is mounted with noexec'
    [[ -x ${dir}/lower/program ]] || status=1
  else
    # The mount exists only in a mount namespace of its own. The kernel loads the overlay module on demand.
    output='overlayfs cannot use it as an upper layer'
    # shellcheck disable=SC2016 # The inner shell expands these arguments.
    run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- bash -c \
      'mount -t overlay -o "lowerdir=$1/lower,upperdir=$1/upper,workdir=$1/work" overlay "$1/merged" \
        && : > "$1/merged/program"' trial "${dir}" > /dev/null 2>&1 || status=1
  fi
  rm -rf -- "${dir}"
  if ((status != 0)); then
    printf '%s' "${output}"
  fi
  return "${status}"
}

# Starts a container from an image in the runtime's store, without a network, and removes it again.
# Arguments: the image; a command that exits at once. Without one, containerd starts the image's own command.
# Outputs: the last line of the tool's output, if the container does not start.
# Returns: 1 in that case.
try_container() {
  local image=$1 mode=--rm output status=0
  shift
  if (($# == 0)); then
    mode=--detach
  fi
  get_full_image_name "${image}" image
  if is_runtime crio; then
    output=$(run_podman "${COMMAND_TIME_LIMIT}" run --rm --name "${TRIAL_CONTAINER}" --pull never --network none \
      --read-only --security-opt label=disable --entrypoint "$1" "${image}" "${@:2}" 2>&1 < /dev/null 9>&-) || status=$?
  else
    output=$(run_containerd_container "${COMMAND_TIME_LIMIT}" "${mode}" --null-io --read-only "${image}" \
      "${TRIAL_CONTAINER}" "$@" 2>&1 < /dev/null 9>&-) || status=$?
  fi
  if [[ ${mode} == --detach ]] || ((status != 0)); then
    remove_container "${TRIAL_CONTAINER}"
  fi
  if ((status != 0)); then
    output=${output##*$'\n'}
    printf '%s' "${output:-it exited with status ${status}}"
    return 1
  fi
}
