# shellcheck shell=bash
# The search for this machine's bundle on first boot, in the drop directory (FOLDER) and on a labeled drive.

# The maximum number of files per directory that are inspected even though their names do not end in .run.
readonly MAX_UNNAMED_CANDIDATES=200

# The labeled drive: a USB drive, CD or second disk.
MEDIUM=''       # Its mount point, or empty if it is not mounted.
MEDIUM_OF=''    # Its device path.
MEDIUM_ID=''    # Its resolved device path and UUID, which reveal a swap for another drive with the same label.
MEDIUM_FAULT='' # The error message if it is present but could not be mounted.

# Parallel arrays with one element for each file that may be a bundle.
CANDIDATE_BUNDLES=()  # The path.
CANDIDATE_MATCHES=()  # "yes" if the file is an intact bundle for this machine, otherwise "no".
CANDIDATE_STATUSES=() # A description for the user that follows the path, such as "is damaged".
CANDIDATE_DIGESTS=()  # The payload digest, if the bundle matches.

SELECTED_BUNDLE='' # The bundle to install.
BUNDLE_CONFLICT='' # The error message if several different bundles are for this machine.

# Prints how to continue after a failed first boot.
# An interrupted install gets its own hint, because kubelet may be running the files that it left behind.
print_firstboot_retry_hint() {
  local state_dir
  for state_dir in "${HOST_STATE_ROOT}"/*; do
    if has_journal_entry "${state_dir}/transaction" begin; then
      printf 'An install was interrupted here. To finish it, provide its bundle again and run: %s\n' \
        "${SUDO}systemctl start bundlegen-firstboot"
      printf 'To roll it back instead, run: %s' "${SUDO}bash ${state_dir}/bundle/install.sh rollback"
      return 0
    fi
  done
  printf '%s' "${FIRSTBOOT_RETRY_HINT}"
}

# Polls for this machine's bundle, and exits if none appears within the WAIT setting.
# Globals:
#   Sets SELECTED_BUNDLE and the CANDIDATE_ arrays.
# Returns:
#   0 if a bundle was selected, 1 if someone else installed a member on this machine in the meantime.
wait_for_host_bundle() {
  local listing previous_listing='' line
  log_info "Looking for this machine's bundle $(describe_search_locations) ..."
  while true; do
    if get_installed_member > /dev/null; then
      return 1
    fi
    find_candidate_bundles
    select_matching_bundle
    listing=$(list_candidates)
    if [[ ${listing} != "${previous_listing}" ]]; then
      while IFS= read -r line; do
        log_info "${line}"
      done <<< "${listing:-  the files listed above are no longer present}"
    fi
    previous_listing=${listing}
    if [[ -n ${SELECTED_BUNDLE} ]]; then
      return 0
    fi
    if has_firstboot_wait_expired; then
      die_bundle_not_found
    fi
    sleep "${FIRSTBOOT_POLL_SECONDS}"
  done
}

# Prints where the first boot searches for bundles, as the end of a sentence.
describe_search_locations() {
  local locations=''
  if [[ -n ${FIRSTBOOT_CONFIG[FOLDER]} ]]; then
    locations="in ${FIRSTBOOT_CONFIG[FOLDER]}"
  fi
  if [[ -n ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]} ]]; then
    locations+="${locations:+ or }on a drive labeled ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]}"
  fi
  printf '%s' "${locations:-(the search is disabled: FOLDER and MEDIUM_LABEL are both empty)}"
}

# Finds and classifies the possible bundles in the drop directory and on the labeled drive.
# Every call starts from scratch, because files and the machine's addresses can appear late.
# Globals:
#   Sets the CANDIDATE_ arrays.
find_candidate_bundles() {
  CANDIDATE_BUNDLES=()
  CANDIDATE_MATCHES=()
  CANDIDATE_STATUSES=()
  CANDIDATE_DIGESTS=()
  if [[ -n ${FIRSTBOOT_CONFIG[FOLDER]} ]]; then
    scan_directory_for_bundles "${FIRSTBOOT_CONFIG[FOLDER]}" local
  fi
  if mount_labeled_drive; then
    scan_directory_for_bundles "${MEDIUM}" drive
  fi
}

# Records each possible bundle in a directory as a candidate.
# Bundles are also recognized by their content, because some systems block *.run files and FAT changes file names.
# Arguments:
#   The directory, and its type: "local" (the drop directory) or "drive".
# Globals:
#   Appends to the CANDIDATE_ arrays.
scan_directory_for_bundles() {
  local directory=$1 location=$2 file name unnamed_count=0
  for file in "${directory}"/*; do
    # A .part file is still being written.
    if [[ ! -f ${file} || ${file} == *.part ]]; then
      continue
    fi
    name=${file##*/}
    name=${name,,}
    if [[ ${name} == *.run.[0-9][0-9][0-9]* ]]; then
      add_candidate "${file}" no "is part of a split bundle; concatenate the parts, in order, into one file" ''
    elif [[ ${name} == *.run ]]; then
      classify_bundle "${file}" "${location}"
    else
      unnamed_count=$((unnamed_count + 1))
      if ((unnamed_count <= MAX_UNNAMED_CANDIDATES)) && read_bundle_label "${file}" > /dev/null; then
        classify_bundle "${file}" "${location}"
      fi
    fi
  done
}

