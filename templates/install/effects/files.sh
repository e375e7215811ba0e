# shellcheck shell=bash
# Files and folders of the host. --root comes in front of each path.

FILE_MTIME='' # the time that written files get, in seconds since 1970; empty: that of the moment

create_directory() {
  local path=$1 mode=0755
  [[ -n ${path} && ! -d ${ROOT}${path} ]] || return 0
  create_directory "${path%/*}"
  [[ ! -e ${ROOT}${path} && ! -L ${ROOT}${path} ]] \
    || fail "${path} must be a folder, and is a file or a link to nothing" "Move it away."
  # as kubeadm and the packages make them
  [[ ${path} != @("${POD_MANIFEST%/*}"|"${CONF[DATA_DIR]-}"|"${CONF[STATE_DIR]}"*) ]] || mode=0700
  journal_append folder "${path}"
  mkdir -m "${mode}" -- "${ROOT}${path}"
  restore_selinux_labels "${path}"
}

# FILE: only rotate-ca changes whom a member trusts, or what begins it anew.
require_unchanged_ca() {
  [[ ${CONF[CA_ROUND]} != @(2|now) && ${CONF[OPERATION]} != @(add|replace|restore) ]] && has_wal && is_managed_file "${CA_FILE}" || return 0
  is_same_ca "${ROOT}${CA_FILE}" "$1" || refuse_effect "another CA in ${CA_FILE}, without rotate-ca"
}

