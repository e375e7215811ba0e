# shellcheck shell=bash
# hygiene: may hosts share this image? Every check runs, and nothing is changed.

readonly HYGIENE_CHECKS=(private-keys ssh-host-keys certificates etcd-data machine-id receipts unlock-codes bundles identity authorized-keys
  identities cloud-init signature)

# Says who can have something run as root.
hygiene_signature() {
  if demands_signature; then
    record_verdict signature ok "the first boot runs no bundle but those that ${ALLOWED_SIGNERS} allows"
  else
    record_verdict signature ok "none is demanded: the first boot runs, as root, any bundle for its machine that lies in its folder or on its medium"
  fi
}

readonly SCANNED=(/etc /root /home /opt /srv /var /usr/local /tmp)
# All other folders at the top are searched too, but not these, which packages fill, or in which other disks are mounted.
readonly NOT_SCANNED_TOP='@(bin|sbin|lib|lib32|lib64|libx32|usr|proc|sys|dev|run|mnt|media|cdrom|snap|nix|ostree|sysroot|lost+found)'
# Layers of container images are public.
readonly NOT_SCANNED=(/var/lib/containerd /var/lib/containers /var/lib/docker)
readonly LARGEST_SCANNED=2048 # KiB; no key and no code is in a larger file
readonly MAX_LISTED_FILES=10

# A key goes on after this line, unlike a program that only names it. Keys may be in one line, and in JSON within JSON. The brackets keep this script
# from finding itself.
readonly KEY_PATTERN='-----BEGIN ([A-Z0-9]+ )*PRIVATE[ ]KEY-----(\\+r)?(\\+n|[[:space:]]*([A-Za-z0-9+/=]{40}|$))'
# The same in base64, as a kubeconfig has it: plain, EC, RSA, DSA, OPENSSH and ENCRYPTED.
readonly ENCODED_PATTERN='LS0tLS1CRUdJTi(BQUklWQVRF|BFQyBQUklWQVRF|BSU0EgUFJJVkFURS|BEU0EgUFJJVkFURS|BPUEVOU1NIIFBSSVZBVE|BFTkNSWVBURUQgUFJJVkFURS)'
readonly CODE_PATTERN='[0-9A-HJKMNP-TV-Z]{3}(-[0-9A-HJKMNP-TV-Z]{3}){8}'

readonly LABEL_PATTERN='^label="etcd [^"]*, [^"]*: [^"]*"$'

SUSPECTS=() # files with what looks like a key, an unlock code, or a bundle
MISSING_SCAN_TOOLS=''

print_hygiene_json() {
  printf '{"format": 1, "exitCode": %d, "checks": ' "$1" && verdicts_json && printf '}\n'
}

do_hygiene() {
  local name code=0
  clear_verdicts
  scan_files
  for name in "${HYGIENE_CHECKS[@]}"; do
    "hygiene_${name//-/_}"
  done
  warn_of_unused_exceptions
  ((FAILED_CHECK_COUNT == 0)) || code=${EXIT_PREFLIGHT}
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_hygiene_json "${code}"
  else
    print_verdicts
    if ((FAILED_CHECK_COUNT > 0)); then
      log_info "This image must not be shared as it is."
    else
      log_info "This image may be shared: nothing of one host was found in it."
    fi
  fi
  exit "${code}"
}

