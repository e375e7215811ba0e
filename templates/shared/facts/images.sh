# shellcheck shell=bash
# Container images in the runtime and in the bundle.

RUNTIME_RETRIES_LEFT=40 # Shared by all calls of wait_for_runtime, so that one run waits 20 seconds in total.

# The pairs DIGEST=ID that this run has seen, each surrounded by spaces. A digest always stands for the same content.
RESOLVED_IMAGE_DIGESTS=' '

# Runs ctr with the containerd namespace and the snapshotter that Pods use.
# Arguments: passed to ctr. A leading --timeout option replaces the default time limit, and 0 disables it.
# Returns: ctr's status, or 1 at once if the socket is missing (ctr would wait ten seconds for it).
kube_ctr() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://}
  local -x CONTAINERD_SNAPSHOTTER
  [[ -S ${socket} ]] || return 1
  if has_managed_binaries; then
    CONTAINERD_SNAPSHOTTER=${CONF[CONTAINERD_SNAPSHOTTER]}
  elif [[ " $* " == *' '@(run|snapshots|import)' '* ]]; then
    # Only these commands need it, and reading the configuration takes a process.
    get_runtime_setting snapshotter CONTAINERD_SNAPSHOTTER
  fi
  # From containerd 2.2, ctr would print a deprecation warning on every call on a host with cgroup v1.
  CONTAINERD_SUPPRESS_DEPRECATION_WARNINGS=true \
    ctr --timeout "${COMMAND_TIME_LIMIT}s" --address "${socket}" --namespace k8s.io "$@"
}

# Prints the directory in which the container runtime stores images. For the host's own containerd, it is the default.
image_store_dir() {
  local root=''
  if is_runtime crio; then
    if is_live_system; then
      get_runtime_setting root root
    fi
    printf '%s' "${root:-/var/lib/containers}"
  else
    printf '%s' "${CONF[CONTAINERD_ROOT]}"
  fi
}

# Prints the command that imports an image archive into the container runtime, for use in hints.
import_command() {
  if is_runtime crio; then
    printf '%s load --input FILE' "$(print_podman_command)"
  else
    printf '%s' "${SUDO}ctr -n k8s.io images import FILE"
  fi
}

# Prints the command that pulls the given image into the container runtime, for use in hints.
pull_command() {
  local name=$1
  if is_runtime crio; then
    printf '%s pull %s' "$(print_podman_command)" "${name}"
  else
    get_full_image_name "${name}" name
    printf '%s' "${SUDO}ctr -n k8s.io images pull ${name}"
  fi
}

# Lists the images that the bundle names.
# Arguments: optional archive path, such as images/etcd.tar, to list only the images in that archive.
# Outputs: one line "ID NAME" per image.
list_bundled_images() {
  local selected_archive=${1-} archive
  local -a words
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if [[ ${archive} == "${selected_archive:-${archive}}" && -n ${ITEM_IMAGES[${archive}]} ]]; then
      read -r -a words <<< "${ITEM_IMAGES[${archive}]}"
      printf '%s %s\n' "${words[@]}"
    fi
  done
}

# Gets an image name in the fully qualified form that runtimes store. The default registry is Docker Hub.
# Arguments: image name, result variable.
get_full_image_name() {
  local _name=$1 _result=$2 _registry=${1%%/*} _repository=${1#*/}
  if [[ ${_name} != */* || (${_registry} != localhost && ${_registry} != *[.:]*) ]]; then
    _registry=docker.io
    _repository=${_name}
  fi
  if [[ ${_registry} == docker.io && ${_repository} != */* ]]; then
    _repository=library/${_repository}
  fi
  printf -v "${_result}" '%s/%s' "${_registry}" "${_repository}"
}

# Prints the path of the first archive that contains an image.
# Arguments: image name.
# Returns: 1 if the bundle names no such archive.
find_archive_of_image() {
  local name=$1 archive
  get_full_image_name "${name}" name
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if [[ "${ITEM_IMAGES[${archive}]} " == *" ${name} "* ]]; then
      printf '%s' "${archive}"
      return 0
    fi
  done
  return 1
}

# Tests whether an install would import an image, or else fail the check `image-file` because of it.
# Arguments: image name.
has_bundled_image() {
  local name=$1 archive
  archive=$(find_archive_of_image "${name}") || return 1
  [[ -n ${ITEM_SOURCE[${archive}]-} ]] || is_archive_required "${archive}"
}

