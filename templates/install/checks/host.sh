# shellcheck shell=bash
# The machine: its rights, tools, clock, memory and disks.

check_root() {
  ((EUID == 0)) || fail_check "not running as root" "Run it with sudo."
}

# What every Linux with systemd has, and a kubelet needs itself.
readonly REQUIRED_TOOLS=(awk cat chmod chown cp date df diff flock grep ip ln mkdir mktemp mount mv od openssl readlink rm rmdir sed sha1sum sha256sum sleep
  sort ss stat sync tail timeout touch truncate uname unshare)
readonly REQUIRED_PACKAGES='coreutils, diffutils, gawk, grep, gzip, iproute2 (iproute), openssl, tar, util-linux, and for images containerd or podman'

# NAME...: those that are not here, or are busybox's or toybox's, which do less.
list_missing_tools() {
  local tool small
  for tool in "$@"; do
    hash "${tool}" 2> /dev/null || printf ' %s' "${tool}"
    for small in busybox toybox; do
      ! hash "${tool}" "${small}" 2> /dev/null || [[ ! ${BASH_CMDS[${tool}]} -ef ${BASH_CMDS[${small}]} ]] || printf ' %s (%s)' "${tool}" "${small}"
    done
  done
}

# Those that read the bundle. With busybox's a good one looks damaged.
require_basic_tools() {
  local missing
  # /dev/fd leads to /proc
  [[ -c /dev/null && -d /dev/fd ]] || refuse "/dev or /proc is empty here" \
    "In a chroot, mount both first: mount --rbind /dev CHROOT/dev; mount -t proc proc CHROOT/proc"
  missing=$(list_missing_tools cat readlink sha256sum stat)
  [[ -z ${missing} ]] || refuse "these programs are missing, or do less than is needed:${missing}" "Install the package coreutils."
}