# PLACE: Prints where disks are mounted below it. Other mounts, such as /proc or a share, are not part of the image.
disks_below() {
  local device place below
  below=$(readlink -f -- "$1") || return 0
  while read -r device place _; do
    [[ ${device} != /dev/* || ${place} != "${below%/}"/* ]] || printf '%b\n' "${place}"
  done < /proc/self/mounts
}

# PLACE: Prints where it is in the image. In some systems /home or /opt is a link, which means a place in the image itself.
resolve_path_in_image() {
  local top real
  [[ -e ${ROOT}$1 || -L ${ROOT}$1 ]] || return 1
  top=$(readlink -e -- "${ROOT}")
  real=$(readlink -m -- "${ROOT}$1")
  if [[ ${real}/ == "${top%/}"/* ]]; then
    real=${ROOT}/${real#"${top%/}/"}
  else
    real=${ROOT}$(readlink -- "${ROOT}$1")
  fi
  [[ -e ${real} && ! -L ${real} ]] && printf '%s' "${real}"
}

# PLACE: Must this folder at the top be searched as well? Not one of SCANNED or NOT_SCANNED_TOP, a share, or memory.
is_other_top_folder() {
  local device place real known on_disk=yes
  [[ -e $1 && ! -L $1 ]] || return 1
  for known in "${SCANNED[@]}"; do
    [[ /${1##*/} != "${known}" ]] || return 1
  done
  # shellcheck disable=SC2053  # a pattern
  [[ ${1##*/} != ${NOT_SCANNED_TOP} ]] || return 1
  real=$(readlink -f -- "$1") || return 1
  while read -r device place _; do
    [[ ${real} == "$(printf '%b' "${place}")" ]] || continue
    # the last mount counts
    on_disk=yes
    [[ ${device} == /dev/* ]] || on_disk=no
  done < /proc/self/mounts
  [[ ${on_disk} == yes ]]
}

# EXPRESSION...: Runs `find` where secrets may be, but not in what this bundle has unpacked.
find_in_image() {
  local place disk
  local -a places=() apart=(-false)
  [[ ${PAYLOAD_DIR##*/} != bundlegen-unpack.* ]] || apart+=(-o -path "${ROOT}${PAYLOAD_DIR}" -o -path "${PAYLOAD_DIR}")
  for place in "${SCANNED[@]}" "${ROOT}"/* "${ROOT}"/.[!.]*; do
    if [[ ${place} == "${ROOT}"/* ]]; then
      is_other_top_folder "${place}" || continue
    else
      place=$(resolve_path_in_image "${place}") || continue
      [[ -d ${place} ]] || continue
    fi
    places+=("${place}")
    while IFS= read -r disk; do
      places+=("${disk}")
    done < <(disks_below "${place}")
  done
  for place in "${NOT_SCANNED[@]}"; do
    apart+=(-o -path "${ROOT}${place}" -o -path "${place}")
  done
  ((${#places[@]} == 0)) || find "${places[@]}" -xdev '(' "${apart[@]}" ')' -prune -o "$@" 2> /dev/null
}

# Sets SUSPECTS. Each file is read once.
scan_files() {
  local tool
  for tool in find xargs grep; do
    has_command "${tool}" || MISSING_SCAN_TOOLS+=" ${tool}"
  done
  [[ -z ${MISSING_SCAN_TOOLS} ]] || return 0
  # grep and xargs say by their exit code only whether something was found
  mapfile -d '' -t SUSPECTS < <(
    find_in_image -type f -size "-${LARGEST_SCANNED}k" -print0 \
      | xargs -0 grep -lsZE -e "${KEY_PATTERN}" -e "${ENCODED_PATTERN}" -e "${CODE_PATTERN}" -e "${LABEL_PATTERN}" -- /dev/null || true
  )
}

hygiene_private_keys() {
  local file
  local -a found=()
  ! fail_if_scan_tools_missing private-keys || return 0
  for file in "${SUSPECTS[@]}"; do
    # those have a check of their own
    [[ ${file} != "${ROOT}"/etc/ssh/ssh_host_*_key || ${file%/*} != "${ROOT}/etc/ssh" ]] || continue
    ! grep -qsE -e "${KEY_PATTERN}" -e "${ENCODED_PATTERN}" -- "${file}" || found+=("${file}")
  done
  report_file_findings private-keys "private keys are in this image" "Every machine made from it would have them: remove them." "${found[@]}"
}

hygiene_ssh_host_keys() {
  find_existing_paths '/etc/ssh/ssh_host_*_key'
  report_file_findings ssh-host-keys "every machine would be the same to SSH" \
    "Remove them last of all, and have them made at the first boot: rm /etc/ssh/ssh_host_*" "${EXISTING_PATHS[@]}"
}

hygiene_certificates() {
  find_existing_paths "${CONF[PKI_DIR]}/*.crt" "${CONF[PKI_DIR]}/*/*.crt" '/var/lib/kubelet/pki/*'
  report_file_findings certificates "certificates of a host or a cluster" "They come with each host's own bundle: remove them." "${EXISTING_PATHS[@]}"
}

# It may be in the data directory, moved aside, or anywhere else.
hygiene_etcd_data() {
  local path
  local -a found=()
  find_existing_paths "${CONF[DATA_DIR]}/*" "${CONF[DATA_DIR]}/.[!.]*" "${CONF[DATA_DIR]}.bundlegen-*"
  for path in "${EXISTING_PATHS[@]}"; do
    [[ ${path##*/} == lost+found ]] || found+=("${path}")
  done
  if [[ -z ${MISSING_SCAN_TOOLS} ]]; then
    while IFS= read -r -d '' path; do
      [[ ${path} == "${ROOT}${CONF[DATA_DIR]}"* ]] || found+=("${path}")
    done < <(find_in_image -type d -path '*/member/snap' -print0 || true)
  fi
  report_file_findings etcd-data "data of an etcd member, which says who it is" "A member's data belongs to one machine: remove it." "${found[@]}"
}

hygiene_machine_id() {
  local path id
  local -a found=()
  for path in /etc/machine-id /var/lib/dbus/machine-id; do
    path=$(resolve_path_in_image "${path}") || continue
    [[ -f ${path} ]] || continue
    id=''
    read -r id < "${path}" || true
    [[ -z ${id} || ${id} == uninitialized ]] || found+=("${path}")
  done
  report_file_findings machine-id "every machine would have the same machine-id" "Make it empty: truncate -s 0 /etc/machine-id; rm -f /var/lib/dbus/machine-id" "${found[@]}"
}

hygiene_receipts() {
  find_existing_paths "${HOST_STATE_ROOT}"/'*'/{receipts,generations,transaction,edited} "${GOLDEN_IMAGE_DIR}/transaction"
  report_file_findings receipts "what an install has left" "It tells of one machine: remove it." "${EXISTING_PATHS[@]}"
}

# Their check character tells them from other text.
hygiene_unlock_codes() {
  local file word
  local -a found=()
  ! fail_if_scan_tools_missing unlock-codes || return 0
  for file in "${SUSPECTS[@]}"; do
    while read -r word; do
      if normalize_unlock_code "${word}" > /dev/null; then
        found+=("${file}")
        break
      fi
    done < <(grep -aowhsE -e "${CODE_PATTERN}" -- "${file}" || true)
  done
  report_file_findings unlock-codes "unlock codes of sealed bundles" "Bring each to its host by another way: remove them." "${found[@]}"
}

# FILE: Prints the bundle's own name, from its first lines; fails if it is no bundle.
read_bundle_label() {
  local line count=0
  while IFS= read -r line && ((count < 100)); do
    count=$((count + 1))
    [[ ${line} == 'label="etcd '*': '*'"' ]] || continue
    line=${line#*\"}
    printf '%s' "${line%\"}"
    return 0
  done < <(head -c 65536 -- "$1" 2> /dev/null || true) # it may be without end, and without a line
  return 1
}

# Finds hosts' bundles under any name, whole, in parts, or unpacked. The one for images is no secret.
hygiene_bundles() {
  local file label
  local -a found=()
  ! fail_if_scan_tools_missing bundles || return 0
  while IFS= read -r -d '' file; do
    if [[ ${file##*/} == bundle.conf ]]; then
      # the installer's own copy is for the check of identities
      [[ ${file} == "${ROOT}${HOST_STATE_ROOT}"/* ]] || grep -q "^KIND='base'" -- "${file}" || found+=("${file%/*}")
    elif [[ -d ${file} || ${file} == *.run.[0-9][0-9][0-9]* ]]; then
      found+=("${file}")
    elif label=$(read_bundle_label "${file}") && [[ ${label} != *': every host' ]]; then
      found+=("${file}")
    fi
  done < <(
    ((${#SUSPECTS[@]} == 0)) || printf '%s\0' "${SUSPECTS[@]}"
    find_in_image '(' -type f '(' -name '*.run.*' -o -name bundle.conf -o -size "+$((LARGEST_SCANNED - 1))k" ')' -o -type d -name 'bundlegen-unpack.*' ')' \
      -print0 || true
  )
  report_file_findings bundles "bundles of hosts" "They hold keys: remove them; only base.run is for images." "${found[@]}"
}

hygiene_identity() {
  find_existing_paths "${CONF[KUBEADM_CONFIG]}" "${POD_MANIFEST}" "${HOST_STATE_ROOT}/*/bundle"
  report_file_findings identity "files that make a machine one certain member" "They come with each host's own bundle: remove them." "${EXISTING_PATHS[@]}"
}
