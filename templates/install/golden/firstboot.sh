# shellcheck shell=bash
# The first boot of an image, before kubelet starts. In an image for all hosts it finds this machine's bundle and runs it; an image of one host finishes
# its own install.

do_firstboot() {
  is_installed_copy || die_usage "firstboot is for the copy that bake left in an image"
  at_exit unmount_medium
  load_firstboot_settings
  if [[ ${CONF[KIND]} == host ]]; then
    first_boot_of_host
  else
    first_boot_of_image
  fi
  unmount_medium
  log_info "The first boot is done."
  if has_command systemctl; then
    control_unit "${FIRSTBOOT_UNIT##*/}" disable || warn "${FIRSTBOOT_UNIT##*/} could not be disabled; it does nothing at the next boot"
  fi
}

# Only the static Pod is missing, and `install` does the rest.
first_boot_of_host() {
  if [[ -d ${HOST_STATE_DIR}/generations ]] && ! has_interrupted_transaction; then
    log_info "This machine is a member already: ${CONF[HOST]} of ${CONF[CLUSTER]}."
    return 0
  fi
  await_address
  wait_for_clock "${CONF[NOT_BEFORE]}"
  require_target_host
  must_be_as_baked
  # all that was baked is there, so that a failed install undoes only itself
  [[ $(read_journal_entry "${HOST_STATE_DIR}/transaction" begin || true) != 'bake '* ]] || discard_journals "${HOST_STATE_DIR}/transaction"
  FILES_IN_PLACE=yes
  # an image keeps them in one file, wherever they were in the bundle
  ((${#IMAGE_ARCHIVES[@]} == 0)) || CONF[IMAGES_FILE]=${BAKED_IMAGES_ARCHIVE##*/}
  VERB=install
  do_install
  VERB=firstboot
}

# An interface may get its address late.
await_address() {
  local start
  get_uptime_seconds start
  until has_address "${CONF[ADDRESS]}" || has_firstboot_wait_expired "${start}"; do
    sleep "${FIRSTBOOT_POLL_SECONDS}"
  done
}

# MOMENT: Certificates are not valid before this moment, and a new machine may get the time late. If it does not, the install refuses.
wait_for_clock() {
  local start moment asked=no
  get_uptime_seconds start
  get_epoch_seconds moment
  until ((moment >= $1)) || has_firstboot_wait_expired "${start}"; do
    [[ ${asked} == yes ]] || log_info "This machine's clock says $(iso_time "${moment}"), and its certificates are valid only from $(iso_time "$1"). Waiting for the clock to be set ..."
    asked=yes
    sleep "${FIRSTBOOT_POLL_SECONDS}"
    get_epoch_seconds moment
  done
}

# Nobody may have changed what was baked.
must_be_as_baked() {
  local path index sum
  local -a problems=()
  cache_file_attributes "${ENTRY_PATH[@]/#/"${ROOT}"}" "${PAYLOAD_DIR}/images/LIST" "${PAYLOAD_DIR}/images/PIECES" "${PAYLOAD_DIR}/files${POD_MANIFEST}"
  for index in "${!ENTRY_PATH[@]}"; do
    path=${ENTRY_PATH[index]}
    if [[ ${path} == /* && ${path} != "${POD_MANIFEST}" ]]; then
      has_file_attributes "${path}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}" || problems+=("${path} is not as it was baked")
    elif [[ ${path} == /* || ${path} == images/@(LIST|PIECES) ]]; then
      get_payload_path "${path}" path
      get_file_attribute "${path}" sha256 sum
      [[ ${sum} == "${ENTRY_SHA[index]}" ]] || problems+=("${path} is not as it was baked")
    fi
  done
  ((${#problems[@]} == 0)) || die "${EXIT_DAMAGED}" "this image was changed after it was baked; nothing was started" "${problems[@]}"
}

# Finds this machine's bundle, runs it, and removes it.
first_boot_of_image() {
  local member
  if ! get_installed_member > /dev/null; then
    require_intact_signature_verifier
    if wait_for_host_bundle; then
      wait_for_clock "${SELECTED_BUNDLE_VALID_FROM}"
      install_chosen
      remove_bundles ''
      return 0
    fi
  fi
  member=$(get_installed_member)
  log_info "This machine is a member already: ${member#* }."
  find_candidate_bundles
  remove_bundles "${member%% *}"
}

# If the image demands signatures, nobody may have changed what checks them.
require_intact_signature_verifier() {
  local path index
  demands_signature || return 0
  cache_file_attributes "${APPLY_COMMAND_PATH}" "${ALLOWED_SIGNERS}"
  for path in "${APPLY_COMMAND_PATH}" "${ALLOWED_SIGNERS}"; do
    index=${ENTRY_INDEX[${path}]-}
    if [[ -z ${index} ]] || ! has_file_attributes "${path}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}"; then
      die "${EXIT_DAMAGED}" "${path}, which demands a signature, is not as it was baked; nothing was run"
    fi
  done
}

# Prints "DIGEST HOST of CLUSTER" of a finished install; fails without one.
get_installed_member() {
  local folder line host='' cluster=''
  for folder in "${HOST_STATE_ROOT}"/*; do
    [[ -d ${folder}/generations && -f ${folder}/bundle/bundle.conf ]] || continue
    ! has_journal_entry "${folder}/transaction" begin || continue
    while IFS= read -r line; do
      case ${line} in
        HOST=*) host=${line#*=} ;;
        CLUSTER=*) cluster=${line#*=} ;;
        *) ;;
      esac
    done < "${folder}/bundle/bundle.conf"
    printf '%s %s of %s' "$(sha256 "${folder}/bundle/MANIFEST")" "${host//\'/}" "${cluster//\'/}"
    return 0
  done
  return 1
}

# Runs the bundle as somebody would by hand.
install_chosen() {
  local code=0 unlock=${FIRSTBOOT_CONFIG[UNLOCK_FILE]}
  local -a words=(install) hints=()
  if [[ -n ${unlock} ]]; then
    [[ ${unlock} == /* ]] || unlock=${SELECTED_BUNDLE%/*}/${unlock}
  fi
  if [[ -f ${unlock} ]]; then
    words+=(--unlock-file "${unlock}")
  elif [[ -n ${unlock} ]]; then
    warn "there is no file ${unlock}, which UNLOCK_FILE in ${FIRSTBOOT_SETTINGS} names"
  fi
  log_info "Installing from ${SELECTED_BUNDLE} ..."
  run_bundle "${SELECTED_BUNDLE}" "${words[@]}" || code=$?
  ((code != EXIT_USAGE)) || hints=("Here, the file with the unlock code of sealed keys is named by UNLOCK_FILE in ${FIRSTBOOT_SETTINGS}.")
  hints+=("$(print_firstboot_retry_hint)")
  ((code == 0)) || die "${code}" "${SELECTED_BUNDLE} did not install (exit code ${code}): see its messages above" "${hints[@]}"
}

# DIGEST: Removes this machine's bundles, which hold its keys, from the folder: those with this digest, or all if it is empty. Nothing is
# removed from a medium.
remove_bundles() {
  local index file unlock=${FIRSTBOOT_CONFIG[UNLOCK_FILE]}
  for index in "${!CANDIDATE_BUNDLES[@]}"; do
    file=${CANDIDATE_BUNDLES[index]}
    [[ ${file} == "${FIRSTBOOT_CONFIG[FOLDER]}"/* ]] || continue
    if [[ ${CANDIDATE_STATUSES[index]} != mine ]]; then
      warn "${file} stays: it ${CANDIDATE_STATUSES[index]}. If it holds keys, delete it."
    elif [[ -z $1 || ${CANDIDATE_DIGESTS[index]} == "$1" ]]; then
      remove_firstboot_bundle "${file}"
    fi
  done
  if [[ -n ${unlock} && -n ${FIRSTBOOT_CONFIG[FOLDER]} ]]; then
    [[ ${unlock} == /* ]] || unlock=${FIRSTBOOT_CONFIG[FOLDER]}/${unlock}
    [[ ${unlock} != "${FIRSTBOOT_CONFIG[FOLDER]}"/* || ! -e ${unlock} ]] || remove_firstboot_bundle "${unlock}"
  fi
}
