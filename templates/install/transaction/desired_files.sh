# shellcheck shell=bash
# What is to be in place, what of it is not, and what it costs to change that.

DESIRED_FILES=() # PATH MODE OWNER SHA256 SOURCE, one file after the other
MISSING_FILES=() # PATH MODE OWNER SOURCE of what of WANTED is not there just so

add_desired_file() {
  local source index=${ENTRY_INDEX[$1]}
  get_payload_path "$1" source
  DESIRED_FILES+=("$1" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${ENTRY_SHA[index]}" "${source}")
}

# [WITHOUT]: all that this run places but this path, and the installer for later commands.
collect_desired_files() {
  local path folder=${CONF[STATE_DIR]}/bundle
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${path} != /* || ${path} == "${1-}" ]] || ! is_installed_by_task "${path}" || add_desired_file "${path}"
  done
  DESIRED_FILES+=("${folder}/install.sh" 0700 root:root "${ENTRY_SHA[${ENTRY_INDEX[install.sh]}]}" "${PAYLOAD_DIR}/install.sh"
    "${folder}/bundle.conf" 0600 root:root "${ENTRY_SHA[${ENTRY_INDEX[bundle.conf]}]}" "${PAYLOAD_DIR}/bundle.conf"
    "${folder}/MANIFEST" 0600 root:root "${PAYLOAD_DIGEST}" "${PAYLOAD_DIR}/MANIFEST")
}

# PATH MODE OWNER SHA256: the static Pod manifest may also be as it is for later starts.
is_file_up_to_date() {
  local sum
  has_file_attributes "${ROOT}$1" "${@:2:3}" && return 0
  get_file_attribute "${ROOT}$1" sha256 sum
  [[ $1 == "${POD_MANIFEST}" ]] && has_file_attributes "${ROOT}$1" "$2" "$3" "${sum}" && has_manifest_record "rendered $4"$'\n'"manifest ${sum}"
}

# Sets MISSING; fails if nothing is.
has_missing_files() {
  local index
  local -a files=()
  MISSING_FILES=()
  for ((index = 0; index < ${#DESIRED_FILES[@]}; index += 5)); do
    files+=("${ROOT}${DESIRED_FILES[index]}")
  done
  cache_file_attributes "${files[@]}"
  for ((index = 0; index < ${#DESIRED_FILES[@]}; index += 5)); do
    is_file_up_to_date "${DESIRED_FILES[@]:index:4}" || MISSING_FILES+=("${DESIRED_FILES[@]:index:3}" "${DESIRED_FILES[index + 4]}")
  done
  ((${#MISSING_FILES[@]} > 0))
}

install_desired_files() {
  ! has_missing_files || write_files "${MISSING_FILES[@]}"
}

# All but the static Pod manifest, with which kubelet starts etcd at once.
place_files() {
  collect_desired_files "${POD_MANIFEST}"
  install_desired_files
  remove_dropped_files
}

# Those of the last bundle that this one lacks, unless somebody changed them or kubelet uses them.
remove_dropped_files() {
  local last=${CONF[STATE_DIR]}/bundle/MANIFEST start='' sum path
  local -a dropped=()
  [[ -f ${JOURNALED_ITEMS[${last}]-} ]] || return 0
  [[ ! -f ${ROOT}${CONF[KUBELET_DROPIN]} ]] || read_text "${ROOT}${CONF[KUBELET_DROPIN]}" start
  while read -r _ _ sum path; do
    [[ ${path} == /* && -z ${ENTRY_INDEX[${path}]-} && ${path} != "${POD_MANIFEST}" && ${start} != *"=${path}"[[:space:]]* ]] || continue
    ! is_installed_by_task "${path}" || [[ $(sha256 "${ROOT}${path}") != "${sum}" ]] || dropped+=("${path}")
  done < "${JOURNALED_ITEMS[${last}]}"
  ((${#dropped[@]} == 0)) || remove_files "${dropped[@]}"
}

# PATH: sets EFFECT to what a change of this file costs, by the table EFFECTS.
lookup_restart_effect() {
  local line path condition
  for line in "${EFFECTS[@]}"; do
    path=${line%% *} condition=${line##* } RESTART_EFFECT=${line#* }
    RESTART_EFFECT=${RESTART_EFFECT%% *}
    [[ ${path} != @* ]] || path=${CONF[${path#@}]}
    # shellcheck disable=SC2053 # a pattern
    [[ $1 == ${path} ]] || continue
    [[ ${condition} != - && ${CONF[${condition%%=*}]} != "${condition#*=}" ]] || return 0
  done
}
