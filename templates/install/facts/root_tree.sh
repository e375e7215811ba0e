# shellcheck shell=bash
# Checks of the directory tree that --root names.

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
