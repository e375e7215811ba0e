# shellcheck shell=bash
# Changes to the container runtime's image store.

# Verifies a located image archive and imports it into the container runtime.
# The archive is first copied to a place where only root can write, so that it cannot change after verification.
# Arguments: the archive's path in ITEMS.
# Returns: 1 if the runtime rejects the archive, 2 if it cannot be copied or its checksum is wrong.
import_archive() {
  require_effect images
  local archive=$1 copy=${HOST_STATE_DIR}/archive snapshotter status=0
  local -a options=()
  if ! read_item "${archive}" > "${copy}" 2> /dev/null || ! is_copy_of_item "${copy}" "${archive}"; then
    status=2
  elif is_runtime crio; then
    # podman buffers its standard input in a temporary file, which should be on disk rather than in memory.
    TMPDIR=/var/tmp run_podman "${TRANSFER_TIME_LIMIT}" load --quiet < "${copy}" || status=1
  else
    # From containerd 2, ctr leaves the unpacking to the transfer service. That knows only the default snapshotter,
    # unless its configuration lists others, as that of a bundle does.
    get_runtime_setting snapshotter snapshotter
    if ! has_managed_binaries && [[ ${snapshotter} != overlayfs ]] \
      && [[ $(kube_ctr images import --help) == *--local* ]]; then
      options=(--local)
    fi
    kube_ctr --timeout "${TRANSFER_TIME_LIMIT}s" images import "${options[@]}" - < "${copy}" || status=1
  fi
  rm -f -- "${copy}"
  return "${status}"
}

# Gives an image an additional name, replacing any image that has that name.
# Arguments: the existing image; the new name.
tag_image() {
  require_effect images
  local image=$1 new_name=$2
  if is_runtime crio; then
    run_podman "${COMMAND_TIME_LIMIT}" tag "${image}" "${new_name}" > /dev/null 2>&1
  else
    kube_ctr images tag --force "${image}" "${new_name}" > /dev/null 2>&1
  fi
}

# Removes the given image name from the container runtime. Other errors than the following are ignored.
# Returns: 1 if a container of CRI-O uses the image, for which podman exits with status 2 (podman-rmi(1)).
untag_image() {
  require_effect images
  local name=$1
  if is_runtime crio; then
    run_podman "${COMMAND_TIME_LIMIT}" image rm "${name}" > /dev/null 2>&1 || (($? != 2))
  else
    kube_ctr images remove --sync "${name}" > /dev/null 2>&1 || true
  fi
}

# Reverses an image import by removing the name, or by returning it to the image that had it before.
# Failures only print a warning.
# Arguments: the image name; optionally "DIGEST BACKUP_NAME" of the previous image, as journaled in a "tag" entry.
undo_import() {
  require_effect images
  local name=$1 previous_image=${2-} digest backup_name
  if ! is_live_system || is_runtime_removed_by_rollback; then
    return 0
  fi
  read -r digest backup_name <<< "${previous_image}"
  if ! wait_for_runtime; then
    warn "the container runtime is not responding, so the import of ${name} was not rolled back"
    return 0
  fi
  discard_unfinished_import || warn "cannot remove the images that an unfinished import left in the container runtime"
  if [[ -z ${digest} ]]; then
    if ! untag_image "${name}"; then
      # CRI-O keeps the sandbox of a stopped Pod. An image is journaled by its ID and by its name.
      if [[ ${name} != sha256:* ]]; then
        log_info "  kept the image ${name}, because a container of CRI-O still refers to it"
      fi
    elif image_digest "${name}" > /dev/null; then
      warn "cannot remove the image ${name} from the container runtime"
    fi
  else
    # podman keeps an image that has lost its name, so only containerd needs a backup name.
    if is_runtime crio; then
      backup_name=${digest}
    fi
    if [[ $(image_digest "${name}") != "${digest}" ]] && ! tag_image "${backup_name}" "${name}"; then
      warn "cannot restore the tag ${name} to its previous image (${digest})"
    elif ! is_runtime crio; then
      untag_image "${backup_name}"
    fi
  fi
}

