# shellcheck shell=bash
# The paths that the installer may change, and the log of its changes.
#
# All code that makes a lasting change to the host or the cluster is in effects/. These functions check their targets
# against the lists below, whatever the bundle specifies.

EFFECTS_DONE=() # The changes that this run has made, in order. The receipt lists them.

ROLLBACK_ERROR_COUNT=0 # How many steps of the current rollback have failed.

# Prints a description of a completed change and records it for the receipt.
# Globals: EFFECTS_DONE
log_effect() {
  local description=$1
  EFFECTS_DONE+=("${description}")
  log_info "  ${description}"
}

# Works like log_effect, but prints nothing on a terminal. Use it for the changes that every install makes.
# Globals: EFFECTS_DONE
log_routine_effect() {
  local description=$1
  if [[ -t 1 ]]; then
    EFFECTS_DONE+=("${description}")
  else
    log_effect "${description}"
  fi
}

# Prints an error for a change that the installer must never make.
# Arguments: the refused action as a verb phrase, such as "remove /etc/passwd".
log_refused_effect() {
  local action=$1
  log_error "refusing to ${action}" "This is a bug in the bundle or in the installer. Please report it."
}

# Regular expressions for the only paths at which files may be written or removed.
readonly ALLOWED_DESTINATIONS=(
  # Certificates and keys.
  '/etc/kubernetes/pki/.+'
  # The kubeadm configuration and the static Pod manifest.
  '/etc/kubernetes/kubeadmcfg\.yaml'
  '/etc/kubernetes/manifests/etcd\.yaml'
  # The kubelet configuration and drop-in.
  '(/etc/kubernetes|/etc/kubelet|/var/lib/kubelet)/[^/]+\.(conf|ya?ml|json)'
  '/etc/systemd/system/kubelet\.service\.d/[^/]+'
  # The kernel parameters for `profile: cis`.
  '/etc/sysctl\.d/zz-bundlegen-kubelet\.conf'
  # The systemd units of bundlegen, their order with the containers, and the links that enable units in a golden image.
  '/etc/systemd/system/bundlegen-[^/]+\.(service|timer)'
  '/etc/systemd/system/(cri-containerd|crio)-\.scope\.d/10-bundlegen\.conf'
  '/etc/systemd/system/[^/]+\.(wants|requires)/(kubelet|containerd|bundlegen-firstboot)\.service'
  '/etc/systemd/system-preset/00-bundlegen\.preset'
  # The allowed signers and the first-boot settings.
  '/etc/bundlegen/[^/]+'
  # The commands that bundlegen installs.
  '/usr/local/s?bin/bundlegen-[^/]+'
  # The binaries that a bundle carries, with their systemd units and the wrappers that put them on the PATH.
  '/opt/bundlegen/bin/[^/]+'
  '/etc/systemd/system/(kubelet|containerd)\.service'
  '/etc/systemd/system/containerd\.service\.d/10-bundlegen\.conf'
  '/usr/local/bin/(ctr|kubeadm|kubectl)'
  # Installer state on a host and in a golden image.
  '/var/lib/bundlegen/.+'
  '/usr/local/lib/bundlegen/.+'
)

# On a control plane, `link` and `apply-config` may also edit these files of the site.
readonly ALLOWED_SITE_FILES='/etc/kubernetes/manifests/kube-(apiserver|controller-manager|scheduler)\.yaml'

# Tests whether the installer may write or remove a file at the given absolute path.
is_allowed_destination() {
  local path=$1 pattern
  [[ ${path} =~ ^${PATH_SHAPE}$ ]] || return 1
  for pattern in "${ALLOWED_DESTINATIONS[@]}"; do
    if [[ ${path} =~ ^${pattern}$ ]]; then
      return 0
    fi
  done
  return 1
}

# Tests whether a control plane's installer may edit or move the file at the given absolute path.
is_allowed_site_file() {
  local path=$1
  [[ ${path} =~ ^${ALLOWED_SITE_FILES}$ ]] || is_allowed_destination "${path}"
}

# Tests whether a rollback may return a path to its state in ORIGINAL_FILES. Outside the allowed destinations, it may
# change only a kubelet configuration, which releases 0.1 and 0.2 could install anywhere.
is_allowed_rollback_path() {
  local path=$1 file=${ROOT}$1 backup=${ORIGINAL_FILES[$1]-}
  if is_allowed_destination "${path}"; then
    return 0
  elif [[ ${backup} == absent && ! -e ${file} && ! -L ${file} ]]; then
    return 0
  elif [[ -f ${file} ]]; then
    is_same_file "${file}" "${backup}" || grep -qx 'kind: KubeletConfiguration' -- "${file}"
  else
    grep -qsx 'kind: KubeletConfiguration' -- "${backup}"
  fi
}

# etcd data is never moved from or to these directories. The first pattern also covers their subdirectories.
readonly SYSTEM_TREE_PATTERN='/(bin|boot|dev|etc|lib|lib32|lib64|libx32|proc|root|run|sbin|sys|usr)(/.*)?'
readonly SYSTEM_DIR_PATTERN='/(home|media|mnt|opt|srv|tmp|var|var/lib|var/log)'

# Tests whether the given absolute path may hold etcd data, that is, it is well-formed and not a system directory.
is_allowed_data_path() {
  local path=$1
  [[ ${path} =~ ^${PATH_SHAPE}$ && ! ${path} =~ ^(${SYSTEM_TREE_PATTERN}|${SYSTEM_DIR_PATTERN})$ ]]
}

# Prints and counts an error that occurred during a rollback.
# Arguments: the message; optional hints.
# Globals: ROLLBACK_ERROR_COUNT
# Returns: always 1.
report_rollback_error() {
  local message=$1
  shift
  ROLLBACK_ERROR_COUNT=$((ROLLBACK_ERROR_COUNT + 1))
  log_error "during rollback: ${message}" "$@"
  return 1
}