# Tests whether an install must not go ahead without an archive. kubelet deletes unused images, so an archive that an
# earlier change has delivered is required only by a new runtime, or if etcd could not start without it.
# Arguments: archive path.
is_archive_required() {
  local archive=$1 name status
  if has_archive_images "${archive}"; then
    return 1
  elif [[ ${ITEM_PLACE[${archive}]} != host ]] || { has_managed_binaries && [[ ! -e ${CONTAINERD_UNIT} ]]; }; then
    return 0
  fi
  for name in ${CONF[ETCD_IMAGE]-} ${CONF[PAUSE_IMAGE]-}; do
    status=0
    has_runtime_image "${name}" || status=$?
    if ((status == 1)) && [[ $(find_archive_of_image "${name}") == "${archive}" ]]; then
      return 0
    fi
  done
  return 1
}

# Looks up an image's digest in the container runtime. CRI-O reports the image ID, and containerd the manifest digest.
# Arguments: image name, result variable.
# Returns: 1 if the runtime has no image with that name, 2 if the runtime did not respond.
get_image_digest() {
  local _name=$1 _result=$2 _digest='' _status=0
  if is_runtime crio; then
    _digest=sha256:$(run_podman "${COMMAND_TIME_LIMIT}" image inspect --format '{{.Id}}' "${_name}" 2> /dev/null) \
      || _status=$?
    # A podman that ignores SIGTERM at its time limit is killed, which gives a status above 128.
    if ((_status == TIMEOUT_STATUS || _status > 128)); then
      return 2
    fi
    ((_status == 0)) || return 1
  else
    # The first line holds the column headings.
    {
      read -r _ || return 2
      read -r _ _ _digest _ || return 1
    } < <(kube_ctr images list "name==${_name}" 2> /dev/null)
  fi
  [[ -n ${_digest} ]] && printf -v "${_result}" '%s' "${_digest}"
}

# Prints the digest of an image in the container runtime.
# Arguments: image name.
# Returns: the same statuses as get_image_digest.
image_digest() {
  local name=$1 digest
  get_image_digest "${name}" digest && printf '%s' "${digest}"
}

# Tests whether the runtime has an image with both this ID and this name. The name alone is not enough, because a tag
# can be moved to another image.
# Arguments: image ID, image name.
# Globals: adds to RESOLVED_IMAGE_DIGESTS.
has_runtime_image_with_id() {
  local image_id=$1 name=$2 digest
  get_image_digest "${name}" digest || return 1
  if is_runtime crio; then
    [[ ${digest} == "${image_id}" ]]
  elif [[ ${RESOLVED_IMAGE_DIGESTS} != *" ${digest}=${image_id} "* ]]; then
    has_image_id "${digest}" "${image_id}" || return 1
    RESOLVED_IMAGE_DIGESTS+="${digest}=${image_id} "
  fi
}

# Tests whether the runtime has an image with the given name.
# Arguments: image name.
# Returns: 0 if it has, 1 if it has not, 2 if the runtime could not be queried.
has_runtime_image() {
  local name=$1 matches
  if has_managed_binaries && [[ ! -e ${CONTAINERD_UNIT} ]]; then
    return 1
  elif has_command crictl; then
    matches=$(crictl --runtime-endpoint "${CONF[RUNTIME_ENDPOINT]}" --image-endpoint "${CONF[RUNTIME_ENDPOINT]}" \
      images --quiet "${name}" 2> /dev/null) || return 2
  elif is_runtime crio; then
    matches=$(run_podman "${COMMAND_TIME_LIMIT}" images --quiet "${name}" 2> /dev/null) || return 2
  else
    get_full_image_name "${name}" name
    matches=$(kube_ctr images list --quiet "name==${name}" 2> /dev/null) || return 2
  fi
  [[ -n ${matches} ]]
}

# Works like has_runtime_image, for a check. It does not accept podman's answer unless that is about CRI-O's store.
confirm_runtime_image() {
  local name=$1
  if is_runtime crio && ! has_command crictl && ! has_podman_access_to_store; then
    return 2
  fi
  has_runtime_image "${name}"
}

# Tests whether podman is known to use CRI-O's image store. Other users than root have stores of their own.
has_podman_access_to_store() {
  ((EUID == 0)) && has_runtime_settings
}

# Prints the names of all images in the container runtime, one per line.
# Returns: 1 if the runtime could not be queried.
list_runtime_images() {
  if is_runtime crio; then
    has_podman_access_to_store \
      && run_podman "${COMMAND_TIME_LIMIT}" images --format '{{.Repository}}:{{.Tag}}' 2> /dev/null
  else
    kube_ctr images list --quiet 2> /dev/null
  fi
}

