# shellcheck shell=bash
# The changes to accounts, owners, modes and kernel parameters that `profile: cis` needs.

# Creates the etcd group and user, unless they exist. Exits on failure.
# They are never deleted, because data that was moved aside may still belong to them, and their IDs could be reused.
create_etcd_account() {
  require_effect profile
  if ! has_etcd_account group; then
    groupadd --system "${ETCD_ACCOUNT}" || fail "cannot create the group ${ETCD_ACCOUNT}" "$(print_etcd_account_hint)"
    log_effect "created the system group ${ETCD_ACCOUNT}"
  fi
  if ! has_etcd_account passwd; then
    if ! useradd "${USERADD_OPTIONS[@]}" "${ETCD_ACCOUNT}"; then
      fail "cannot create the user ${ETCD_ACCOUNT}" "$(print_etcd_account_hint)"
    fi
    log_effect "created the system user ${ETCD_ACCOUNT}"
  fi
}

# Sets the kernel parameters that kubelet requires. Exits on failure.
# A rollback leaves them, because a kubelet without the profile sets the same values itself.
set_kernel_parameters() {
  require_effect profile
  local setting name proc_file current_value
  for setting in "${KERNEL_SETTINGS[@]}"; do
    name=${setting%=*}
    proc_file=/proc/sys/${name//.//}
    { read -r current_value < "${proc_file}"; } 2> /dev/null || continue
    if [[ ${current_value} != "${setting#*=}" ]]; then
      if ! printf '%s\n' "${setting#*=}" > "${proc_file}"; then
        fail "cannot set the kernel parameter ${name}" "Set it, then run this bundle again: ${SUDO}sysctl -w ${setting}"
      fi
      log_routine_effect "set the kernel parameter ${setting}"
    fi
  done
}

# Changes the owner and mode of one of etcd's directories or kubelet's unit files, after journaling the previous ones.
# Arguments: the owner as USER:GROUP; the mode; the path.
change_access() {
  require_effect profile
  local owner=$1 mode=$2 path=$3 previous_owner previous_mode
  read -r previous_owner previous_mode <<< "$(stat -L -c '%u:%g %a' -- "${path}")"
  journal_append access "${previous_owner}" "${previous_mode}" "${path}"
  set_access "${owner}" "${mode}" "${path}" || fail "cannot set the owner and mode of ${path}" "See the messages above."
  log_routine_effect "set the owner of ${path} to ${owner} and its mode to ${mode}"
}

# Reverses change_access.
# Arguments: the fields of an `access` journal entry, as one string.
undo_access_change() {
  require_effect profile
  local owner mode path
  read -r owner mode path <<< "$1"
  [[ -e ${ROOT}${path} ]] || return 0
  # The data directory may be a link to a data disk. Any other link has appeared since the change.
  if [[ -L ${ROOT}${path} ]] && { ! is_live_system || [[ ${path} != "${CONF[DATA_DIR]}" ]]; }; then
    return 0
  fi
  set_access "${owner}" "${mode}" "${path}" || report_rollback_error "cannot restore the owner and mode of ${path}"
}

# Sets the owner and mode of one of etcd's directories or kubelet's unit files, and flushes them to disk.
# Arguments: the owner as USER:GROUP; the mode; the path.
# Returns: 1 if the path is not allowed or a command fails.
set_access() {
  require_effect profile
  local owner=$1 mode=$2 path=$3
  if ! is_kubelet_unit_file "${path}" \
    && { [[ ${path}/ != "${CONF[DATA_DIR]}"/* ]] || ! is_allowed_data_path "${path}"; }; then
    log_refused_effect "change the owner and mode of '${path}'"
    return 1
  fi
  # Without the leading zeros, chmod would keep the setgid bit of a directory.
  chown -- "${owner}" "${ROOT}${path}" && chmod -- "00${mode}" "${ROOT}${path}" && flush_paths "${ROOT}${path}"
}
