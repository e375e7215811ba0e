# shellcheck shell=bash
# SELinux labels for whole directory trees.

readonly SELINUX_CONFIG_DIR=/etc/selinux

# Sets the SELinux labels of the given paths and of all journaled paths in a --root tree, using that tree's policy.
# Does nothing if the tree does not use SELinux or will be relabeled at boot. A failure only prints a warning.
label_selinux_tree() {
  require_effect files
  local tree=${ROOT%/.} policy policy_dir path output='setfiles is not installed'
  local -a paths=() options=()
  # In these cases restore_selinux_labels has done the work.
  if [[ -z ${ROOT} || (${ROOT} == /. && -e /sys/fs/selinux/enforce) ]]; then
    return 0
  fi
  if ! policy=$(selinux_policy_of_root) || [[ -e ${tree}/.autorelabel ]]; then
    return 0
  fi
  for path in "$@" "${!JOURNALED_ITEMS[@]}"; do
    if [[ ${path} == /* && (-e ${tree}${path} || -L ${tree}${path}) ]]; then
      paths+=("${tree}${path}")
    fi
  done
  ((${#paths[@]} > 0)) || return 0
  # Labels must be validated against the tree's policy, not against the policy of the machine that runs the installer.
  policy_dir=${tree}${SELINUX_CONFIG_DIR}/${policy}
  for path in "${policy_dir}"/policy/policy.*; do
    options=(-c "${path}")
  done
  if [[ -n ${tree} ]]; then
    options+=(-r "${tree}")
  fi
  if has_command setfiles \
    && output=$(setfiles "${options[@]}" "${policy_dir}/contexts/files/file_contexts" "${paths[@]}" 2>&1); then
    log_effect "set SELinux labels using the ${policy} policy"
    return 0
  fi
  warn "this system uses SELinux, but the installed files could not be labeled: ${output%%$'\n'*}" \
    "To relabel all files at the first boot, run: ${SUDO}touch ${tree}/.autorelabel"
}