# Prints an image of the bundle, or else of the runtime, that has another tag or registry than the given one.
# Arguments: image name.
# Returns: 1 if there is none.
find_similar_image() {
  local repository=${1##*/} name
  while read -r name _; do
    if [[ ${name} != "$1" && ${name} == */"${repository%%[:@]*}":[!\<]* ]]; then
      printf '%s' "${name}"
      return 0
    fi
  done < <(list_bundled_images | sed -E 's/^[^ ]+ //' && list_runtime_images)
  return 1
}

# Tests whether the bundle's runtime endpoint belongs to the given runtime.
# Arguments: `containerd` or `crio`.
is_runtime() {
  local name=$1
  [[ ${CONF[RUNTIME_ENDPOINT]} == *"${name}"* ]]
}

# Prints the systemd unit of the container runtime.
print_runtime_unit() {
  if is_runtime crio; then
    printf crio.service
  else
    printf containerd.service
  fi
}

# Prints the last error with which the container runtime has exited, or has started without its CRI plugin.
# Returns: 1 if it has logged none since it last started successfully.
find_runtime_start_error() {
  local line error='' has_exited=no
  while IFS= read -r line; do
    if [[ ${line} =~ ^(containerd|panic):\ |level=fatal|Failed\ at\ step|^Dependency\ failed ]]; then
      error=${line} has_exited=yes
    elif [[ ${line} == *'failed to load plugin'*.cri[.\"\ ]* ]]; then
      error=${line} has_exited=no
    elif [[ ${line} == *'msg="starting containerd"'* && ${has_exited} == no ]]; then
      error=''
    elif [[ ${line} == *'containerd successfully booted'* && ${has_exited} == yes ]]; then
      # In a crash loop, the error stays valid during the next start.
      error='' has_exited=no
    fi
  done < <(journalctl --unit "$(print_runtime_unit)" --boot --lines 500 --no-pager --output cat 2> /dev/null || true)
  [[ -n ${error} ]] || return 1
  error=${error#time=* }
  error=${error//[\\\"]/}
  printf '%s' "${error:0:300}" | tr -c '[:print:]' '?'
}

# Prints the name of the tool that imports and runs images: podman for CRI-O, otherwise ctr.
get_image_tool() {
  if is_runtime crio; then
    printf podman
  else
    printf ctr
  fi
}

# Tests whether an image import was started but not flushed to disk. Its images may be damaged.
has_unfinished_import() {
  [[ -f ${HOST_STATE_DIR}/importing ]]
}

# Tests whether an unfinished import includes the given image.
# Arguments: image ID, image name.
is_in_unfinished_import() {
  local image_id=$1 name=$2
  has_unfinished_import && grep -qxF -- "image ${image_id} ${name}" "${HOST_STATE_DIR}/importing"
}

# Tests whether the container runtime has every named image of the given archive, and none is from an unfinished import.
has_archive_images() {
  local archive=$1 image_id name
  while read -r image_id name; do
    if is_in_unfinished_import "${image_id}" "${name}"; then
      return 1
    fi
  done < <(list_bundled_images "${archive}")
  has_archive_image_names "${archive}"
}

# Tests whether the container runtime lists every named image of the given archive.
# An archive may list one name for several architectures; any one of those images is enough.
has_archive_image_names() {
  local archive=$1 image_id name
  local -A is_present=()
  while read -r image_id name; do
    if [[ ${is_present[${name}]-no} == yes ]] || has_runtime_image_with_id "${image_id}" "${name}"; then
      is_present[${name}]=yes
    else
      is_present[${name}]=no
    fi
  done < <(list_bundled_images "${archive}")
  [[ ${is_present[*]} == *yes* && ${is_present[*]} != *no* ]]
}

# Waits until containerd responds, for example while systemd restarts it after a crash. CRI-O is not waited for.
# Globals: RUNTIME_RETRIES_LEFT
# Returns: 1 if containerd does not respond in time, if it is stopped, or if ctr is not installed.
wait_for_runtime() {
  local started_at now
  if is_runtime crio; then
    return 0
  fi
  get_uptime_seconds started_at
  until kube_ctr images list --quiet > /dev/null 2>&1; do
    # A containerd that hangs makes each attempt last until its time limit.
    get_uptime_seconds now
    if ((RUNTIME_RETRIES_LEFT-- <= 0 || now - started_at > COMMAND_TIME_LIMIT)) || ! has_command ctr \
      || is_unit_stopped containerd.service; then
      return 1
    fi
    sleep 0.5
  done
}
