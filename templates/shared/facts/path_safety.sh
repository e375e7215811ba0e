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
        "${path} follows a symbolic link out of ${ROOT}, to ${real_paths[index]-an unknown location}"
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

# Exits unless the state directory is private to root and contains only directories and regular files.
# Otherwise another user could forge a journal and make the installer change arbitrary files.
require_secure_state_dir() {
  local record path expected
  local private_dirs='@(|/transaction|/generations|/generations/+([!/])|/receipts|/undone|/edited|/keys|/bundle)'
  local -a records insecure_paths=()
  # Each record is "UID MODE TYPE PATH".
  mapfile -d '' -t records < <(
    stat --printf '%u %a %F %n\0' -- "${HOST_STATE_DIR}" "${HOST_STATE_DIR}"/{,.[!.]}* \
      "${HOST_STATE_DIR}"/{transaction,receipts,bundle,keys}/{,.[!.]}* \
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
      insecure_paths+=("${path}")
    fi
  done
  if ((${#insecure_paths[@]} > 0)); then
    refuse "${insecure_paths[0]} has an unexpected owner, mode or file type" \
      "Only root may have access to the installer's state. Find out who created or changed this path." \
      "If only the owner or mode is wrong, run:
  ${SUDO}chown root: ${insecure_paths[*]@Q} && ${SUDO}chmod 0700 ${insecure_paths[*]@Q}"
  fi
}