# Appends one file to the CANDIDATE_ arrays.
# Arguments:
#   The path, whether it is this machine's bundle (yes or no), its description, and its payload digest.
add_candidate() {
  local file=$1 matches=$2 description=$3 digest=$4
  CANDIDATE_BUNDLES+=("${file}")
  CANDIDATE_MATCHES+=("${matches}")
  CANDIDATE_STATUSES+=("${description}")
  CANDIDATE_DIGESTS+=("${digest}")
}

# Determines whether a file is an intact bundle for this machine, and records it as a candidate either way.
# Arguments:
#   The file, and the type of its directory: "local" (the drop directory) or "drive".
# Globals:
#   Appends to the CANDIDATE_ arrays.
classify_bundle() {
  local file=$1 location=$2 identity line status=0 digest='' host='' matches=no description
  # Identifying a bundle can execute it as root, so a local file that another user could have written is skipped.
  if [[ ${location} == local ]] && ! is_writable_only_by_root "${file}"; then
    description="was skipped because it or its directory is a symlink or is writable by users other than root"
  elif ! demands_signature && ! read_bundle_label "${file}" > /dev/null; then
    description="is not a bundle"
  else
    identity=$(identify_bundle "${file}") || status=$?
    description="is damaged"
    while read -r line; do
      case ${line} in
        'host '*) host=${line#host } ;;
        'digest '*) digest=${line#digest } ;;
        'error: '*) description="was rejected: ${line#error: }" ;;
        *) ;;
      esac
    done <<< "${identity}"
    if [[ ${digest} =~ ^[0-9a-f]{64}$ ]]; then
      if ((status == 0)); then
        matches=yes
        description="is for this machine"
      elif ((status == EXIT_WRONG_HOST)); then
        description="is for ${host:-building images}"
      fi
    fi
  fi
  add_candidate "${file}" "${matches}" "${description}" "${digest}"
}

# Returns 0 if a file and its directory are owned by root, are not symlinks, and are writable by no other user.
# Arguments:
#   The file.
is_writable_only_by_root() {
  local file=$1 path owner_and_mode
  for path in "${file}" "${file%/*}"; do
    owner_and_mode=$(stat -c '%u %a' -- "${path}") || return 1
    if [[ -L ${path} || ! ${owner_and_mode} =~ ^0\ [0-7]*[0145][0145]$ ]]; then
      return 1
    fi
  done
}

