# shellcheck shell=bash
# kubeadm's configuration on this host: the site's file, and the copies in the state directory.

# These copies of kubeadm's configuration are in the state directory, where nobody else edits them.
readonly WANTED_CONFIG=kubeadm-wanted.yaml   # That of the installed bundle.
readonly APPLIED_CONFIG=kubeadm-applied.yaml # That which was last applied to this control plane, if it is known.

IS_KUBEADM_FILE_EDITED=no # Whether the site has edited kubeadm's configuration file on this control plane.

# Prints the directory in which this run saves what it replaces. kubelet would run a copy next to a manifest.
print_previous_versions_dir() {
  printf '%s/previous/%(%Y%m%dT%H%M%SZ)T-%d' "${HOST_STATE_DIR}" "${RUN_STARTED_AT}" "$$"
}

# Returns 0 if the installed bundle has other Kubernetes settings than those last applied, apart from the version.
has_unapplied_settings() {
  local wanted=${HOST_STATE_DIR}/${WANTED_CONFIG} applied=${HOST_STATE_DIR}/${APPLIED_CONFIG}
  [[ -f ${wanted} && -f ${applied} ]] || return 1
  [[ $(list_config_settings < "${wanted}") != "$(list_config_settings < "${applied}")" ]]
}
