# shellcheck shell=bash
# What kubelet needs when it starts, now and after a boot: it may be missing while etcd runs.

# kubelet sets these itself (kubernetes pkg/kubelet/cm), unless it protects the kernel's defaults, which lack the first three.
readonly KERNEL_SETTINGS=(vm.overcommit_memory=1 kernel.panic=10 kernel.panic_on_oops=1 vm.panic_on_oom=0 kernel.keys.root_maxkeys=1000000
  kernel.keys.root_maxbytes=25000000)

# KEY DEFAULT VARIABLE: from the bundle's kubelet configuration.
get_kubelet_setting() {
  local file text='' pattern=$'\n'" *$1: [\"']?([^\"'"$'\n'"]*)"
  get_payload_path "${CONF[KUBELET_CONFIG]}" file
  [[ ! -f ${file} ]] || read_text "${file}" text
  printf -v "$3" '%s' "$2"
  [[ ! $'\n'${text} =~ ${pattern} ]] || printf -v "$3" '%s' "${BASH_REMATCH[1]}"
}

check_kubelet_host() {
  local setting file is protects wrong='' lost='' fix manager policy
  get_kubelet_setting protectKernelDefaults false protects
  for setting in "${KERNEL_SETTINGS[@]}"; do
    file=${setting%=*}
    file=/proc/sys/${file//.//}
    { read -r is < "${file}"; } 2> /dev/null || continue
    if [[ ${is} != "${setting#*=}" ]]; then
      [[ ${protects} == false && (-w ${file} || ${EUID} != 0) ]] || wrong+=" ${setting}"
    elif [[ ${protects} == true && " ${KERNEL_SETTINGS[*]:0:3} " == *" ${setting} "* ]]; then
      grep -qsE "^[ \t-]*${setting%=*}[ \t]*=[ \t]*${setting#*=}[ \t]*\$" /etc/sysctl.conf /{etc,run,usr/lib,usr/local/lib}/sysctl.d/*.conf || lost+=" ${setting}"
    fi
  done
  fix="Set it for good: printf '%s\\n'${wrong}${lost} > /etc/sysctl.d/90-kubelet.conf; sysctl --system"
  [[ -z ${wrong} ]] || fail_check "kubelet would not start: the kernel needs${wrong}" "${fix}"
  [[ -n ${wrong} || -z ${lost} ]] || warn_check "kubelet would not start after the next boot: nothing in /etc/sysctl.d keeps${lost}" "${fix}"
  [[ -e /dev/kmsg ]] || fail_check "kubelet would not start without /dev/kmsg" "Give this container that of its host."
  for manager in cpu memory; do
    file=/var/lib/kubelet/${manager}_manager_state
    get_kubelet_setting "${manager}ManagerPolicy" none policy
    [[ -s ${file} && -r ${file} && $(< "${file}") =~ policyName[\\\"]*:\ ?[\\\"]*([A-Za-z]+) && ${BASH_REMATCH[1],,} != "${policy,,}" ]] || continue
    fail_check "kubelet would not start: its ${manager}ManagerPolicy was ${BASH_REMATCH[1]}, and would be ${policy}" "Remove its state: rm ${file}"
  done
}

# UNIT-OR-MOUNT-POINT: if it is active now, is it at boot as well?
comes_at_boot() {
  local state
  state=$(systemctl show -p ActiveState -p WantedBy -p RequiredBy -p TriggeredBy -- "$1" 2> /dev/null) || return 0
  [[ ${state} != *ActiveState=active* || ${state} =~ (WantedBy|RequiredBy|TriggeredBy)=[^[:space:]] ]]
}

# What somebody has started, mounted or configured by hand.
check_boot() {
  local unit=containerd.service place kind line address=${CONF[ADDRESS]}
  ! is_runtime crio || unit=crio.service
  comes_at_boot "${unit}" || warn_check "${unit} would not start when this host boots" "systemctl enable ${unit}"
  read -r place kind < <(get_mount_info "${CONF[DATA_DIR]}" TARGET,FSTYPE) || true
  [[ ${place:-/} == / || ${kind} == @(tmpfs|zfs) ]] || comes_at_boot "${place}" \
    || warn_check "${place}, where etcd's data is, would not be mounted when this host boots" \
      "Keep it: echo \"UUID=\$(findmnt -no UUID ${place}) ${place} ${kind} defaults 0 2\" >> /etc/fstab; systemctl daemon-reload"
  line=$(ip -oneline address show to "${address}" 2> /dev/null) || line=none
  if [[ -z ${line} ]]; then
    fail_check "no interface here has ${address}, the address of this member" "To mend that, $(print_address_change_hint)"
  elif [[ ${address} != *:* ]] && { [[ ${line} == *' dynamic '* ]] \
    || ! grep -rqswF -- "${address}" /etc/{netplan,network,systemd/network,NetworkManager,sysconfig,cloud} /run/{systemd/network,NetworkManager} /proc/cmdline; }; then
    warn_check "${address} may be gone after the next boot: it is a DHCP lease, or was set by hand" "Configure it, unless a program of yours does."
  fi
}

check_kept_images() {
  local image found
  for image in "$(manifest_image "${POD_MANIFEST}" 2> /dev/null || true)" "$(sandbox_image)"; do
    found=0
    [[ -z ${image} ]] || has_runtime_image "${image}" || found=$?
    ((found != 1)) || record_verdict boot warning "the runtime has lost the image ${image}: etcd would not start again" \
      "Run ${CONF[HOST]}.run again, or import it: $(import_command)"
  done
}
