# shellcheck shell=bash
# Protection against symbolic links that lead out of a --root tree, and against an insecure state directory.

# Finds the first path that resolves to a location outside the --root tree because of a symbolic link.
# Arguments: the name of the variable that receives a description of the problem; the paths, without the --root prefix.
# Returns: 1 if all paths are inside the tree, or there is no separate tree.
find_path_outside_root() {
  local result_variable=$1 real_root index=0 path
  local -a real_paths
  shift
  if [[ -z ${ROOT} || ${ROOT} == /. ]] || (($# == 0)); then
    return 1
  fi
  real_root=$(readlink -e -- "${ROOT}")
  mapfile -d '' -t real_paths < <(readlink -z -m -- "${@/#/"${ROOT}"}")
  for path in "$@"; do
    if [[ ${real_paths[index]-}/ != "${real_root%/}"/* ]]; then
      printf -v "${result_variable}" '%s' \
        "a symbolic link leads ${path} out of ${ROOT}, to ${real_paths[index]-an unknown location}"
      return 0
    fi
    index=$((index + 1))
  done
  return 1
}

# Tests whether all given paths stay inside the --root tree after symbolic links are resolved.
is_inside_root() {
  if find_path_outside_root _ "$@"; then
    return 1
  fi
}

# Exits if a path that the installer reads or writes leads out of the --root tree.
# Paths in journals are checked by load_rollback_state.
require_paths_inside_root() {
  local path problem
  local -a paths
  [[ -n ${ROOT} && ${ROOT} != /. ]] || return 0
  paths=(
    /run/bundlegen/lock
    "${CONF[STATE_DIR]}"{,/bundle,/transaction,/generations,/receipts}
    "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}
    "${GOLDEN_IMAGE_DIR}/images.tar.gz" "${FIRSTBOOT_UNIT}" "${FIRSTBOOT_SETTINGS}"
    /etc/systemd/system/{multi-user.target.wants,kubelet.service.d}
  )
  # bake and hygiene either do not read these two files or resolve their links inside the image.
  if [[ ${VERB} != @(bake|hygiene) ]]; then
    paths+=(/etc/{machine-id,hostname})
  fi
  for path in "${ENTRY_PATH[@]}"; do
    if [[ ${path} == /* ]]; then
      paths+=("${path}")
    fi
  done
  for path in "${ROOT}"{/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system/kubelet.service.d/*.conf \
    "${ROOT}${POD_MANIFEST%/*}"/*; do
    if [[ -L ${path} ]]; then
      paths+=("${path#"${ROOT}"}")
    fi
  done
  if find_path_outside_root problem "${paths[@]}"; then
    refuse "${problem}" "Run the bundle inside that system, for example in a chroot, instead of using --root."
  fi
}

# Exits unless the state directory is private to root and contains only directories and regular files.
# Otherwise another user could forge a journal and make the installer change arbitrary files.
require_secure_state_dir() {
  local record path expected
  local private_dirs='@(|/transaction|/generations|/generations/+([!/])|/receipts|/undone|/edited|/bundle)'
  local -a records
  # Each record is "UID MODE TYPE PATH".
  mapfile -d '' -t records < <(
    stat --printf '%u %a %F %n\0' -- "${HOST_STATE_DIR}" "${HOST_STATE_DIR}"/{,.[!.]}* \
      "${HOST_STATE_DIR}"/{transaction,receipts,bundle}/{,.[!.]}* \
      "${HOST_STATE_DIR}"/generations/*{,/{,.[!.]}*} 2> /dev/null || true
  )
  # shellcheck disable=SC2053 # The unquoted right-hand sides are patterns.
  for record in "${records[@]}"; do
    path=/${record#*/}
    if [[ ${path#"${HOST_STATE_DIR}"} != ${private_dirs} ]]; then
      expected='* @(directory|regular*file) '
    elif [[ ${path} == "${ROOT}${GOLDEN_IMAGE_DIR}" ]]; then
      # A golden image contains no secrets, so others may read this directory, but not write to it.
      expected='0 ?([0-7])[0-7][0145][0145] directory '
    else
      expected='0 700 directory '
    fi
    if [[ ${record} != ${expected}/* ]]; then
      refuse "${path} has an unexpected owner, mode or file type" \
        "Only root may have access to the installer's state. Find out who created or changed this path." \
        "If only its owner or mode is wrong, run: chown root: ${path@Q} && chmod 0700 ${path@Q}"
    fi
  done
}

# Prints the name of the SELinux policy that the --root tree is configured to use.
# Returns: 1 if SELinux is disabled there, or its configuration leads out of the tree.
selinux_policy_of_root() {
  local config=${SELINUX_CONFIG_DIR}/config text='' policy_name
  if [[ ! -f ${ROOT}${config} ]] || ! is_inside_root "${config}"; then
    return 1
  fi
  read_text "${ROOT}${config}" text
  text=$'\n'${text}
  [[ ${text} =~ $'\n'"SELINUX="(enforcing|permissive) ]] || return 1
  [[ ${text} =~ $'\n'"SELINUXTYPE="([A-Za-z0-9_-]+) ]] || return 1
  policy_name=${BASH_REMATCH[1]}
  is_inside_root "${SELINUX_CONFIG_DIR}/${policy_name}" && printf '%s' "${policy_name}"
}
