# shellcheck shell=bash
# Changes that only golden images need, during bake and at the first boot.

STATE_PARENTS=() # The directories that were created to hold the journal, innermost first.

# Creates the state directory and its missing parents. No journal exists yet, so they are recorded in a variable.
# Globals: STATE_PARENTS
make_state_parents() {
  require_effect golden-image
  local path=${CONF[STATE_DIR]} index mode
  while [[ ! -d ${ROOT}${path} ]]; do
    STATE_PARENTS+=("${path}")
    path=${path%/*}
  done
  for ((index = ${#STATE_PARENTS[@]} - 1; index >= 0; index--)); do
    path=${STATE_PARENTS[index]}
    mode=0755
    if [[ ${path} == "${CONF[STATE_DIR]}" || ${path} == "${HOST_STATE_ROOT}" ]]; then
      mode=0700
    fi
    mkdir -m "${mode}" -- "${ROOT}${path}"
  done
}

# Creates the default drop directory, which only root may read because bundles contain keys, and journals the change.
create_drop_directory() {
  require_effect golden-image
  if [[ ! -d ${ROOT}${DEFAULT_DROP_DIR} ]] && is_inside_root "${DEFAULT_DROP_DIR}"; then
    create_directory "${DEFAULT_DROP_DIR}"
    chmod 0700 -- "${ROOT}${DEFAULT_DROP_DIR}"
  fi
}

# Sets the modification time of the given directories to FILE_MTIME, for reproducible images. Errors are ignored.
set_directory_mtimes() {
  require_effect golden-image
  touch --no-create --date="@${FILE_MTIME}" -- "${@/#/"${ROOT}"}" 2> /dev/null || true
}

# Enables a systemd unit by creating a symbolic link, and journals the change.
# Arguments: the path of the link; its target.
# Returns: 1, after printing an error, if the path is not allowed.
write_link() {
  require_effect golden-image
  local path=$1 target=$2
  local staged_link=${ROOT}${path%/*}/.${path##*/}.bundlegen
  if ! is_allowed_destination "${path}"; then
    log_refused_effect "create a link at '${path}', which is not an allowed destination"
    return 1
  fi
  create_directory "${path%/*}"
  back_up_files "${path}"
  rm -f -- "${staged_link}"
  ln -s -- "${target}" "${staged_link}"
  touch --no-dereference --date="@${FILE_MTIME}" -- "${staged_link}"
  mv -fT -- "${staged_link}" "${ROOT}${path}"
  flush_paths "${ROOT}${path%/*}"
  log_effect "enabled ${path##*/}"
}

# Mounts the given device read-only on a new temporary directory.
# Globals: MEDIUM (the mount point), MEDIUM_FAULT (the error message, if mount fails)
# Returns: 1 on failure.
mount_read_only() {
  require_effect first-boot
  local device=$1 output
  MEDIUM=$(mktemp -d /run/bundlegen-firstboot.XXXXXXXX) || return 1
  if output=$(mount -o ro,noexec,nosuid,nodev -- "${device}" "${MEDIUM}" 2>&1); then
    return 0
  fi
  # The mount point has a random name. Leave it out, so that the same error always produces the same message.
  output=${output#"mount: ${MEDIUM}: "}
  output=${output//"${MEDIUM}"/the mount point}
  MEDIUM_FAULT="${device} cannot be mounted: ${output%%$'\n'*}"
  rmdir -- "${MEDIUM}" || true
  MEDIUM=''
  return 1
}

# Unmounts the device that mount_read_only mounted, if any, and removes the mount point.
# Globals: MEDIUM, MEDIUM_OF
unmount_medium() {
  require_effect first-boot
  [[ -n ${MEDIUM} ]] || return 0
  if ! umount -- "${MEDIUM}" 2> /dev/null; then
    umount --lazy -- "${MEDIUM}" || true
  fi
  rmdir -- "${MEDIUM}" 2> /dev/null || true
  MEDIUM=''
  MEDIUM_OF=''
}

# Runs a host bundle. If the image requires signatures, bundlegen-apply verifies the bundle first.
# Arguments: the bundle file; the arguments for its installer.
run_bundle() {
  require_effect first-boot
  local bundle=$1
  shift
  if demands_signature; then
    BUNDLEGEN_FIRSTBOOT_ATTEMPT=yes /bin/bash -p "${APPLY_COMMAND_PATH}" "${bundle}" "$@" < /dev/null
  else
    # The stub reads the bundle with `tail | head`, and tail reports an error if it inherits an ignored SIGPIPE.
    (
      trap - PIPE
      BUNDLEGEN_FIRSTBOOT_ATTEMPT=yes exec sh "${bundle}" -- "$@"
    ) < /dev/null
  fi
}

# Restarts containerd, even if it is the image's own. No member runs yet, and containers survive the restart.
restart_containerd_at_firstboot() {
  require_effect first-boot
  systemctl restart containerd.service
}

# Makes one attempt at the install of an image that was baked from a host's bundle.
run_baked_install() {
  require_effect first-boot
  BUNDLEGEN_FIRSTBOOT_ATTEMPT=yes /bin/bash -p "${PAYLOAD_DIR}/install.sh" firstboot < /dev/null
}

# Prints the host, cluster and change that the given bundle file was built for.
# If the image requires signatures, no code from the bundle is executed.
identify_bundle() {
  require_effect first-boot
  local bundle=$1
  if demands_signature; then
    /bin/bash -p "${APPLY_COMMAND_PATH}" --identify "${bundle}" 2>&1 < /dev/null
  else
    sh "${bundle}" -- identify 2> /dev/null < /dev/null
  fi
}

# Deletes the given bundle file from the first-boot directory.
# Returns: 1 if the file is outside that directory or cannot be deleted.
remove_firstboot_bundle() {
  require_effect first-boot
  local bundle=$1
  if [[ ${bundle} != "${FIRSTBOOT_CONFIG[FOLDER]:-${DEFAULT_DROP_DIR}}"/?* ]]; then
    log_refused_effect "remove ${bundle}, which is not in the first-boot directory"
    return 1
  fi
  rm -f -- "${bundle}" && log_info "Removed ${bundle}, which is no longer needed."
}