# [PATH MODE OWNER SOURCE]...: each takes its place in one step, once all are on the disk.
write_files() {
  local index new
  local -a paths=() written=() secret=()
  for ((index = 1; index <= $#; index += 4)); do
    paths+=("${!index}")
    is_allowed_destination "${paths[-1]}" || refuse_effect "a file at ${paths[-1]:-no path}" || return 1
    create_directory "${paths[-1]%/*}"
    # kubelet does not read hidden files
    written+=("${ROOT}${paths[-1]%/*}/.${paths[-1]##*/}.bundlegen")
  done
  back_up_files "${paths[@]}"
  rm -f -- "${written[@]}"
  for index in "${!paths[@]}"; do
    new=${written[index]}
    [[ ${paths[index]} != "${CA_FILE}" ]] || require_unchanged_ca "$4" || return 1
    # umask 077: as root:root with 0600, until it has its final owner and mode
    cat -- "$4" > "${new}"
    # but for the group, in a folder that gives files its own
    [[ $3 == root:root && -G ${new} && ${GROUPS[0]} == 0 ]] || chown -- "$3" "${new}"
    if [[ $2 == 0600 ]]; then secret+=("${new}"); else chmod -- "$2" "${new}"; fi
    shift 4
  done
  # umask is nothing to a folder with a default ACL
  ((${#secret[@]} == 0)) || chmod 0600 -- "${secret[@]}"
  [[ -z ${FILE_MTIME} ]] || touch --date="@${FILE_MTIME}" -- "${written[@]}"
  sync -- "${written[@]}"
  for index in "${!paths[@]}"; do
    mv -fT -- "${written[index]}" "${ROOT}${paths[index]}"
    [[ ${paths[index]} == "${CONF[STATE_DIR]}"/* ]] || log_effect "placed ${paths[index]}"
  done
  sync -- "${written[@]%/*}"
  restore_selinux_labels "${paths[@]/#/"${ROOT}"}"
}

remove_files() {
  local path
  local -a folders=("${@%/*}")
  for path in "$@"; do
    is_allowed_destination "${path}" || refuse_effect "to remove ${path:-no path}" || return 1
  done
  disable_timers "$@"
  back_up_files "$@"
  rm -f -- "${@/#/"${ROOT}"}"
  sync -- "${folders[@]/#/"${ROOT}"}"
  log_effect "removed $*; for the way back, copies are in ${HOST_STATE_DIR}"
}

# PATH: as EARLIER has it, wherever older bundles have placed files.
restore_original_file() {
  local place=${ROOT}$1 kept=${ORIGINAL_FILES[$1]-} new=${ROOT}${1%/*}/.${1##*/}.bundlegen
  [[ -n ${kept} && $1 =~ ^${PATH_SHAPE}$ ]] || report_rollback_error "no journal says what was at ${1:-an empty path}" || return 1
  rm -rf -- "${new}"
  if [[ ${kept} == absent ]]; then
    disable_timers "$1"
    rm -f -- "${place}" || report_rollback_error "cannot remove $1"
  elif ! is_same_file "${place}" "${kept}"; then
    { cp --archive --no-target-directory -- "${kept}" "${new}" && sync -- "${new}" && mv -fT -- "${new}" "${place}"; } || {
      rm -f -- "${new}"
      report_rollback_error "cannot put back $1" "It is kept as ${kept}. Make room, then run \`rollback\`."
    }
  fi
}

remove_empty_dir() {
  [[ -z $1 || ! -d ${ROOT}$1 ]] || rmdir -- "${ROOT}$1" 2> /dev/null || true
}

# FILE PATH: of what somebody else has written there, and undoing takes away.
save_edited_copy() {
  local copy
  printf -v copy '%s/edited/%(%Y%m%dT%H%M%SZ)T%s' "${HOST_STATE_DIR}" "${RUN_STARTED_AT}" "$2"
  while [[ -e ${copy} ]]; do copy+=+; done
  { mkdir -p -- "${copy%/*}" && cp --archive -- "$1" "${copy}" && sync -- "${copy}"; } \
    || report_rollback_error "cannot keep a copy of $2" "Make room in ${HOST_STATE_DIR}." || return 1
  log_effect "kept a copy of $2, which is not as bundlegen made it, as ${copy}"
}

write_state_file() {
  local folder=${1%/*} new=${1%/*}/.bundlegen-note.$$ left
  [[ $1 == "${HOST_STATE_DIR}"/?* || $1 == /?*.prom ]] || refuse_effect "a note at $1" || return 1
  [[ -d ${folder} || ${folder} != "${HOST_STATE_DIR}"* ]] || mkdir -p -- "${folder}"
  # of runs that were killed
  for left in "${folder}"/.bundlegen-note.*; do
    [[ ! -f ${left} || -d /proc/${left##*.} ]] || rm -f -- "${left}"
  done
  (
    # whoever else may write there cannot lead root elsewhere with a link, as chmod would follow one
    set -o noclobber
    [[ $1 != *.prom ]] || umask 022
    printf '%s' "$2" > "${new}" && sync -- "${new}" && mv -fT -- "${new}" "$1" && sync -- "${folder}/"
  ) 2> /dev/null && return 0
  rm -f -- "${new}"
  return 1
}

readonly SELINUX=/etc/selinux

restore_selinux_labels() {
  if [[ (-z ${ROOT} || ${ROOT} == /.) && -e /sys/fs/selinux/enforce ]] && has_command restorecon; then
    restorecon -- "$@" || warn "could not set the SELinux label of $*"
  fi
}

# PATH...: the same in a tree, for these paths and what the open journal names.
label_selinux_tree() {
  local top=${ROOT%/.} policy path said='setfiles is not installed here'
  local -a paths=() options=()
  [[ -n ${ROOT} && ! (${ROOT} == /. && -e /sys/fs/selinux/enforce) ]] || return 0
  policy=$(selinux_policy_of_root) && [[ ! -e ${top}/.autorelabel ]] || return 0
  for path in "$@" "${!JOURNALED_ITEMS[@]}"; do
    [[ ${path} != /* || ! -e ${top}${path} && ! -L ${top}${path} ]] || paths+=("${top}${path}")
  done
  ((${#paths[@]} > 0)) || return 0
  # its own policy says which labels there are, not that of the machine that we run on
  for path in "${top}${SELINUX}/${policy}"/policy/policy.*; do
    options=(-c "${path}")
  done
  [[ -z ${top} ]] || options+=(-r "${top}")
  if has_command setfiles \
    && said=$(setfiles "${options[@]}" "${top}${SELINUX}/${policy}/contexts/files/file_contexts" "${paths[@]}" 2>&1); then
    log_effect "labelled for SELinux, by the policy ${policy}"
    return 0
  fi
  warn "this system uses SELinux, and what was placed has no labels: ${said%%$'\n'*}" \
    "Let its first boot label all files: touch ${top}/.autorelabel"
}
