# shellcheck shell=bash
# The `bake` verb, which installs files and enables units in an image that is being built.
#
# Baking starts nothing, so it works in a chroot, in a mounted image (--root) and on a builder machine. The result is
# reproducible: the contents, modes, owners and modification times of the files are the same on every run.

# The modification time of baked files: 1980, as in the bundle's archive, so that it is in the past on every machine.
readonly BAKED_MTIME=315532800
# The parent of the state directories of installed hosts.
readonly HOST_STATE_ROOT=/var/lib/bundlegen
readonly SYSTEMD_UNIT_DIRS=(/etc/systemd/system /usr/local/lib/systemd/system /usr/lib/systemd/system
  /lib/systemd/system)
# The file in which a golden image stores the bundle's container images, still compressed.
readonly BAKED_IMAGES_ARCHIVE=${GOLDEN_IMAGE_DIR}/images.tar.gz

# Installs the bundle's files in the image and enables kubelet and the first-boot unit.
# Globals:
#   Sets FILE_MTIME.
do_bake() {
  require_bakeable_system
  require_container_images
  require_binaries
  unseal_keys
  log_info "Baking ${CONF[HOST]:-the shared files} of ${CONF[CLUSTER]} into ${ROOT%/.}/ ..."
  FILE_MTIME=${BAKED_MTIME}
  begin_bake_transaction
  place_files
  install_firstboot_files
  install_ssh_host_key_unit
  install_presets
  bake_container_images
  enable_unit_offline "${FIRSTBOOT_UNIT##*/}"
  enable_unit_offline kubelet.service
  if has_managed_binaries; then
    enable_unit_offline containerd.service
    remove_unpacked_binaries
  fi
  finish_bake_transaction
  warn_about_baked_unlock_file
  log_info "On first boot, bundlegen-firstboot.service $(describe_firstboot_action)."
  log_info "Baked. Nothing was started."
  print_step_after_bake
}

# Prints what is left to do before the image is used.
print_step_after_bake() {
  local command="${SUDO}bash ${ROOT%/.}${CONF[STATE_DIR]}/bundle/install.sh hygiene"
  if [[ ${CONF[KIND]} == host ]]; then
    log_info "The image now has the private keys of ${CONF[HOST]}. Keep it secret, and start only one machine from it."
    return 0
  elif [[ ${ROOT} != /. ]]; then
    command+=" --root ${ROOT}"
  fi
  log_info "Next, remove what clones must not share, such as the machine ID and the SSH host keys."
  log_info "Then, as the last step, check the image: ${command}"
}

