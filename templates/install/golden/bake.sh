# shellcheck shell=bash
# bake: places files in a system that is being built, and enables units. It starts nothing, so it works in a chroot, in a mounted image (--root) and in a
# builder machine. The result is the same each time: contents, modes, owners and times of files.

readonly BAKED_AT=315532800                 # 1980, as in the bundle's own archive: ahead of no clock
readonly HOST_STATE_ROOT=/var/lib/bundlegen # where hosts' installs keep what they did
readonly UNIT_FOLDERS=(/etc/systemd/system /usr/local/lib/systemd/system /usr/lib/systemd/system /lib/systemd/system)

do_bake() {
  take_lock
  must_be_bakeable
  must_have_images
  unseal_keys
  log_info "Baking ${CONF[HOST]:-what all hosts share} of ${CONF[CLUSTER]} into ${ROOT%/.}/ ..."
  FILE_MTIME=${BAKED_AT}
  begin_baking
  place_files
  place_first_boot
  bake_images
  enable_unit "${FIRSTBOOT_UNIT##*/}"
  enable_unit kubelet.service
  finish_baking
  log_info "The image is complete: at its first boot bundlegen-firstboot.service $(first_boot_text)."
  log_info "Baked. Nothing was started."
}

first_boot_text() {
  if [[ ${CONF[KIND]} == host ]]; then
    printf 'starts the member %s' "${CONF[HOST]}"
  else
    printf "looks for that machine's bundle and installs it"
  fi
}