# Selects the candidate that is this machine's bundle, if there is exactly one. Copies of a bundle count as one.
# Globals:
#   Sets SELECTED_BUNDLE, which is empty if none was selected, and BUNDLE_CONFLICT.
select_matching_bundle() {
  local index selected_digest=''
  SELECTED_BUNDLE=''
  BUNDLE_CONFLICT=''
  for index in "${!CANDIDATE_BUNDLES[@]}"; do
    if [[ ${CANDIDATE_MATCHES[index]} == no ]]; then
      continue
    fi
    if [[ -z ${SELECTED_BUNDLE} ]]; then
      SELECTED_BUNDLE=${CANDIDATE_BUNDLES[index]}
      selected_digest=${CANDIDATE_DIGESTS[index]}
    elif [[ ${CANDIDATE_DIGESTS[index]} != "${selected_digest}" ]]; then
      BUNDLE_CONFLICT="there are two different bundles for this machine:"
      BUNDLE_CONFLICT+=" ${SELECTED_BUNDLE} and ${CANDIDATE_BUNDLES[index]}"
      SELECTED_BUNDLE=''
      return 0
    fi
  done
}

# Prints one line for each candidate, and for any error of the labeled drive or conflict between the candidates.
list_candidates() {
  local index
  for index in "${!CANDIDATE_BUNDLES[@]}"; do
    printf '  %s %s\n' "${CANDIDATE_BUNDLES[index]//[[:cntrl:]]/?}" "${CANDIDATE_STATUSES[index]}"
  done
  if [[ -n ${MEDIUM_FAULT} ]]; then
    printf '  %s\n' "${MEDIUM_FAULT}"
  fi
  if [[ -n ${BUNDLE_CONFLICT} ]]; then
    printf '  %s\n' "${BUNDLE_CONFLICT//[[:cntrl:]]/?}"
  fi
}

# Reports what the search found instead of this machine's bundle, and exits: with EXIT_PREFLIGHT if it found
# several, and otherwise with EXIT_WRONG_HOST.
die_bundle_not_found() {
  local directory=${FIRSTBOOT_CONFIG[FOLDER]} label=${FIRSTBOOT_CONFIG[MEDIUM_LABEL]}
  local -a details=()
  if [[ -n ${BUNDLE_CONFLICT} ]]; then
    die "${EXIT_PREFLIGHT}" "${BUNDLE_CONFLICT}" "Remove the one that you do not want to install." \
      "$(print_firstboot_retry_hint)"
  fi
  mapfile -t details < <(list_candidates)
  if ((${#CANDIDATE_BUNDLES[@]} == 0)); then
    details+=("No *.run file was found, and no other file is a bundle.")
  fi
  if [[ -n ${directory} && ! -d ${directory} ]]; then
    details+=("The directory ${directory} does not exist.")
  fi
  if [[ -z ${MEDIUM_FAULT} && -n ${label} ]]; then
    if [[ -n ${MEDIUM_OF} ]]; then
      details+=("${MEDIUM_OF} has the label ${label}. Only its top-level directory was searched.")
    else
      details+=("No drive has the label ${label}.")
    fi
  fi
  die "${EXIT_WRONG_HOST}" "no bundle for this machine ($(host_name)) was found $(describe_search_locations)" \
    "${details[@]}" "$(print_firstboot_retry_hint)"
}

# Mounts the drive that has the configured label read-only, unless the same drive is already mounted.
# Globals:
#   Sets MEDIUM, MEDIUM_OF, MEDIUM_ID and MEDIUM_FAULT.
# Returns:
#   1 if no label is configured, no drive has the label, or the mount fails.
mount_labeled_drive() {
  local label=${FIRSTBOOT_CONFIG[MEDIUM_LABEL]} device drive_id
  [[ -n ${label} ]] || return 1
  device=/dev/disk/by-label/${label}
  if [[ ! -b ${device} ]] && has_command blkid; then
    device=$(blkid --label "${label}" 2> /dev/null) || device=''
  fi
  drive_id=$(readlink -f -- "${device:-/}")
  drive_id+=$(blkid --probe --match-tag UUID --output value -- "${device}" 2> /dev/null || true)
  if [[ -n ${MEDIUM} && ${device} == "${MEDIUM_OF}" && ${drive_id} == "${MEDIUM_ID}" ]]; then
    return 0
  fi
  unmount_medium
  MEDIUM_FAULT=''
  [[ -b ${device} ]] || return 1
  mount_read_only "${device}" || return 1
  MEDIUM_OF=${device}
  MEDIUM_ID=${drive_id}
}
