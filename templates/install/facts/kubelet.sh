# shellcheck shell=bash
# kubelet.service, as systemd has it in force; kubelet and kubeadm.

# NAME
kubelet_unit_property() {
  local line
  line=$(systemctl show -p "$1" kubelet.service 2> /dev/null) || return 1
  printf '%s' "${line#*=}"
}

# enabled|active: The package restarts a kubelet without configuration for ever, so `activating` is normal then.
kubelet_state() {
  local state=''
  [[ -n ${ROOT} ]] || state=$(systemctl "is-$1" kubelet.service 2> /dev/null) || true
  printf '%s' "${state:-none}"
}

# A unit without an [Install] section may still be wanted by another unit.
is_kubelet_enabled_at_boot() {
  case $(kubelet_state enabled) in
    enabled) return 0 ;;
    static | linked | indirect | generated | alias)
      [[ -n $(kubelet_unit_property WantedBy || true) || -n $(kubelet_unit_property RequiredBy || true) ]]
      ;;
    *) return 1 ;;
  esac
}

readonly ENABLE_KUBELET_HINT='systemctl unmask kubelet.service; systemctl enable kubelet.service
If its unit has no [Install] section, add one first: WantedBy=multi-user.target'

is_kubelet_using_bundle_config() {
  local command
  command=$(kubelet_unit_property ExecStart) || return 1
  [[ ${command} == *--config[=\ ]"${CONF[KUBELET_CONFIG]}"[\ \;]* ]]
}

KUBELET_VERSION='' KUBEADM_VERSION='' # each is asked once

# VARIABLE
kubelet_version() {
  [[ -n ${KUBELET_VERSION} ]] || capture_first_line KUBELET_VERSION "${CONF[KUBELET_BINARY]}" --version
  printf -v "$1" '%s' "${KUBELET_VERSION}"
}

# VARIABLE
kubeadm_version() {
  [[ -n ${KUBEADM_VERSION} ]] || capture_first_line KUBEADM_VERSION kubeadm version -o short
  printf -v "$1" '%s' "${KUBEADM_VERSION}"
}

# TEXT VARIABLE: the N of the first v1.N; fails without one.
read_minor_version() {
  [[ $1 =~ v1\.(0|[1-9][0-9]{0,3}) ]] && printf -v "$2" '%s' "${BASH_REMATCH[1]}"
}

# VARIABLE
get_kubelet_minor_version() {
  local text
  kubelet_version text
  read_minor_version "${text}" "$1"
}

# LINES
kubelet_log() {
  ! has_command journalctl || journalctl --unit kubelet.service --lines "$1" --no-pager --output cat 2> /dev/null || true
}

is_kubelet_crash_looping() {
  local restarts
  parse_number restarts "$(kubelet_unit_property NRestarts || true)" || return 1
  ((restarts >= KUBELET_RESTART_BASELINE + 5)) && [[ $(kubelet_state active) != active ]]
}
