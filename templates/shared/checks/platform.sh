# shellcheck shell=bash
# Checks that apply to members and control planes alike: privileges, tools, architecture, systemd, clock and identity.

# Tools that the installer always needs. Every systemd-based distribution has them, or kubelet requires them too.
readonly REQUIRED_TOOLS=(
  awk cat chmod chown cp date df diff flock grep ip ln mkdir mktemp mount mv od openssl readlink rm rmdir sed sha1sum
  sha256sum sleep sort ss stat sync tail timeout touch truncate uname unshare
)
readonly REQUIRED_PACKAGES='coreutils, diffutils, gawk, grep, gzip, iproute2 (or iproute), openssl, tar and util-linux'

# Checks that the installer runs as root.
check_root() {
  ((EUID == 0)) || fail_check "not running as root" "Run it with sudo."
  pass_check_by_default root "running as root"
}

# Prints the tools that are not installed, or that are BusyBox or Toybox applets, which lack required options.
# Arguments: the names of the tools.
# Outputs: " NAME" for a missing tool, and " NAME (busybox)" or " NAME (toybox)" for an applet.
list_missing_tools() {
  local tool multicall
  for tool in "$@"; do
    if ! hash "${tool}" 2> /dev/null; then
      printf ' %s' "${tool}"
      continue
    fi
    for multicall in busybox toybox; do
      if hash "${multicall}" 2> /dev/null && [[ ${BASH_CMDS[${tool}]} -ef ${BASH_CMDS[${multicall}]} ]]; then
        printf ' %s (%s)' "${tool}" "${multicall}"
      fi
    done
  done
}

# Exits with EXIT_PREFLIGHT unless /dev, /proc and the tools that verify the payload are available.
# This runs before the payload is verified, because an intact bundle looks damaged to the BusyBox tools.
require_basic_tools() {
  local missing
  # /dev/fd is a symbolic link into /proc.
  if [[ ! -c /dev/null || ! -d /dev/fd ]]; then
    refuse "/dev/null is not a device, or /dev/fd is not a directory" \
      "In a chroot, first run: ${SUDO}mount --rbind /dev CHROOT/dev; ${SUDO}mount -t proc proc CHROOT/proc
If /dev/null was replaced with a file, create it again: ${SUDO}rm -f /dev/null && ${SUDO}mknod -m 666 /dev/null c 1 3"
  fi
  missing=$(list_missing_tools cat readlink sha256sum stat)
  if [[ -n ${missing} ]]; then
    refuse "these tools are missing or lack required features:${missing}" "Install the coreutils package."
  fi
}

# Checks that every tool that this run needs is installed, and warns if `find` is missing, which reports need.
check_tools() {
  local missing output
  local -a tools=("${REQUIRED_TOOLS[@]}")
  if ((${#IMAGE_ARCHIVES[@]} > 0)); then
    tools+=(dd gzip head tar)
    # Images are not imported with --root. The bundle's own binaries include the tool.
    if [[ -z ${ROOT} ]] && ! has_task_property no-import && ! has_managed_binaries; then
      tools+=("$(get_image_tool)")
    fi
  fi
  missing=$(list_missing_tools "${tools[@]}")
  if [[ -n ${missing} ]]; then
    fail_check "these tools are missing or lack required features:${missing}" \
      "Install the packages ${REQUIRED_PACKAGES}. Importing images also requires containerd or podman."
  elif [[ ${VERB} == health ]] && ! output=$(openssl dgst -sha256 < /dev/null 2>&1); then
    fail_check "openssl does not work: ${output%%$'\n'*}" "Repair its configuration, or install the package again."
  elif [[ -n $(list_missing_tools find) ]]; then
    PROBLEM_CODE=missing-find DEFAULT_PROBLEM_KIND=note warn_check \
      "GNU find is missing, so a report cannot search this host's disks for snapshots and etcd data" \
      "Install the findutils package."
  fi
  pass_check_by_default tools "the ${#tools[@]} tools that the installer runs are installed"
}

# Checks that the bundled images and binaries, if any, were built for this host's CPU architecture.
check_architecture() {
  local architecture contents=images
  architecture=$(exec uname -m)
  if [[ -n ${CONF[ARCHITECTURE]-} && ${CONF[ARCHITECTURE]} != "${architecture}" ]]; then
    if has_managed_binaries; then
      contents='binaries and images'
    fi
    fail_check \
      "this host's architecture is ${architecture}, but the bundled ${contents} are for ${CONF[ARCHITECTURE]}" \
      "Rebuild the bundle with ${contents} for ${architecture}."
  fi
  pass_check_by_default architecture "this host's architecture is ${architecture}"
}

# Checks that systemd is the running init system.
check_systemd() {
  if ! has_command systemctl || [[ ! -d /run/systemd/system ]]; then
    fail_check "systemd is not running on this host" \
      "Use a host that boots with systemd. The installer needs systemd to start kubelet, which starts etcd."
  fi
  pass_check_by_default systemd "systemd is running"
}

# Checks that the system time is within the certificates' validity period, and warns if it precedes the build time.
check_clock() {
  local now summary hint
  get_epoch_seconds now
  summary="the system time is $(iso_time "${now}")"
  if ((now < CONF[NOT_BEFORE])); then
    fail_check "${summary}, but the certificates are not valid before $(iso_time "${CONF[NOT_BEFORE]}")" \
      "The clock is behind. Correct it with timedatectl or chronyc."
  elif ((now > CONF[NOT_AFTER])); then
    hint='If the clock is ahead, correct it.'
    if [[ ${CONF[OPERATION]} == create ]] && ! is_same_host_installed; then
      hint+=$'\n'"If the cluster has never run, move its PKI store and its bundles elsewhere, and run: "
      hint+='bundlegen build cluster.yaml'
    fi
    fail_check "${summary}, but the certificates expired at $(iso_time "${CONF[NOT_AFTER]}")" \
      "${hint}"$'\n'"$(print_diagnose_hint Otherwise)"
  elif ((now < CONF[ISSUED_AT])); then
    warn_check "${summary}, which is before the bundle was built" "Correct the clock with timedatectl or chronyc."
  fi
  pass_check_by_default clock "${summary}"
}

# Exits with EXIT_WRONG_HOST unless this host has the bundle's address and, if the bundle specifies one, its machine ID.
require_target_host() {
  local local_machine_id reason hint clone
  hint="Nothing was changed. Run this bundle on ${CONF[HOST]}, or run this host's own bundle here."
  local_machine_id=$(machine_id)
  if [[ -n ${CONF[MACHINE_ID]} && ${local_machine_id} != "${CONF[MACHINE_ID]}" ]]; then
    reason="the machine-id of this host is ${local_machine_id:-missing}, but the bundle is for ${CONF[MACHINE_ID]}"
  elif is_live_system && ! is_enrolling_by_name && ! has_address "${CONF[ADDRESS]}"; then
    reason="no network interface has the address ${CONF[ADDRESS]} (the hostname is $(host_name))"
    hint+=$'\n'"If this is the right host, $(print_address_change_hint)"
  else
    return 0
  fi
  if clone=$(describe_clone); then
    reason+="; ${clone}"
    hint="Nothing was changed. Never give it that address."$'\n'$(print_clone_hint)
  fi
  die "${EXIT_WRONG_HOST}" "this is not ${CONF[HOST]}: ${reason}" "${hint}"
}
