# shellcheck shell=bash
# Links in somebody else's tree, and a state folder that is not root's alone, must not lead us elsewhere.

ASTRAY='' # the first path that leads out of the tree, and where

# PATH...: do these stay in the tree of --root, whatever links are there?
is_inside_root() {
  local top index=0 place
  local -a real
  [[ -n ${ROOT} && ${ROOT} != /. ]] && (($# > 0)) || return 0
  top=$(readlink -e -- "${ROOT}")
  mapfile -d '' -t real < <(readlink -z -m -- "${@/#/"${ROOT}"}")
  for place in "$@"; do
    ASTRAY="${place} leads out of ${ROOT} by a symbolic link, to ${real[index]-nowhere}"
    [[ ${real[index]-}/ == "${top%/}"/* ]] || return 1
    index=$((index + 1))
  done
}

# All that is read there or written. For what a journal names see load_rollback_state.
require_paths_inside_root() {
  local path
  local -a paths
  [[ -n ${ROOT} && ${ROOT} != /. ]] || return 0
  paths=(/run/bundlegen/lock "${CONF[STATE_DIR]}"{,/bundle,/transaction,/generations,/receipts}
    "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"} "${GOLDEN_IMAGE_DIR}/images.tar.gz" "${FIRSTBOOT_UNIT}" "${FIRSTBOOT_SETTINGS}"
    /etc/systemd/system/{multi-user.target.wants,kubelet.service.d})
  # what makes images reads neither, or knows what such a link means there
  [[ ${VERB} == @(bake|hygiene) ]] || paths+=(/etc/{machine-id,hostname})
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${path} != /* ]] || paths+=("${path}")
  done
  for path in "${ROOT}"{/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system/kubelet.service.d/*.conf "${ROOT}${POD_MANIFEST%/*}"/*; do
    [[ ! -L ${path} ]] || paths+=("${path#"${ROOT}"}")
  done
  is_inside_root "${paths[@]}" || refuse "${ASTRAY}" "Work in the system itself, in a chroot for example."
}

# Otherwise another user could tell us what to change.
require_secure_state_dir() {
  local facts path wanted own='@(|/transaction|/generations|/generations/+([!/])|/receipts|/undone|/edited|/bundle)'
  local -a looks
  mapfile -d '' -t looks < <(stat --printf '%u %a %F %n\0' -- "${HOST_STATE_DIR}" "${HOST_STATE_DIR}"/{,.[!.]}* "${HOST_STATE_DIR}"/{transaction,receipts,bundle}/{,.[!.]}* \
    "${HOST_STATE_DIR}"/generations/*{,/{,.[!.]}*} 2> /dev/null || true)
  # shellcheck disable=SC2053 # patterns
  for facts in "${looks[@]}"; do
    path=/${facts#*/} wanted='0 700 directory '
    # where an image keeps what its hosts share there is nothing private
    [[ ${path} != "${ROOT}${GOLDEN_IMAGE_DIR}" ]] || wanted='0 ?([0-7])[0-7][0145][0145] directory '
    [[ ${path#"${HOST_STATE_DIR}"} == ${own} ]] || wanted='* @(directory|regular*file) '
    [[ ${facts} == ${wanted}/* ]] || refuse "${path} is not as this installer makes it, for root alone" \
      "See who made it. If only its mode was changed: chown root: and chmod 0700."
  done
}

selinux_policy_of_root() {
  local text=''
  [[ -f ${ROOT}${SELINUX_CONFIG_DIR}/config ]] && is_inside_root "${SELINUX_CONFIG_DIR}/config" || return 1
  read_text "${ROOT}${SELINUX_CONFIG_DIR}/config" text
  text=$'\n'${text}
  [[ ${text} =~ $'\n'"SELINUX="(enforcing|permissive) && ${text} =~ $'\n'"SELINUXTYPE="([A-Za-z0-9_-]+) ]] || return 1
  is_inside_root "${SELINUX_CONFIG_DIR}/${BASH_REMATCH[1]}" && printf '%s' "${BASH_REMATCH[1]}"
}
