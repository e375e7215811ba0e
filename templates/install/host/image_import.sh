# shellcheck shell=bash
# Images into the runtime. An import is undone like everything else.

import_images() {
  local image
  [[ -z ${ROOT} ]] || return 0
  import_archives
  get_etcd_image image
  pin_image "${image}"
  pin_image "$(sandbox_image)"
}

import_archives() {
  local archive
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    has_archive_images "${archive}" || import_checked "${archive}"
  done
}

# ARCHIVE: has the runtime what has a name in it? That may be images for several architectures.
has_archive_images() {
  local id name
  local -A held=()
  while read -r id name; do
    [[ ${held[${name}]-no} == no ]] || continue
    held[${name}]=no
    ! has_runtime_image_with_id "${id}" "${name}" || held[${name}]=yes
  done < <(list_bundled_images "$1")
  [[ ${held[*]} == *yes* && ${held[*]} != *no* ]]
}

import_checked() {
  local words id name code=0 advice="See \`journalctl -u containerd\` or the runtime's own log."
  while read -r id name; do
    note_image "${id}" "${name}"
  done < <(list_bundled_images "$1")
  words=$(import_archive "$1" 2>&1) || code=$?
  ((code != 2)) || fail "$1 cannot be read as it was made, from ${ARCHIVE_SOURCE_FILE:-${CONF[IMAGES_FILE]:-the bundle}}" \
    "The medium fails, or ${HOST_STATE_DIR} has no room. Copy the bundle to this host."
  [[ ${words} != *'no space left'* ]] || advice="Make room where images are, usually $(image_store_dir)."
  ((code == 0)) || fail "the runtime did not accept $1: ${words##*$'\n'}" "${advice}"
  has_archive_images "$1" || [[ -z $(list_bundled_images "$1") ]] || fail "the runtime took $1, but does not hold the images in it" "${advice}"
  log_info "  imported $1"
}

# ID NAME: notes how the import of this image under this name is undone.
note_image() {
  local name digest kept
  [[ ${TRANSACTION_STATE} == open ]] || return 0
  # containerd's CRI makes its ID a second name, and podman keeps an image that lost its name
  for name in "$@"; do
    is_journaled "${name}" || image_digest "${name}" > /dev/null || journal_append image "${name}"
  done
  [[ ${JOURNALED_ITEMS[$2]-} != image ]] && ! has_runtime_image_with_id "$1" "$2" && digest=$(image_digest "$2") || return 0
  # another image has the name now; without one it would be lost. A run that goes on gives it the same
  kept=$(sha256sum <<< "$(read_journal_entry "${JOURNAL_DIR}" begin) $2")
  kept=bundlegen.local/kept:${kept%% *}
  is_journaled "$2" || journal_append tag "$2" "${digest}" "${kept}"
  is_runtime crio || image_digest "${kept}" > /dev/null || tag_image "$2" "${kept}" \
    || fail "the runtime does not let us keep the image that is called $2 now"
}

REPAIR_SUMMARY='' # what a second run has put right without touching anything else

# The journal of the install knows them.
reimport_missing_images() {
  local name lost=''
  is_live_system && [[ -n $(list_bundled_images) ]] && wait_for_runtime || return 0
  while read -r _ name; do
    image_digest "${name}" > /dev/null || lost+=" ${name}"
  done < <(list_bundled_images)
  [[ -n ${lost} ]] || return 0
  log_info "The runtime has lost images:${lost}"
  locate_image_archives
  clear_verdicts
  run_checks image-file
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_PREFLIGHT}"
  import_images
  REPAIR_SUMMARY='images are in the runtime again'
}

RUNTIME_TRIES=40 # twice a second, for a runtime that died during an import, which systemd starts again

# Does it answer? Who has waited once in vain does not wait again.
wait_for_runtime() {
  is_runtime crio || until kube_ctr images list --quiet > /dev/null 2>&1; do
    { ((RUNTIME_TRIES-- > 0)) && has_command ctr; } || return 1
    sleep 0.5
  done
}