# Warns if the unlock code was read from a file in the image. A bake itself never saves the code.
warn_about_baked_unlock_file() {
  local file root
  root=$(readlink -f -- "${ROOT}")
  for file in "${UNLOCK_FILE}" "${ROOT%/.}${FIRSTBOOT_UNLOCK_FILE}"; do
    if [[ -f ${file} && $(readlink -f -- "${file}") == "${root%/}"/* ]]; then
      warn "${file} contains an unlock code, which also opens this host's later bundles" \
        "If the file is part of the image, delete it: ${SUDO}rm ${file}"
    fi
  done
}

# Prints what the first-boot unit will do, as the end of a sentence.
describe_firstboot_action() {
  if [[ ${CONF[KIND]} == host ]]; then
    printf 'starts the member %s' "${CONF[HOST]}"
  else
    printf "finds and installs the machine's bundle"
  fi
}

# Exits if the target system contains or runs an etcd member, or if its kubelet is masked.
# Also exits if a base bundle contains settings of a host.
require_bakeable_system() {
  local key unit_path hint="An image must not contain an etcd member. Run the bake command on a fresh system."
  if ((${#HOST_KEY_FILES[@]} > 0)); then
    refuse "this bundle cannot be baked, because its private keys exist only on ${CONF[HOST]} (pki.keys: host)" \
      "Bake base.run instead, then enroll each clone and run its own bundle there."
  fi
  if [[ ${CONF[KIND]} != host ]]; then
    for key in HOST ADDRESS MEMBERS INITIAL_CLUSTER INITIAL_CLUSTER_TOKEN; do
      if [[ -n ${CONF[${key}]} ]]; then
        die_damaged_bundle "bundle.conf sets ${key}, which must be empty in a base bundle"
      fi
    done
  fi
  find_existing_paths "${CONF[DATA_DIR]}/member" "${POD_MANIFEST}" "${HOST_STATE_ROOT}/*/generations"
  if ((${#EXISTING_PATHS[@]} > 0)); then
    refuse "this system contains an etcd member: ${EXISTING_PATHS[0]#"${ROOT}"} exists" "${hint}"
  fi
  if [[ -n $(list_running_etcd_pids) ]]; then
    refuse "etcd is running on this machine (PID $(list_running_etcd_pids))" "${hint}"
  fi
  unit_path=$(find_unit_file kubelet.service) || return 0
  if [[ $(readlink -m -- "${ROOT}${unit_path}") == /dev/null ]]; then
    refuse "kubelet is masked on this system" "Unmask it: ${SUDO}rm ${ROOT%/.}${unit_path}"
  fi
}

# Unpacks the bundle's binaries, if it has any. Exits if the image has a kubelet or containerd of its own.
require_binaries() {
  stage_binaries
  clear_verdicts
  run_checks binaries
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || refuse "the bundle's binaries cannot be installed in this image"
}

# Prints the PIDs of the etcd processes that use the bundle's data directory, separated by spaces.
# Prints nothing when baking into a mounted image. In a chroot, the builder machine's own etcd is not listed.
list_running_etcd_pids() {
  local process_dir separator=''
  local -a argv
  if [[ ${ROOT} != /. ]]; then
    return 0
  fi
  for process_dir in /proc/[0-9]*; do
    mapfile -d '' -t argv 2> /dev/null < "${process_dir}/cmdline" || continue
    if [[ ${#argv[@]} -gt 1 && ${argv[0]##*/} == etcd && ${process_dir}/root -ef / ]] \
      && [[ " ${argv[*]} " == *" --data-dir=${CONF[DATA_DIR]} "* ]]; then
      printf '%s%s' "${separator}" "${process_dir#/proc/}"
      separator=' '
    fi
  done 2> /dev/null
}

# Opens the journal that is used to roll back a failed or interrupted bake.
# An interrupted bake of another bundle is rolled back first. Exits if the interrupted run was not a bake.
begin_bake_transaction() {
  local verb digest
  if has_interrupted_transaction; then
    read -r verb digest _ <<< "$(read_journal_entry "${HOST_STATE_DIR}/transaction" begin)"
    if [[ ${verb} != bake ]]; then
      refuse "an earlier ${verb} was interrupted on this system" \
        "Finish it first, or roll it back: $(print_bundle_command rollback)"
    fi
    if [[ ${digest} != "${PAYLOAD_DIGEST}" ]]; then
      log_info "Another bundle was interrupted while preparing this image. Rolling it back first."
      roll_back_and_discard_journals "${HOST_STATE_DIR}/transaction" \
        || fail "the interrupted image preparation could not be rolled back; see the errors above"
    fi
  fi
  make_state_parents
  begin_transaction roll_back_failed_bake
}

# Installs the first-boot unit, its settings (unless the image has some), the drop directory and image.sh.
# For a host's bundle, also stores the Pod manifest and ITEMS for the install at first boot.
install_firstboot_files() {
  local entry
  install_golden_image_file firstboot/bundlegen-firstboot.service "${FIRSTBOOT_UNIT}" 0644
  if [[ ! -e ${ROOT}${FIRSTBOOT_SETTINGS} ]]; then
    install_golden_image_file firstboot/firstboot.conf "${FIRSTBOOT_SETTINGS}" 0644
  fi
  create_drop_directory
  install_golden_image_file image.sh "${CONF[STATE_DIR]}/bundle/image.sh" 0600
  if [[ ${CONF[KIND]} != host ]]; then
    return 0
  fi
  for entry in "${POD_MANIFEST}" ITEMS; do
    if [[ -n ${ENTRY_INDEX[${entry}]+x} ]]; then
      install_golden_image_file "${entry}" "${CONF[STATE_DIR]}/bundle/${entry/#\//files/}" 0600
    fi
  done
}

# Installs one payload file in the image, owned by root.
# Arguments:
#   The file's name in MANIFEST, the destination path, and the mode.
# Globals:
#   Sets DESIRED_FILES.
install_golden_image_file() {
  local entry=$1 destination=$2 mode=$3 payload_path
  get_payload_path "${entry}" payload_path
  DESIRED_FILES=("${destination}" "${mode}" root:root "${ENTRY_SHA[${ENTRY_INDEX[${entry}]}]}" "${payload_path}")
  install_desired_files
}

# Returns 0 if the bundle has container images that the golden image does not contain yet.
has_unbaked_container_images() {
  # This search must not affect where the archives are copied from.
  local -A ITEM_SOURCE=() ITEM_PIECE=()
  local -a MISMATCHED_FILES=()
  if [[ -f ${ROOT}${BAKED_IMAGES_ARCHIVE} ]]; then
    locate_items_in_file "${ROOT}${BAKED_IMAGES_ARCHIVE}" "${IMAGE_ARCHIVES[@]}"
  fi
  [[ -n $(list_unlocated_items "${IMAGE_ARCHIVES[@]}") ]]
}

# Exits unless the bundle's container images are already baked or are available in compressed form.
require_container_images() {
  local archive
  local -a unlocated
  if ! has_unbaked_container_images; then
    return 0
  fi
  locate_items "${IMAGE_ARCHIVES[@]}"
  require_embedded_items "${IMAGE_ARCHIVES[@]}"
  mapfile -t unlocated < <(list_unlocated_items "${IMAGE_ARCHIVES[@]}")
  if ((${#unlocated[@]} > 0)); then
    refuse "cannot find these image archives: ${unlocated[*]#images/}$(describe_item_search)" \
      "$(print_payload_hint "${unlocated[@]}")"
  fi
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if [[ -z ${ITEM_PIECE[${archive}]-} ]]; then
      die "${EXIT_USAGE}" "cannot copy container images from an unpacked bundle; nothing was changed" \
        "Run the bundle file instead: $(RUN='sh' print_bundle_command_of "${CONF[HOST]:-base}" bake)" \
        "If the change is signed, first verify the file as its CHANGE.md shows."
    fi
  done
}

# Copies the bundle's container images to BAKED_IMAGES_ARCHIVE, unless they are already there.
# The file is a series of pieces, so any bundle installed later can use it.
bake_container_images() {
  if ! has_unbaked_container_images; then
    return 0
  fi
  write_files "${BAKED_IMAGES_ARCHIVE}" 0644 root:root <(read_image_pieces)
  if has_unbaked_container_images; then
    fail "the container images could not be copied from ${ITEM_SOURCE[${IMAGE_ARCHIVES[0]}]}" \
      "Check that the source drive is readable and that the image has enough free space."
  fi
}

# Writes the pieces of the located image archives to standard output. A file without an index is one piece.
read_image_pieces() {
  local archive file piece
  local -A is_written=()
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    file=${ITEM_SOURCE[${archive}]} piece=${ITEM_PIECE[${archive}]}
    if [[ -z ${is_written["${piece} ${file}"]-} ]]; then
      read_bytes "${file}" "${piece% *}" "${piece#* }"
    fi
    is_written["${piece} ${file}"]=yes
  done
}

# Prints the path of a systemd unit file, relative to the image's root.
# Arguments:
#   The unit name.
# Returns:
#   1 if the image has no such unit.
find_unit_file() {
  local unit=$1 directory
  for directory in "${SYSTEMD_UNIT_DIRS[@]}"; do
    if [[ -e ${ROOT}${directory}/${unit} || -L ${ROOT}${directory}/${unit} ]]; then
      printf '%s/%s' "${directory}" "${unit}"
      return 0
    fi
  done
  return 1
}

# Enables a unit in the image by creating the symlinks that `systemctl enable` would create.
# This needs no running systemd, and each symlink can be rolled back. Warns if the unit cannot be enabled.
# Arguments:
#   The unit name.
enable_unit_offline() {
  local unit=$1 unit_path resolved_path line section='' relation target link has_target=no
  if ! unit_path=$(find_unit_file "${unit}") || ! resolved_path=$(resolve_path_in_image "${unit_path}"); then
    warn "${unit} is not installed on this system yet; it will be enabled on first boot"
    return 0
  fi
  while IFS= read -r line || [[ -n ${line} ]]; do
    if [[ ${line} == '['* ]]; then
      section=${line}
    fi
    if [[ ${section} != '[Install]' ]]; then
      continue
    fi
    case ${line} in
      WantedBy*=*) relation=wants ;;
      RequiredBy*=*) relation=requires ;;
      *) continue ;;
    esac
    for target in ${line#*=}; do
      has_target=yes
      link=/etc/systemd/system/${target}.${relation}/${unit}
      if [[ ! -L ${ROOT}${link} ]]; then
        write_link "${link}" "${unit_path}"
      fi
    done
  done < "${resolved_path}"
  if [[ ${has_target} == no ]]; then
    warn "${unit} has no [Install] section, so it will not start at boot"
  fi
}

# Sets the modification time and SELinux label of the directories that the bake created, then discards the journal.
# Globals:
#   Sets TRANSACTION_STATE.
finish_bake_transaction() {
  local entry_type path
  local -a created_dirs=("${STATE_PARENTS[@]}")
  trap '' HUP INT TERM
  while read -r entry_type path; do
    if [[ ${entry_type} == folder ]]; then
      created_dirs+=("${path}")
    fi
  done < "${JOURNAL_DIR}/journal"
  set_directory_mtimes "${created_dirs[@]}"
  label_selinux_tree "${created_dirs[@]}"
  discard_journals "${JOURNAL_DIR}"
  TRANSACTION_STATE=none
  # Removing the journal changed this directory's modification time again.
  set_directory_mtimes "${CONF[STATE_DIR]}"
}

# Rolls back a bake that failed or was interrupted, and reports the result. Writes no receipt.
roll_back_failed_bake() {
  local path
  log_info "Rolling back the changes made by this run ..."
  if roll_back_and_discard_journals "${JOURNAL_DIR}"; then
    log_error "preparing the golden image failed and was rolled back; this system is unchanged" \
      "First error: ${FIRST_ERROR:-interrupted}"
  else
    log_error "PREPARING THE GOLDEN IMAGE FAILED, AND THE ROLLBACK IS INCOMPLETE: see the errors above." \
      "Build the image from scratch, or fix the errors and run the bake command again." \
      "Backups of the original files are still in ${HOST_STATE_DIR}"
  fi
  for path in "${STATE_PARENTS[@]}"; do
    remove_empty_dir "${path}"
  done
}