# Pins the named image so that kubelet's garbage collection keeps it when the disk fills up.
# This needs containerd 1.6.22 or later and does nothing with CRI-O. Errors are ignored.
pin_image() {
  require_effect images
  local name=$1
  if ! is_runtime crio; then
    get_full_image_name "${name}" name
    kube_ctr images label "${name}" io.cri-containerd.pinned=pinned > /dev/null 2>&1 || true
  fi
}

# Flushes the container runtime's image store to disk. Runtimes record an image as complete while its unpacked files are
# still in the page cache, so a power cut would leave a "complete" image of empty files.
# Returns: 1 if the flush fails.
flush_image_store() {
  require_effect images
  local dir
  local -a dirs=()
  while read -r dir; do
    if [[ ${dir} == /* && -d ${dir} ]]; then
      dirs+=("${dir}")
    fi
  done < <(list_image_store_dirs)
  if ((${#dirs[@]} > 0)); then
    sync -f -- "${dirs[@]}"
  else
    sync
  fi
}

# Prints the directories in which the running container runtime keeps images, one per line. They are configurable, and
# may be on different file systems.
list_image_store_dirs() {
  require_effect images
  if is_runtime crio; then
    run_podman "${COMMAND_TIME_LIMIT}" info --format '{{.Store.GraphRoot}}' 2> /dev/null || true
  else
    kube_ctr plugins list --detailed 2> /dev/null | sed -nE 's/^[[:blank:]]+root[[:blank:]]+//p' || true
  fi
}

# Prints the IDs of containerd's expiring leases, one per line. An import or a pull holds such a lease while it runs.
list_import_leases() {
  require_effect images
  local lease details
  if is_runtime crio; then
    return 0
  fi
  while read -r lease details; do
    if [[ ${details} == *containerd.io/gc.expire=* ]]; then
      printf '%s\n' "${lease}"
    fi
  done < <(kube_ctr leases list 2> /dev/null || true)
}

# Records on disk that an archive is about to be imported, with everything that discard_unfinished_import needs.
# The record has one line "image ID NAME" per image that the import adds, "id ID" if the runtime does not have that
# image under any name, and "lease ID" per lease that exists already.
# Arguments: the archive's path in the payload.
# Returns: 1 if the record cannot be written.
mark_import_started() {
  require_effect images
  local archive=$1 image_id name lease record=''
  while read -r image_id name; do
    if ! has_runtime_image_with_id "${image_id}" "${name}"; then
      record+="image ${image_id} ${name}"$'\n'
    fi
    if ! image_digest "${image_id}" > /dev/null; then
      record+="id ${image_id}"$'\n'
    fi
  done < <(list_bundled_images "${archive}")
  for lease in $(list_import_leases); do
    record+="lease ${lease}"$'\n'
  done
  write_state_file "${HOST_STATE_DIR}/importing" "${record}"
}

# Deletes the record that mark_import_started wrote.
clear_import_mark() {
  require_effect images
  rm -f -- "${HOST_STATE_DIR}/importing" && flush_paths "${HOST_STATE_DIR}"
}

# Removes whatever an unfinished import added to the container runtime. Importing over it would not repair it, because
# runtimes skip the layers that they have already unpacked. Does nothing if no import is unfinished.
# Returns: 1 if the runtime does not respond or still has one of the images. The record is then kept.
discard_unfinished_import() {
  require_effect images
  local record='' keyword image_id name lease
  has_unfinished_import || return 0
  wait_for_runtime || return 1
  read_text "${HOST_STATE_DIR}/importing" record
  # The lease of a killed import would protect its layers from garbage collection for a day.
  for lease in $(list_import_leases); do
    if [[ ${record} != *"lease ${lease}"$'\n'* ]]; then
      kube_ctr leases delete --sync "${lease}" > /dev/null 2>&1 || return 1
    fi
  done
  while read -r keyword image_id name; do
    if [[ ${keyword} == id ]]; then
      name=${image_id}
    elif [[ ${keyword} != image ]] || ! has_runtime_image_with_id "${image_id}" "${name}"; then
      continue
    fi
    if ! untag_image "${name}" || image_digest "${name}" > /dev/null; then
      return 1
    fi
  done <<< "${record}"
  clear_import_mark
}
