# shellcheck shell=bash
# Changes to the container runtime's image store.

# Verifies an image archive of the bundle and imports it into the container runtime.
# The archive is first copied to a place where only root can write, so that it cannot change after verification.
# Arguments: the archive's path in the payload.
# Returns: 1 if the runtime rejects the archive, 2 if it cannot be copied or its checksum is wrong.
import_archive() {
  local archive=$1 copy=${HOST_STATE_DIR}/archive status=0
  if ! read_archive "${archive}" > "${copy}" 2> /dev/null; then
    status=2
  elif [[ $(sha256 "${copy}") != "$(archive_checksum "${archive}")" ]]; then
    status=2
  elif is_runtime crio; then
    # podman buffers piped input in a temporary file, which should be on disk rather than in memory.
    decompress_archive "${archive}" < "${copy}" | TMPDIR=/var/tmp podman load --quiet || status=1
  else
    decompress_archive "${archive}" < "${copy}" | kube_ctr images import - || status=1
  fi
  rm -f -- "${copy}"
  return "${status}"
}

# Converts an image archive on standard input to a plain image tarball on standard output.
# Errors are discarded: if the runtime stops reading, "broken pipe" messages would hide the runtime's own error.
# Arguments: the archive's path in the payload. An archive that is stored there as a file is passed through unchanged.
decompress_archive() {
  local archive=$1
  if [[ -f ${PAYLOAD_DIR}/${archive} ]]; then
    cat
  else
    gzip -dc | tar -xOf -
  fi 2> /dev/null
}

# Gives an image an additional name, replacing any image that has that name.
# Arguments: the existing image; the new name.
tag_image() {
  local image=$1 new_name=$2
  if is_runtime crio; then
    podman tag "${image}" "${new_name}" > /dev/null 2>&1
  else
    kube_ctr images tag --force "${image}" "${new_name}" > /dev/null 2>&1
  fi
}

# Removes the given image name from the container runtime. Errors are ignored.
untag_image() {
  local name=$1
  if is_runtime crio; then
    podman image rm "${name}" > /dev/null 2>&1 || true
  else
    kube_ctr images remove --sync "${name}" > /dev/null 2>&1 || true
  fi
}

# Reverses an image import by removing the name, or by returning it to the image that had it before.
# Failures only print a warning.
# Arguments: the image name; optionally "DIGEST BACKUP_NAME" of the previous image, as journaled in a "tag" entry.
undo_import() {
  local name=$1 previous_image=${2-} digest backup_name
  is_live_system || return 0
  read -r digest backup_name <<< "${previous_image}"
  if ! wait_for_runtime; then
    warn "the container runtime is not responding, so the import of ${name} was not rolled back"
  elif [[ -z ${digest} ]]; then
    untag_image "${name}"
    if image_digest "${name}" > /dev/null; then
      warn "cannot remove the image ${name} from the container runtime"
    fi
  else
    # podman keeps an image that has lost its name, so only containerd needs a backup name.
    if is_runtime crio; then
      backup_name=${digest}
    fi
    if [[ $(image_digest "${name}") != "${digest}" ]] && ! tag_image "${backup_name}" "${name}"; then
      warn "cannot point the name ${name} back to the previous image, ${digest}"
    elif ! is_runtime crio; then
      untag_image "${backup_name}"
    fi
  fi
}

# Pins the named image so that kubelet's garbage collection keeps it when the disk fills up.
# This needs containerd 1.6.22 or later and does nothing with CRI-O. Errors are ignored.
pin_image() {
  local name=$1
  if ! is_runtime crio; then
    kube_ctr images label "$(normalize_image_name "${name}")" io.cri-containerd.pinned=pinned > /dev/null 2>&1 || true
  fi
}
