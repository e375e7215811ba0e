# shellcheck shell=bash
# Checks that kubelet and etcd can start, both now and after a reboot. A running etcd hides these problems.

# Kernel parameters that kubelet requires (kubernetes pkg/kubelet/cm). kubelet sets them itself unless
# protectKernelDefaults is true. The first three differ from the kernel's defaults.
readonly KERNEL_SETTINGS=(
  vm.overcommit_memory=1 kernel.panic=10 kernel.panic_on_oops=1
  vm.panic_on_oom=0 kernel.keys.root_maxkeys=1000000 kernel.keys.root_maxbytes=25000000
)

# Checks the host state that kubelet needs in order to start: kernel parameters, /dev/kmsg and its own state files.
# It also fails if kubelet reserves so much CPU time or memory that it would not admit etcd.
check_kubelet_host() {
  report_kernel_setting_problems
  if [[ ! -e /dev/kmsg ]]; then
    fail_check "kubelet would not start without /dev/kmsg" \
      "If this host is a container, pass /dev/kmsg through from the underlying machine."
  fi
  report_manager_policy_change cpu
  report_manager_policy_change memory
  report_excessive_reservation
  if [[ ${VERB} == health ]]; then
    report_queued_kubelet_job
  fi
  pass_check_by_default kubelet-host "no problems found with kernel parameters, /dev/kmsg or kubelet's state files"
}

# Fails the current check if kubelet's reservations leave too little of this host for the member's Pod.
report_excessive_reservation() {
  local config text memory_kib reservation
  get_payload_path "${CONF[KUBELET_CONFIG]}" config
  [[ -f ${config} && -r ${config} ]] || return 0
  read_text "${config}" text
  [[ ${text} == *@(Reserved|reservedSystemCPUs|evictionHard)* ]] || return 0
  read -r _ memory_kib _ < /proc/meminfo
  if reservation=$(describe_excessive_reservation "${config}" "$(count_cpus)" "${memory_kib}"); then
    fail_check "kubelet would not admit the etcd Pod, because it reserves ${reservation}" "$(print_admission_remedy)"
  fi
}

# Fails the current check if kubelet's start waits for other units. Another `systemctl start` would wait as well.
report_queued_kubelet_job() {
  local job
  get_kubelet_property Job job
  if [[ ${job} == [1-9]* && $(kubelet_state active) == inactive ]]; then
    fail_check "systemd has queued a job for kubelet, which waits for other units" \
      "If it stays queued, repair or stop the unit whose job is shown as running: ${SUDO}systemctl list-jobs --before"
  fi
}

