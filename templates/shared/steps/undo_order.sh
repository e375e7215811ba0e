# shellcheck shell=bash
# The order of a rollback. A thing returns before anything names it, and goes only after everything that names it, so
# that the Pods would start after a power cut at any step:
#   1. Deleted files return.
#   2. The other entries are reversed, newest first. That removes units, and restores what names a new file or image.
#   3. The role restores its Pod manifest.
#   4. New files go: certificates, kubelet's configuration, commands and binaries.
#   5. New images go. That is slow, so the Pod is restarted first.

FILES_TO_REMOVE=()  # The paths of step 4.
DIRS_TO_REMOVE=()   # The directories that may be empty after that, innermost first.
IMAGES_TO_REMOVE=() # The images of step 5.

# Sorts the loaded journal entries into the steps above. Call it after the last change to ORIGINAL_FILES.
# Globals: leaves the entries of steps 1 and 2 in UNDO_LINES, and sets the arrays above.
order_undo_entries() {
  local entry path index
  local -a first_entries=() other_entries=()
  FILES_TO_REMOVE=() DIRS_TO_REMOVE=() IMAGES_TO_REMOVE=()
  for entry in "${UNDO_LINES[@]}"; do
    path=${entry##* }
    case ${entry%% *} in
      image)
        IMAGES_TO_REMOVE+=("${path}")
        continue
        ;;
      tag)
        # The name was there before this older journal, even if a later run had to import it again.
        for index in "${!IMAGES_TO_REMOVE[@]}"; do
          if [[ ${entry} == "tag ${IMAGES_TO_REMOVE[index]} "* ]]; then
            unset 'IMAGES_TO_REMOVE[index]'
          fi
        done
        ;;
      folder) DIRS_TO_REMOVE+=("${path}") ;;
      file | absent)
        if [[ ${ORIGINAL_FILES[${path}]-} == absent ]] && can_be_named "${path}" "${ROOT}${path}"; then
          FILES_TO_REMOVE+=("${path}")
          continue
        elif [[ ! -e ${ROOT}${path} ]] && can_be_named "${path}" "${ORIGINAL_FILES[${path}]-}"; then
          first_entries+=("${entry}")
          continue
        fi
        ;;
      *) ;;
    esac
    other_entries+=("${entry}")
  done
  UNDO_LINES=("${first_entries[@]}" "${other_entries[@]}")
}

# Tests whether a unit or a Pod manifest can depend on a file. Units and manifests are found by their directory instead.
# Arguments: the file's path on the host; a file with its content.
can_be_named() {
  local path=$1 content=$2
  case ${path} in
    "${CONF[STATE_DIR]}"/* | "${POD_MANIFEST%/*}"/* | */kube-apiserver.yaml) return 1 ;;
    # The Kubernetes guide keeps kubelet's configuration among the drop-ins.
    /etc/systemd/system/*) grep -qsx 'kind: KubeletConfiguration' -- "${content}" ;;
    *) return 0 ;;
  esac
}

# Does step 4, unless an earlier step has failed. What was restored is flushed first, because it may be on another file
# system than what is removed.
remove_new_files() {
  local path
  ((ROLLBACK_ERROR_COUNT == 0 && ${#FILES_TO_REMOVE[@]} + ${#IMAGES_TO_REMOVE[@]} > 0)) || return 0
  flush_restored_files || return 0
  for path in "${FILES_TO_REMOVE[@]}"; do
    restore_original_file "${path}"
  done
  for path in "${DIRS_TO_REMOVE[@]}"; do
    remove_empty_dir "${path}"
  done
}

# Does step 5, unless an earlier step has failed. An image stays if a Pod still needs it, as it does if the change had
# to import the previous image again, or if kubeadm has upgraded a control plane since.
remove_new_images() {
  local image needed_images
  if ((ROLLBACK_ERROR_COUNT > 0 || ${#IMAGES_TO_REMOVE[@]} == 0)) || ! is_live_system \
    || is_runtime_removed_by_rollback; then
    return 0
  fi
  needed_images=$(list_needed_pod_images)
  for image in "${IMAGES_TO_REMOVE[@]}"; do
    if ! is_one_of_images "${image}" "${needed_images}"; then
      undo_import "${image}"
    elif [[ ${image} != sha256:* ]]; then
      log_info "  kept the image ${image}, because a Pod on this host needs it"
    fi
  done
}

# Prints the images that the static Pods of this host need with the installed files, one per line.
list_needed_pod_images() {
  local manifest has_pod=no
  for manifest in "${POD_MANIFEST%/*}"/* /etc/kubernetes/kube-apiserver.yaml; do
    if [[ -f ${manifest} ]]; then
      manifest_image "${manifest}"
      has_pod=yes
    fi
  done
  if [[ ${has_pod} == yes ]] && has_managed_binaries; then
    print_bundled_sandbox_image "${CONTAINERD_CONFIG}"
  elif [[ ${has_pod} == yes ]]; then
    sandbox_image
  fi
}

# Tests whether a name or an ID stands for one of some images.
# Arguments: the name or ID; the names of the images, separated by white space.
is_one_of_images() {
  local image=$1 name
  for name in $2; do
    get_full_image_name "${name}" name
    if [[ ${image} == "${name}" ]]; then
      return 0
    elif [[ ${image} == sha256:* ]] && has_runtime_image_with_id "${image}" "${name}"; then
      return 0
    fi
  done
  return 1
}
