# shellcheck shell=bash
# The first boot's search for this machine's bundle, in a folder and on a medium.

declare -gA FIRSTBOOT_CONFIG=([MEDIUM_LABEL]=BUNDLEGEN [FOLDER]=/var/lib/bundlegen-firstboot [WAIT]=300 [UNLOCK_FILE]='')
declare -grA SETTING_SHAPE=([MEDIUM_LABEL]='[A-Za-z0-9._-]{0,64}' [FOLDER]="(${PATH_SHAPE})?" [WAIT]='[0-9]{1,7}|forever'
  [UNLOCK_FILE]='[A-Za-z0-9._@+/-]*')
declare -grA SETTING_HELP=([MEDIUM_LABEL]='MEDIUM_LABEL is made of letters, digits and . _ -; or it is empty.'
  [FOLDER]='FOLDER begins with / and is made of letters, digits and / . _ @ + -; or it is empty.'
  [WAIT]='WAIT is a number of seconds, 0 for once, or forever.'
  [UNLOCK_FILE]='UNLOCK_FILE is made of letters, digits and / . _ @ + -; or it is empty.')
readonly FIRSTBOOT_POLL_SECONDS=3 # seconds
readonly MOST_UNNAMED=200         # files in a place that are not called as bundles are, and are looked into all the same
readonly TRY_AGAIN='Nothing is half-installed. When it is put right: systemctl start bundlegen-firstboot'

MEDIUM=''                    # where the medium is mounted
MEDIUM_OF=''                 # the device that is
MEDIUM_ID=''                 # which medium that was: another one may be in its place now, under the same label
MEDIUM_FAULT=''              # why the one that is there is not mounted
CANDIDATE_BUNDLES=()         # the files that were found
CANDIDATE_STATUSES=()        # of each: mine, or what it is, in words
CANDIDATE_DIGESTS=()         # of each that is mine: its payload digest
CANDIDATE_VALID_FROM=()      # of each that is mine: from when its certificates are valid, in seconds since 1970
SELECTED_BUNDLE=''           # the one to be installed
SELECTED_BUNDLE_VALID_FROM=0 # its moment

