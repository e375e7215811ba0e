# shellcheck shell=bash
# kubeadm's configuration on this host: the site's file, and the copies in the state directory.

# These copies of kubeadm's configuration are in the state directory, where nobody else edits them.
readonly WANTED_CONFIG=kubeadm-wanted.yaml   # That of the installed bundle.
readonly APPLIED_CONFIG=kubeadm-applied.yaml # That which was last applied to this control plane, if it is known.
# This directory has the manifests and the stored configuration as kubeadm has written them, without the site's edits.
readonly WRITTEN_DIR=kubeadm-written
# While `apply-config` has not finished, this one has the same files as it has set out to write them.
readonly ATTEMPTED_DIR=kubeadm-attempted
readonly WRITTEN_FILES=(kube-{apiserver,controller-manager,scheduler}.yaml stored.yaml)

IS_KUBEADM_FILE_EDITED=no # Whether the site has edited kubeadm's configuration file on this control plane.

# Prints the directory in which this run saves what it replaces. kubelet would run a copy next to a manifest.
print_previous_versions_dir() {
  printf '%s/previous/%(%Y%m%dT%H%M%SZ)T-%d' "${HOST_STATE_DIR}" "${RUN_STARTED_AT}" "$$"
}

# Returns 0 if a configuration has other Kubernetes settings than those last applied, apart from the version, or
# if an unfinished `apply-config` may have replaced a manifest.
# Arguments:
#   Optionally, another configuration file than that of the installed bundle.
has_unapplied_settings() {
  local wanted=${1:-${HOST_STATE_DIR}/${WANTED_CONFIG}} applied
  applied=$(print_applied_config_path)
  [[ -f ${wanted} && -f ${applied} ]] || return 1
  if compgen -G "${HOST_STATE_DIR}/${ATTEMPTED_DIR}/kube-*.yaml" > /dev/null; then
    return 0
  fi
  [[ $(list_config_settings < "${wanted}") != "$(list_config_settings < "${applied}")" ]]
}

# Prints the path of the configuration that was last applied, which need not exist. Release 0.6 and earlier kept no
# record, and their steps applied the installed file.
print_applied_config_path() {
  local applied=${HOST_STATE_DIR}/${APPLIED_CONFIG}
  if [[ ! -f ${applied} && ! -f ${HOST_STATE_DIR}/${WANTED_CONFIG} && ${IS_KUBEADM_FILE_EDITED} == no ]]; then
    applied=${CONF[KUBEADM_CONFIG]}
  fi
  printf '%s' "${applied}"
}