# Fails the current check if a kernel parameter has a wrong value that kubelet cannot correct.
# Warns if kubelet may not set a parameter itself and the correct value would be lost at the next boot.
report_kernel_setting_problems() {
  local setting name proc_file current_value boot_value protect_defaults incorrect='' transient='' hint
  get_kubelet_setting protectKernelDefaults false protect_defaults
  # With the profile, the install sets the parameters in kubelet's place, so they only have to be writable.
  if has_cis_profile && [[ ${VERB} != health ]]; then
    protect_defaults=false
  fi
  for setting in "${KERNEL_SETTINGS[@]}"; do
    name=${setting%=*}
    proc_file=/proc/sys/${name//.//}
    current_value=''
    { read -r current_value < "${proc_file}"; } 2> /dev/null || true
    if [[ -z ${current_value} ]]; then
      record_not_checked "${CURRENT_CHECK}" "cannot read ${proc_file}" "Make /proc/sys readable."
    elif [[ ${current_value} != "${setting#*=}" ]]; then
      # Only root can tell whether kubelet will be able to write the file.
      if [[ ${protect_defaults} != false || (${EUID} == 0 && ! -w ${proc_file}) ]]; then
        incorrect+=" ${setting}"
      fi
    elif [[ ${protect_defaults} == true ]]; then
      boot_value=$(print_sysctl_at_boot "${name}")
      if [[ -z ${boot_value} && " ${KERNEL_SETTINGS[*]:3} " == *" ${setting} "* ]]; then
        continue
      elif [[ ${boot_value} != "${setting#*=}" ]]; then
        transient+=" ${setting}"
      fi
    fi
  done
  [[ -n ${incorrect} || -n ${transient} ]] || return 0
  hint=$(print_as_root "printf '%s\\n'${incorrect}${transient} >> /etc/sysctl.d/90-kubelet.conf; sysctl --system")
  hint="Set them permanently: ${hint}"
  hint+=$'\n'"If a later file in /etc/sysctl.d or a systemd unit sets other values, remove those first."
  if [[ -n ${incorrect} ]]; then
    fail_check "kubelet would not start without these kernel parameters:${incorrect}" "${hint}"
  else
    warn_about_next_start \
      "kubelet would not start after a reboot, because sysctl.d does not set these values:${transient}" "${hint}"
  fi
}

# Fails the current check if the bundle's CPU or memory manager policy differs from the one in kubelet's state file,
# or if that file is truncated.
# Arguments: `cpu` or `memory`.
report_manager_policy_change() {
  local manager=$1 new_policy old_policy
  local state_file=/var/lib/kubelet/${manager}_manager_state
  get_kubelet_setting "${manager}ManagerPolicy" none new_policy
  [[ -s ${state_file} && -r ${state_file} ]] || return 0
  if [[ $(< "${state_file}") != '{'*'}' ]]; then
    fail_check "kubelet would not start, because ${state_file} is damaged" "Delete it: ${SUDO}rm ${state_file}"
    return 0
  fi
  [[ $(< "${state_file}") =~ policyName[\\\"]*:\ ?[\\\"]*([A-Za-z]+) ]] || return 0
  old_policy=${BASH_REMATCH[1]}
  if [[ ${old_policy,,} != "${new_policy,,}" ]]; then
    fail_check \
      "kubelet would not start, because ${manager}ManagerPolicy would change from ${old_policy} to ${new_policy}" \
      "Delete the state file of the previous policy: ${SUDO}rm ${state_file}"
  fi
}

# Succeeds if a systemd unit or mount is active now, but nothing would activate it at boot.
# Arguments: the name of the unit, or a mount point.
is_active_only_until_reboot() {
  local unit=$1 properties
  properties=$(systemctl show -p ActiveState -p WantedBy -p RequiredBy -p TriggeredBy -p LoadState -p SourcePath \
    -p UnitFileState -- "${unit}" 2> /dev/null) || return 1
  [[ ${properties} == *ActiveState=active* ]] || return 1
  # A unit that is enabled or defined only in /run is wanted now, but not after a reboot.
  if [[ ${properties} == *@(LoadState=masked|UnitFileState=@(enabled-runtime|linked-runtime|transient))* ]]; then
    return 0
  fi
  # systemd keeps the dependencies of a deleted fstab entry until it is reloaded.
  if [[ ${properties} == *SourcePath=/etc/fstab* ]] && ! is_listed_in_fstab "${unit}"; then
    return 0
  fi
  [[ ! ${properties} =~ (WantedBy|RequiredBy|TriggeredBy)=[^[:space:]] ]]
}

# Succeeds if /etc/fstab has an entry for a mount point.
# Arguments: the mount point.
is_listed_in_fstab() {
  local path=$1 device mount_point type
  [[ -r /etc/fstab ]] || return 1
  while read -r device mount_point type _ || [[ -n ${device} ]]; do
    [[ ${device} != '#'* ]] || continue
    # A look at the mount point of a network file system can hang.
    if [[ ${mount_point%/} == "${path}" ]] \
      || [[ ! ${type} =~ ${REMOTE_FILESYSTEM_PATTERN} && ${mount_point} -ef ${path} ]]; then
      return 0
    fi
  done < /etc/fstab
  return 1
}

# Verdict "address": Warns that the member's address is not a static one. This host cannot see a reservation on a DHCP
# server, so with --before-reboot the verdict has a name of its own, which the operator can ignore without ignoring the
# whole `boot` check.
report_transient_address() {
  local CURRENT_CHECK=${CURRENT_CHECK}
  local hint="Add it to the network configuration as a static address, unless your own tooling assigns it at boot."
  if [[ ${NEXT_START_VERDICT} == failed ]]; then
    CURRENT_CHECK=address
    hint+=$'\n'"In that case, add the option: --ignore address"
  fi
  warn_about_next_start \
    "the address ${CONF[ADDRESS]} may be lost after a reboot: no file that a boot reads makes it static" "${hint}"
}

# Warns if the overlay module is in use, and modprobe would no longer load it. CIS Level 2 has such a rule.
report_blocked_overlay_module() {
  local rule_files pattern='^[[:space:]]*install[[:space:]]+overlay[[:space:]]+(/usr)?/bin/(true|false)'
  # A module that is built into the kernel has no reference count.
  grep -q -s '^[1-9]' "${ROOT}/sys/module/overlay/refcnt" || return 0
  rule_files=$(grep -l -s -E -e "${pattern}" "${ROOT}"/{etc,usr/lib}/modprobe.d/*.conf) || true
  if [[ -n ${rule_files} ]]; then
    warn_about_next_start "no container could start after a reboot, because the kernel module overlay is blocked" \
      "Remove the line that starts with \"install overlay\" from ${rule_files//$'\n'/ and }."
  fi
}

# Warns if the container runtime, the overlay module, the data directory's mount or the member's address would not
# survive a reboot. Fails if the address is already missing.
check_boot() {
  local runtime_unit mount_point filesystem address_info hint clone doubt address=${CONF[ADDRESS]}
  runtime_unit=$(print_runtime_unit)
  if is_active_only_until_reboot "${runtime_unit}"; then
    warn_about_next_start "${runtime_unit} would not start at boot" \
      "Enable it: ${SUDO}systemctl enable ${runtime_unit}
If it is masked, first run: ${SUDO}systemctl unmask ${runtime_unit}"
  fi

  report_blocked_overlay_module

  read -r mount_point filesystem < <(get_mount_info "${CONF[DATA_DIR]}" TARGET,FSTYPE) || true
  if [[ ${mount_point:-/} != / && ${filesystem} != @(tmpfs|zfs) ]] && is_active_only_until_reboot "${mount_point}"; then
    hint="echo \"UUID=\$(findmnt -no UUID ${mount_point}) ${mount_point} ${filesystem} defaults 0 2\" >> /etc/fstab;"
    warn_about_next_start "${mount_point} holds the etcd data but would not be mounted at boot" \
      "Add it to /etc/fstab: $(print_as_root "${hint} systemctl daemon-reload")"
  fi

  address_info=$(exec ip -oneline address show to "${address}" 2> /dev/null) || address_info=none
  if [[ -z ${address_info} ]] && clone=$(describe_clone); then
    fail_check "${clone}" "$(print_clone_hint)"
  elif [[ -z ${address_info} ]]; then
    fail_check "no network interface has this member's address, ${address}" "To fix this, $(print_address_change_hint)"
  elif [[ ${address} == *:* ]] && has_duplicate_address; then
    fail_check "this member's address, ${address}, is a duplicate" "$(print_duplicate_address_hint)"
  elif [[ ${address} != *:* && ${address_info} == *' dynamic '* ]]; then
    report_transient_address
  elif ! is_address_in_network_config "${address}"; then
    if doubt=$(explain_uncertain_address "${address}"); then
      record_not_checked boot "cannot tell whether a boot assigns the address ${address}: ${doubt}" \
        "Write it like that in the configuration of a network service that is enabled, and check as root."
    else
      report_transient_address
    fi
  fi
  if has_verdict address; then
    pass_check_by_default boot "found no unit or mount of a block device that a reboot would drop"
  fi
  pass_check_by_default boot "found no unit, mount of a block device or address that a reboot would drop"
}

# Records a `boot` warning if the installed etcd image or the sandbox image is missing from the container runtime.
# Arguments: optionally the sandbox image, instead of the one that the runtime is configured with.
check_kept_images() {
  local sandbox=${1-} image lookup_status hint remedy="Run ${CONF[HOST]}.run again, or import the image"
  # Running a bundle again does not help here, because it does not import the images of the previous change.
  if ((${#ORIGINAL_FILES[@]} > 0)) || has_unfinished_rollback; then
    remedy='Import the image'
  fi
  if [[ -z ${sandbox} ]] && has_runtime_settings; then
    sandbox=$(sandbox_image)
  fi
  for image in "$(manifest_image "${POD_MANIFEST}" 2> /dev/null || true)" "${sandbox}"; do
    [[ -n ${image} ]] || continue
    lookup_status=0
    confirm_runtime_image "${image}" || lookup_status=$?
    if ((lookup_status == 1)); then
      hint=''
      if [[ ${image} == "${sandbox}" ]]; then
        hint=$(print_other_sandbox_image_hint "${image}")
      fi
      hint+="${hint:+$'\n'}${remedy}: $(import_command)"
      record_verdict boot "${NEXT_START_VERDICT}" \
        "the container runtime no longer has the image ${image}, so etcd could not restart" "${hint}"
    elif ((lookup_status != 0)); then
      record_unlisted_by_runtime boot
      return 0
    fi
  done
  if [[ -z ${sandbox} ]]; then
    record_unknown_runtime_settings boot
  fi
}