# Reads KEY='value' lines, and executes nothing.
load_firstboot_settings() {
  local line number=0 words pattern="^([A-Z_]+)='([^']*)'\$"
  [[ -f ${FIRSTBOOT_SETTINGS} ]] || return 0
  while IFS= read -r line || [[ -n ${line} ]]; do
    number=$((number + 1))
    # without blanks around it, and without the line end of Windows
    line=${line#"${line%%[![:space:]]*}"}
    line=${line%"${line##*[![:space:]]}"}
    [[ ${line} != '' && ${line} != '#'* ]] || continue
    words="They are MEDIUM_LABEL, FOLDER, WAIT and UNLOCK_FILE, each KEY='value'."
    if [[ ${line} =~ ${pattern} ]]; then
      ! set_firstboot_setting "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}" || continue
      words=${SETTING_HELP[${line%%=*}]-${words}}
    fi
    die "${EXIT_USAGE}" "line ${number} of ${FIRSTBOOT_SETTINGS} is not a setting: ${line//[[:cntrl:]]/?}" "${words}" "${TRY_AGAIN}"
  done < "${FIRSTBOOT_SETTINGS}"
}

# KEY VALUE: Fails if there is no such key, or if it cannot have this value.
set_firstboot_setting() {
  local shape=${SETTING_SHAPE[$1]-}
  [[ -n ${shape} && $2 =~ ^(${shape})$ ]] || return 1
  FIRSTBOOT_CONFIG[$1]=$2
}

# START: Have WAIT seconds passed since then?
has_firstboot_wait_expired() {
  local moment
  get_uptime_seconds moment
  [[ ${FIRSTBOOT_CONFIG[WAIT]} != forever ]] && ((moment - $1 >= 10#${FIRSTBOOT_CONFIG[WAIT]}))
}

# Prints what to do after a failure. If an install was interrupted, kubelet may run what it has left.
print_firstboot_retry_hint() {
  local folder
  for folder in "${HOST_STATE_ROOT}"/*; do
    has_journal_entry "${folder}/transaction" begin || continue
    printf 'An install was interrupted here. Bring its bundle again, which finishes it, or undo it: bash %s/bundle/install.sh rollback' "${folder}"
    return 0
  done
  printf '%s' "${TRY_AGAIN}"
}

# Sets CHOSEN, and waits WAIT seconds for it. Fails if somebody installs a member here meanwhile.
wait_for_host_bundle() {
  local start told='' seen line
  get_uptime_seconds start
  log_info "Looking for this machine's bundle $(searched_places) ..."
  while true; do
    ! get_installed_member > /dev/null || return 1
    find_candidate_bundles
    seen=$(list_candidates)
    [[ ${seen} == "${told}" ]] || while IFS= read -r line; do
      log_info "${line}"
    done <<< "${seen:-  nothing is there any more}"
    told=${seen}
    choose_bundle
    [[ -z ${SELECTED_BUNDLE} ]] || return 0
    ! has_firstboot_wait_expired "${start}" || fail_without_bundle
    sleep "${FIRSTBOOT_POLL_SECONDS}"
  done
}

# Prints where bundles are looked for.
searched_places() {
  local said=''
  [[ -z ${FIRSTBOOT_CONFIG[FOLDER]} ]] || said="in ${FIRSTBOOT_CONFIG[FOLDER]}"
  [[ -z ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]} ]] || said+="${said:+, }on a medium labelled ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]}"
  printf '%s' "${said:-nowhere, as both places are switched off}"
}

# Sets CANDIDATES, and what each of them is. It begins anew each time, because addresses and files may come late.
find_candidate_bundles() {
  CANDIDATE_BUNDLES=()
  CANDIDATE_STATUSES=()
  CANDIDATE_DIGESTS=()
  CANDIDATE_VALID_FROM=()
  [[ -z ${FIRSTBOOT_CONFIG[FOLDER]} ]] || examine_folder "${FIRSTBOOT_CONFIG[FOLDER]}" own
  ! mount_medium || examine_folder "${MEDIUM}" medium
}

# FOLDER own|medium: Looks at bundles under any name: some systems block *.run, and FAT changes names.
examine_folder() {
  local file name unnamed=0
  for file in "$1"/*; do
    # it is still being written
    [[ -f ${file} && ${file} != *.part ]] || continue
    name=${file##*/}
    name=${name,,}
    if [[ ${name} == *.run.[0-9][0-9][0-9]* ]]; then
      note_candidate "${file}" "is a part of a bundle: put the parts together, in order, into one file" '' 0
    elif [[ ${name} == *.run ]] || { ((unnamed += 1, unnamed <= MOST_UNNAMED)) && read_bundle_label "${file}" > /dev/null; }; then
      examine_bundle "${file}" "$2"
    fi
  done
}

# FILE VERDICT DIGEST MOMENT
note_candidate() {
  CANDIDATE_BUNDLES+=("$1")
  CANDIDATE_STATUSES+=("$2")
  CANDIDATE_DIGESTS+=("$3")
  CANDIDATE_VALID_FROM+=("$4")
}

# FILE own|medium: Only root may have written a file in our own folder, because it is run as root.
examine_bundle() {
  local words line code=0 digest='' moment=0 whom='' verdict
  if [[ $2 == own ]] && ! is_roots_alone "$1"; then
    verdict="is not root's alone, or its folder is not, and was not looked into"
  elif ! demands_signature && ! read_bundle_label "$1" > /dev/null; then
    verdict="is no bundle"
  else
    words=$(identify_bundle "$1") || code=$?
    verdict="is damaged"
    while read -r line; do
      case ${line} in
        'host '*) whom=${line#host } ;;
        'digest '*) digest=${line#digest } ;;
        'valid-from '*) moment=${line#valid-from } ;;
        'error: '*) verdict="is refused: ${line#error: }" ;;
        *) ;;
      esac
    done <<< "${words}"
    [[ ! ${digest} =~ ^[0-9a-f]{64}$ ]] || case ${code} in
      0) verdict=mine ;;
      "${EXIT_WRONG_HOST}") verdict="is for ${whom:-no machine}" ;;
      *) ;;
    esac
  fi
  # bundles of version 0.1 do not say it
  [[ ${moment} =~ ^[1-9][0-9]{0,11}$ ]] || moment=0
  note_candidate "$1" "${verdict}" "${digest}" "${moment}"
}

