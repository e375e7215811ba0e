# shellcheck shell=bash
# effects/ holds all that changes this host or the cluster. Its functions refuse what they must never do, and say what they have done.

EFFECTS_DONE=() # what this run has done, in order; its receipt has it too

log_effect() {
  EFFECTS_DONE+=("$1")
  log_info "  $1"
}

refuse_effect() {
  log_error "refused: $1" "The bundle or this script is wrong: report it."
  return 1
}

# The only places where files are written or removed, whatever a bundle says.
readonly OWN_PLACES=(
  '/etc/kubernetes/pki/.+'               # certificates and keys
  '/etc/kubernetes/kubeadmcfg\.yaml'     # kubeadm's configuration
  '/etc/kubernetes/manifests/etcd\.yaml' # the static Pod
  '(/etc/kubernetes|/etc/kubelet|/var/lib/kubelet)/[^/]+\.(conf|ya?ml|json)'
  '/etc/systemd/system/kubelet\.service\.d/[^/]+'        # kubelet's drop-in
  '/etc/systemd/system/bundlegen-[^/]+\.(service|timer)' # our own units
  '/etc/systemd/system/[^/]+\.(wants|requires)/(kubelet|bundlegen-firstboot)\.service'
  '/etc/bundlegen/[^/]+'             # whose signature this host demands, settings of the first boot
  '/usr/local/s?bin/bundlegen-[^/]+' # our own commands
  '/var/lib/bundlegen/.+'            # what this script writes down for itself
  '/usr/local/lib/bundlegen/.+'      # the same in an image
)

is_allowed_destination() {
  local place
  [[ $1 =~ ^${PATH_SHAPE}$ ]] || return 1
  for place in "${OWN_PLACES[@]}"; do
    [[ ! $1 =~ ^${place}$ ]] || return 0
  done
  return 1
}

# etcd's data is neither moved from these folders nor to them.
readonly SYSTEM_FOLDERS='/(bin|boot|dev|etc|lib|lib32|lib64|libx32|proc|root|run|sbin|sys|usr)(/.*)?|/(home|media|mnt|opt|srv|tmp|var|var/lib|var/log)'

is_allowed_data_path() {
  [[ $1 =~ ^${PATH_SHAPE}$ && ! $1 =~ ^(${SYSTEM_FOLDERS})$ ]]
}