# An image must hold no member.
must_be_bakeable() {
  local path hint="Bake into a fresh system: an image must hold no member."
  [[ ${CONF[KIND]} == host || -z ${CONF[HOST]}${CONF[ADDRESS]}${CONF[MEMBERS]}${CONF[INITIAL_CLUSTER]}${CONF[INITIAL_CLUSTER_TOKEN]} ]] \
    || die_damaged_bundle "bundle.conf names a host, a cluster's members or their token, and this bundle is for images"
  find_existing_paths "${CONF[DATA_DIR]}/member" "${POD_MANIFEST}" "${HOST_STATE_ROOT}/*/generations"
  ((${#EXISTING_PATHS[@]} == 0)) \
    || die "${EXIT_PREFLIGHT}" "there is a member in this system: ${EXISTING_PATHS[0]#"${ROOT}"} exists; nothing was changed" "${hint}"
  [[ -z $(running_etcd) ]] || die "${EXIT_PREFLIGHT}" "etcd runs on this machine (process $(running_etcd)); nothing was changed" "${hint}"
  path=$(unit_file kubelet.service) || return 0
  [[ $(readlink -m -- "${ROOT}${path}") != /dev/null ]] \
    || die "${EXIT_PREFLIGHT}" "kubelet is masked in this system; nothing was changed" "Unmask it: rm ${path}"
}

# Prints the process id of each etcd with our data directory. In a chroot, it may be the builder's.
running_etcd() {
  local process
  local -a words
  [[ ${ROOT} == /. ]] || return 0
  for process in /proc/[0-9]*; do
    mapfile -d '' -t words 2> /dev/null < "${process}/cmdline" || continue
    [[ ${#words[@]} -gt 1 && ${words[0]##*/} == etcd && ${process}/root -ef / ]] || continue
    [[ " ${words[*]} " != *" --data-dir=${CONF[DATA_DIR]} "* ]] || printf '%s ' "${process#/proc/}"
  done 2> /dev/null
}

# Opens a journal, by which a failed or interrupted bake is undone.
begin_baking() {
  local verb digest
  if has_interrupted_transaction; then
    read -r verb digest _ <<< "$(read_journal_entry "${HOST_STATE_DIR}/transaction" begin)"
    [[ ${verb} == bake ]] || die "${EXIT_PREFLIGHT}" "an ${verb} was interrupted here; nothing was changed" "Finish it or undo it first: sh ${CONF[HOST]}.run -- rollback"
    if [[ ${digest} != "${PAYLOAD_DIGEST}" ]]; then
      log_info "A bake of another bundle was interrupted here; undoing that first."
      roll_back_and_discard_journals "${HOST_STATE_DIR}/transaction" || die "${EXIT_FAILED}" "it could not be undone: see the messages above"
    fi
  fi
  make_state_parents
  begin_transaction undo_bake
}

# Places the unit, its settings unless there are some, and what a host's copy installs from.
place_first_boot() {
  install_golden_image_file firstboot/bundlegen-firstboot.service "${FIRSTBOOT_UNIT}" 0644
  [[ -e ${ROOT}${FIRSTBOOT_SETTINGS} ]] || install_golden_image_file firstboot/firstboot.conf "${FIRSTBOOT_SETTINGS}" 0644
  install_golden_image_file image.sh "${CONF[STATE_DIR]}/bundle/image.sh" 0600
  [[ ${CONF[KIND]} == host ]] || return 0
  local path target
  for path in "${POD_MANIFEST}" images/LIST images/PIECES; do
    target=${CONF[STATE_DIR]}/bundle/${path/#\//files/}
    [[ -z ${ENTRY_INDEX[${path}]+x} ]] || install_golden_image_file "${path}" "${target}" 0600
  done
}

# ENTRY PATH MODE: Places a file that only images have.
install_golden_image_file() {
  local source
  get_payload_path "$1" source
  DESIRED_FILES=("$2" "$3" root:root "${ENTRY_SHA[${ENTRY_INDEX[$1]}]}" "${source}")
  install_desired_files
}

readonly BAKED_IMAGES_ARCHIVE=${GOLDEN_IMAGE_DIR}/images.tar.gz

# An image keeps them as compressed pieces.
must_have_images() {
  ((${#IMAGE_ARCHIVES[@]} > 0)) || return 0
  ! is_matching_images_file "${ROOT}${BAKED_IMAGES_ARCHIVE}" || return 0
  locate_image_archives
  [[ -z ${ARCHIVE_SOURCE_FILE} ]] || return 0
  ((${#MISMATCHED_IMAGES_FILES[@]} == 0)) \
    || die "${EXIT_PREFLIGHT}" "${MISMATCHED_IMAGES_FILES[*]} does not hold the images of this bundle: it is damaged, or belongs to other bundles; nothing was changed" \
      "Copy ${CONF[IMAGES_FILE]} of this change again and compare its SHA-256 with SHA256SUMS."
  [[ -z ${CONF[IMAGES_FILE]} ]] \
    || die "${EXIT_PREFLIGHT}" "${CONF[IMAGES_FILE]} of this change was not found (looked for: ${ARCHIVE_SEARCH_PATHS[*]}); nothing was changed" \
      "Put it beside the bundle, or give --images FILE."
  die "${EXIT_USAGE}" "the images of this payload are unpacked, and an image keeps them as they are in the bundle; nothing was changed" \
    "Run the bundle itself: sh FILE.run -- bake"
}

# Places the same file that is carried beside bundles, for each bundle that is installed here later.
bake_images() {
  ((${#IMAGE_ARCHIVES[@]} > 0)) && ! is_matching_images_file "${ROOT}${BAKED_IMAGES_ARCHIVE}" || return 0
  write_files "${BAKED_IMAGES_ARCHIVE}" 0644 root:root <(for archive in "${IMAGE_ARCHIVES[@]}"; do read_archive "${archive}"; done)
  is_matching_images_file "${ROOT}${BAKED_IMAGES_ARCHIVE}" \
    || die "${EXIT_FAILED}" "the images could not be copied from ${ARCHIVE_SOURCE_FILE}" "The medium fails, or there is no room."
}

# NAME: Prints where systemd finds this unit.
unit_file() {
  local folder
  for folder in "${UNIT_FOLDERS[@]}"; do
    if [[ -e ${ROOT}${folder}/$1 || -L ${ROOT}${folder}/$1 ]]; then
      printf '%s/%s' "${folder}" "$1"
      return 0
    fi
  done
  return 1
}

# NAME: Makes the links that `systemctl enable` would make. No systemd runs here, and each link can be undone.
enable_unit() {
  local file text line section='' kind word link wanted=no
  if ! file=$(unit_file "$1") || ! text=$(resolve_path_in_image "${file}"); then
    warn "there is no $1 in this system yet; it will be enabled at the first boot"
    return 0
  fi
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} != '['* ]] || section=${line}
    [[ ${section} == '[Install]' && ${line} == @(WantedBy|RequiredBy)*=* ]] || continue
    kind=wants
    [[ ${line} != Required* ]] || kind=requires
    for word in ${line#*=}; do
      wanted=yes link=/etc/systemd/system/${word}.${kind}/$1
      [[ -L ${ROOT}${link} ]] || write_link "${link}" "${file}"
    done
  done < "${text}"
  [[ ${wanted} == yes ]] || warn "$1 has no [Install] section in this system, so nothing starts it when a machine boots"
}

# New folders get the time that files have, and the journal goes.
finish_baking() {
  local word path
  local -a made=("${STATE_PARENTS[@]}")
  trap '' HUP INT TERM
  while read -r word path; do
    [[ ${word} != folder ]] || made+=("${path}")
  done < "${JOURNAL_DIR}/journal"
  set_directory_mtimes "${made[@]}"
  label_selinux_tree "${made[@]}"
  discard_journals "${JOURNAL_DIR}"
  TRANSACTION_STATE=none
  # the journal was in there
  set_directory_mtimes "${CONF[STATE_DIR]}"
}

# Puts everything back, without a receipt.
undo_bake() {
  local path
  log_info "Undoing what this run has changed ..."
  if roll_back_and_discard_journals "${JOURNAL_DIR}"; then
    log_error "the bake failed and was undone: this system is as it was before" "The first error: ${FIRST_ERROR:-interrupted}"
  else
    log_error "THE BAKE FAILED, AND UNDOING IT FAILED PARTLY: see the messages above." \
      "Build the image anew, or correct what they say and bake again; nothing that was kept has been lost: ${HOST_STATE_DIR}"
  fi
  for path in "${STATE_PARENTS[@]}"; do
    remove_empty_dir "${path}"
  done
}