# FILE: Can nobody but root write to it or its folder?
is_roots_alone() {
  local path facts
  for path in "$1" "${1%/*}"; do
    facts=$(stat -c '%u %a' -- "${path}") || return 1
    [[ ! -L ${path} && ${facts} =~ ^0\ [0-7]*[0145][0145]$ ]] || return 1
  done
}

# Sets CHOSEN if there is one for this machine. The same bundle may be in two places.
choose_bundle() {
  local index other=''
  SELECTED_BUNDLE=''
  for index in "${!CANDIDATE_BUNDLES[@]}"; do
    [[ ${CANDIDATE_STATUSES[index]} == mine ]] || continue
    if [[ -z ${SELECTED_BUNDLE} ]]; then
      SELECTED_BUNDLE=${CANDIDATE_BUNDLES[index]} SELECTED_BUNDLE_VALID_FROM=${CANDIDATE_VALID_FROM[index]} other=${CANDIDATE_DIGESTS[index]}
    elif [[ ${CANDIDATE_DIGESTS[index]} != "${other}" ]]; then
      die "${EXIT_PREFLIGHT}" "there are two different bundles for this machine: ${SELECTED_BUNDLE} and ${CANDIDATE_BUNDLES[index]}" \
        "Take away the one that is not meant." "${TRY_AGAIN}"
    fi
  done
}

# Prints a line for each file that was found.
list_candidates() {
  local index
  for index in "${!CANDIDATE_BUNDLES[@]}"; do
    printf '  %s %s\n' "${CANDIDATE_BUNDLES[index]//[[:cntrl:]]/?}" "${CANDIDATE_STATUSES[index]/#mine/is for this machine}"
  done
  [[ -z ${MEDIUM_FAULT} ]] || printf '  %s\n' "${MEDIUM_FAULT}"
}

fail_without_bundle() {
  local -a told=()
  mapfile -t told < <(list_candidates)
  ((${#CANDIDATE_BUNDLES[@]} > 0)) || told+=("There is no *.run at all. There is no bundle under another name either.")
  [[ -z ${FIRSTBOOT_CONFIG[FOLDER]} || -d ${FIRSTBOOT_CONFIG[FOLDER]} ]] || told+=("There is no folder ${FIRSTBOOT_CONFIG[FOLDER]}.")
  if [[ -z ${MEDIUM_FAULT} && -n ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]} ]]; then
    told+=("${MEDIUM_OF:-No disk}${MEDIUM_OF:+ was looked at (its top folder), which} has the label ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]}.")
  fi
  die "${EXIT_WRONG_HOST}" "no bundle for this machine ($(host_name)) was found $(searched_places)" "${told[@]}" "$(print_firstboot_retry_hint)"
}

# Sets MEDIUM to where the medium with our label is mounted; fails without one.
mount_medium() {
  local device=/dev/disk/by-label/${FIRSTBOOT_CONFIG[MEDIUM_LABEL]} id
  [[ -n ${FIRSTBOOT_CONFIG[MEDIUM_LABEL]} ]] || return 1
  if [[ ! -b ${device} ]] && has_command blkid; then
    device=$(blkid --label "${FIRSTBOOT_CONFIG[MEDIUM_LABEL]}" 2> /dev/null) || device=''
  fi
  id=$(readlink -f -- "${device:-/}")$(blkid --probe --match-tag UUID --output value -- "${device}" 2> /dev/null || true)
  if [[ -n ${MEDIUM} && ${device} == "${MEDIUM_OF}" && ${id} == "${MEDIUM_ID}" ]]; then
    return 0
  fi
  unmount_medium
  MEDIUM_FAULT=''
  [[ -n ${device} && -b ${device} ]] || return 1
  mount_read_only "${device}" || return 1
  MEDIUM_OF=${device} MEDIUM_ID=${id}
}
