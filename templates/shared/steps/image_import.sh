# shellcheck shell=bash
# Import of the bundled container images. Imports are journaled, so that a rollback reverses them.

# Imports each located image archive, unless the container runtime already has its images. An import that an
# earlier run did not finish is done again. Exits on failure.
import_archives() {
  local archive
  if ! discard_unfinished_import; then
    fail "cannot remove possibly damaged images that an interrupted import left in the container runtime" \
      "They are listed in ${HOST_STATE_DIR}/importing. Remove the containers that use them, then try again." \
      "Check the container runtime's log: ${SUDO}journalctl -u containerd -u crio -n 50"
  fi
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if has_archive_images "${archive}"; then
      continue
    elif [[ -n ${ITEM_SOURCE[${archive}]-} ]]; then
      import_and_verify_archive "${archive}"
    elif is_archive_required "${archive}" && [[ ! -e ${CONF[CONTAINERD_ROOT]}/${STORE_RESET_MARK} ]]; then
      fail "cannot find the image archive ${archive#images/}$(describe_item_search)" \
        "$(print_payload_hint "${archive}")"
    fi
  done
}

# Journals and imports the given image archive, then checks that the runtime has its images. Exits on failure.
import_and_verify_archive() {
  local archive=$1 image_id name output status=0
  local hint="Check the container runtime's log: ${SUDO}journalctl -u containerd -u crio -n 50"
  while read -r image_id name; do
    journal_image_import "${image_id}" "${name}"
  done < <(list_bundled_images "${archive}")
  if ! mark_import_started "${archive}"; then
    fail "cannot write ${HOST_STATE_DIR}/importing" "Free up disk space, or make the file system writable."
  fi
  output=$(import_archive "${archive}" 2>&1) || status=$?
  if ((status != 0)); then
    discard_unfinished_import || true
  fi
  if ((status == 2)); then
    fail "cannot read an intact copy of ${archive} from ${ITEM_SOURCE[${archive}]}" \
      "Either the drive that holds it is faulty, or ${HOST_STATE_DIR} is full." \
      "Check the free space, copy that file to a local disk, and run the bundle again."
  fi
  if [[ ${output} == *'no space left'* ]]; then
    hint="Free up disk space in the image store, usually $(image_store_dir)."
  elif [[ ${output} == *@(overlay|failed to mount|snapshotter)* ]]; then
    hint="Check that the runtime's snapshotter, usually overlayfs, works on the file system of $(image_store_dir)."
  fi
  if ((status != 0)); then
    fail "the container runtime failed to import ${archive}: ${output##*$'\n'}" "${hint}"
  fi
  if ! flush_image_store || ! clear_import_mark; then
    fail "cannot flush the images from ${archive} to disk" \
      "Check the kernel log for disk errors: ${SUDO}journalctl -k -n 50"
  fi
  if ! has_archive_image_names "${archive}" && [[ -n $(list_bundled_images "${archive}") ]]; then
    fail "the container runtime imported ${archive} without an error, but its images are missing" "${hint}"
  fi
  log_info "  imported ${archive}"
}

# Journals how to reverse the import of one image, and preserves any other image that currently has its name.
# Arguments: the image ID; the image name.
journal_image_import() {
  local image_id=$1 name=$2 reference previous_digest backup_name status
  [[ ${TRANSACTION_STATE} == open ]] || return 0
  # The ID is journaled too: containerd's CRI plugin adds it as a second name, and podman keeps an unnamed image.
  for reference in "${image_id}" "${name}"; do
    if is_journaled "${reference}"; then
      continue
    fi
    status=0
    image_digest "${reference}" > /dev/null || status=$?
    # If a failed query counted as a missing image, a rollback would remove an image that was there before.
    if ((status == 2)); then
      fail "the container runtime did not respond to a query for the image ${reference}" \
        "Check the container runtime's log: ${SUDO}journalctl -u containerd -u crio -n 50"
    elif ((status == 1)); then
      journal_append image "${reference}"
    fi
  done
  if [[ ${JOURNALED_ITEMS[${name}]-} == image ]] || has_runtime_image_with_id "${image_id}" "${name}"; then
    return 0
  fi
  previous_digest=$(image_digest "${name}") || return 0
  # A different image has this name, and containerd would delete it once it has no name left. The backup name is
  # derived from the journal, so that a resumed run computes the same one.
  backup_name=$(sha256sum <<< "$(read_journal_entry "${JOURNAL_DIR}" begin) ${name}")
  backup_name=bundlegen.local/kept:${backup_name%% *}
  if ! is_journaled "${name}"; then
    journal_append tag "${name}" "${previous_digest}" "${backup_name}"
  fi
  if ! is_runtime crio && ! image_digest "${backup_name}" > /dev/null; then
    tag_image "${name}" "${backup_name}" \
      || fail "cannot tag the existing image ${name} to preserve it for a rollback"
  fi
}
