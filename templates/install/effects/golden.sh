# shellcheck shell=bash
# What only images need: effects of bake and of the first boot.

STATE_PARENTS=() # folders made so that there is a journal, innermost first

make_state_parents() {
  local path=${CONF[STATE_DIR]} index mode
  while [[ ! -d ${ROOT}${path} ]]; do
    STATE_PARENTS+=("${path}")
    path=${path%/*}
  done
  for ((index = ${#STATE_PARENTS[@]} - 1; index >= 0; index--)); do
    path=${STATE_PARENTS[index]} mode=0755
    [[ ${path} != "${CONF[STATE_DIR]}" && ${path} != "${HOST_STATE_ROOT}" ]] || mode=0700
    mkdir -m "${mode}" -- "${ROOT}${path}"
  done
}

set_directory_mtimes() {
  touch --no-create --date="@${FILE_MTIME}" -- "${@/#/"${ROOT}"}" 2> /dev/null || true
}

# PATH TARGET: by such links systemd knows that a unit is enabled.
write_link() {
  local new=${ROOT}${1%/*}/.${1##*/}.bundlegen
  is_allowed_destination "$1" || refuse_effect "a link at ${1:-no path}" || return 1
  create_directory "${1%/*}"
  back_up_files "$1"
  rm -f -- "${new}"
  ln -s -- "$2" "${new}"
  touch --no-dereference --date="@${FILE_MTIME}" -- "${new}"
  mv -fT -- "${new}" "${ROOT}$1"
  sync -- "${ROOT}${1%/*}"
  log_effect "enabled ${1##*/}"
}

mount_read_only() {
  local words
  MEDIUM=$(mktemp -d /run/bundlegen-firstboot.XXXXXXXX) || return 1
  words=$(mount -o ro,noexec,nosuid,nodev -- "$1" "${MEDIUM}" 2>&1) && return 0
  # without the folder's name, which is another each time
  words=${words#"mount: ${MEDIUM}: "}
  words=${words//"${MEDIUM}"/it}
  MEDIUM_FAULT="$1 cannot be mounted: ${words%%$'\n'*}"
  rmdir -- "${MEDIUM}" || true
  MEDIUM=''
  return 1
}

unmount_medium() {
  [[ -n ${MEDIUM} ]] || return 0
  umount -- "${MEDIUM}" 2> /dev/null || umount --lazy -- "${MEDIUM}" || true
  rmdir -- "${MEDIUM}" 2> /dev/null || true
  MEDIUM='' MEDIUM_OF=''
}

# FILE WORD...: where the image demands a signature, only with one.
run_bundle() {
  if demands_signature; then /bin/bash -p "${APPLY_COMMAND_PATH}" "$@"; else sh "$1" -- "${@:2}"; fi < /dev/null
}

# FILE: prints whose bundle it is. Where the image demands a signature, nothing of the bundle is run.
identify_bundle() {
  if demands_signature; then /bin/bash -p "${APPLY_COMMAND_PATH}" --identify "$1" 2>&1; else sh "$1" -- identify 2> /dev/null; fi < /dev/null
}

remove_firstboot_bundle() {
  [[ -n ${FIRSTBOOT_CONFIG[FOLDER]} && $1 == "${FIRSTBOOT_CONFIG[FOLDER]}"/?* ]] || refuse_effect "$1 is not in the folder of the first boot" || return 1
  rm -f -- "$1" && log_info "Removed $1, which holds this machine's keys."
}