check_tools() {
  local missing
  local -a needed=("${REQUIRED_TOOLS[@]}")
  ((${#IMAGE_ARCHIVES[@]} == 0)) || needed+=(dd gzip head tar)
  # others import nothing
  [[ ${#IMAGE_ARCHIVES[@]} == 0 || -n ${ROOT} || ' renew adopt leave ' == *" ${TASK} "* ]] || needed+=("$(get_image_tool)")
  missing=$(list_missing_tools "${needed[@]}")
  [[ -z ${missing} ]] || fail_check "these programs are missing, or do less than is needed:${missing}" "Install the packages ${REQUIRED_PACKAGES}."
}

check_architecture() {
  local machine
  machine=$(uname -m)
  [[ ${CONF[ARCHITECTURE]:-${machine}} == "${machine}" ]] \
    || fail_check "this machine is ${machine}, the images in the bundle are for ${CONF[ARCHITECTURE]}" "Build the bundle with images for ${machine}."
}

check_systemd() {
  { has_command systemctl && [[ -d /run/systemd/system ]]; } || fail_check "systemd does not run this machine" "It starts kubelet, and kubelet starts etcd."
}

# kubelet names a static Pod after its host, so the host's name must be a DNS name.
check_hostname() {
  local name label='[a-z0-9]([a-z0-9-]*[a-z0-9])?'
  name=$(host_name)
  # DNS names have no case, and either may be the other with its domain
  if is_live_system && [[ ! ${name,,} =~ ^${label}([.]${label})*$ ]]; then
    fail_check "this host is called ${name:-nothing}, which is no DNS name, as kubelet demands" \
      "hostnamectl set-hostname ${CONF[HOST]}"
  elif [[ -z ${name} || (${name,,}. != "${CONF[HOST]}".* && ${CONF[HOST]}. != "${name,,}".*) ]]; then
    warn_check "this host is called ${name:-nothing}, the bundle is for ${CONF[HOST]}" "Its address is right."
  fi
}

check_swap() {
  # below the names of the columns
  [[ ${CONF[KUBELET_FAIL_SWAP_ON]} != true || $(< /proc/swaps) != *$'\n'* ]] || fail_check "swap is on, and kubelet would refuse to start" \
    "Switch it off (swapoff -a, and in /etc/fstab), or set kubelet.extraConfig failSwapOn: false and build again."
}

check_clock() {
  local moment says
  get_epoch_seconds moment
  says="this host's clock says $(iso_time "${moment}")"
  if ((moment < CONF[NOT_BEFORE])); then
    fail_check "${says}, and the certificates begin at $(iso_time "${CONF[NOT_BEFORE]}"): the clock is behind" "Set it (timedatectl, chronyc)."
  elif ((moment > CONF[NOT_AFTER])); then
    fail_check "${says}, and the certificates ended at $(iso_time "${CONF[NOT_AFTER]}"): the clock is ahead, or the bundle too old" \
      "Set the clock, or build new bundles."
  elif ((moment < CONF[ISSUED_AT])); then
    warn_check "${says}, and is behind the one that made the bundle" "Set it."
  fi
  pass_check_by_default clock "${says}"
}

# The host's policy may forbid the keys. openssl loads them before it connects to port 0, where nothing can listen.
check_openssl() {
  local text KEY_SOURCE=bundle
  text=$(connect_tls 127.0.0.1 0 2>&1 < /dev/null) || true
  [[ ! ${text} =~ SSL\ routines:[A-Za-z_]*:([a-z ]{3,60}): ]] || fail_check "openssl does not take the bundle's certificates: ${BASH_REMATCH[1]}" \
    "Its policy demands larger keys: set pki.encryptionAlgorithm to RSA-3072 or ECDSA-P256 and build again."
}

check_disk() {
  local archive image=0 path size index folder short='' free quota=$((CONF[QUOTA_BYTES] / 1024))
  local -a needs folders=() available
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    # images shrink to a third
    image=$((image + ${ARCHIVE_SIZE[${archive}]} * 3 / 1024))
  done
  # payload and kept files are well below a MiB, and one archive is copied at a time; etcd preallocates 64 MiB of log, twice
  needs=("${CONF[PKI_DIR]} 4096" "${CONF[STATE_DIR]} $((8192 + image))" "$(image_store_dir) $((image * 3))")
  # the last one, so that `free` is about it after the loop
  ! is_live_system || needs+=("${CONF[DATA_DIR]} 204800")
  for path in "${needs[@]% *}"; do
    find_nearest_existing_dir "${ROOT}${path}" folder
    folders+=("${folder}")
  done
  mapfile -t available < <(df --block-size=1K --output=avail -- "${folders[@]}")
  for index in "${!needs[@]}"; do
    path=${needs[index]% *} size=${needs[index]#* }
    parse_number free "${available[index + 1]//[[:space:]]/}" || true
    ((free >= size)) || short+=" ${path} ($((free / 1024)) MiB free, $(((size + 1023) / 1024)) MiB needed);"
  done
  if [[ -n ${short} ]]; then
    fail_check "too little disk space for${short%;}" "Make room there."
  elif is_live_system && ((quota -= $(database_kib), free < quota)); then
    warn_check "only $((free / 1024)) MiB free for ${CONF[DATA_DIR]}" "etcd's database may grow by $((quota / 1024)) MiB (quota-backend-bytes)."
  fi
}

# A quota that stays as it was is not judged.
check_quota() {
  local used before="${CONF[QUOTA_BYTES]}" manifest=${ROOT}${POD_MANIFEST} default=2147483648 # etcd's own
  used=$(database_kib)
  [[ ! -f ${manifest} ]] || parse_number before "$(manifest_flags "${manifest}" | sed -n 's/^--quota-backend-bytes=//p')" "${default}" || true
  [[ ${CONF[OPERATION]} == restore ]] || ((used <= CONF[QUOTA_BYTES] / 1024 || CONF[QUOTA_BYTES] >= before)) \
    || fail_check "etcd's database has $((used / 1024)) MiB here, more than the new quota-backend-bytes: no member would accept writes" \
      "Set a larger one and build again, or compact and defragment it first (etcdctl)."
}

check_selinux() {
  [[ $(read_first_line /sys/fs/selinux/enforce) != 1 ]] || warn_check "SELinux is enforcing, and may keep etcd from its keys and its data" \
    "Install container-selinux; \`ausearch -m avc\` shows what was refused."
}
