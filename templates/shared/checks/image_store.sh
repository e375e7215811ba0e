# shellcheck shell=bash
# Checks that the runtime's image store works: on its file system before the install, and for the next start afterward.

# The messages of containerd, bbolt and runc about a damaged database, and about missing or damaged layers.
readonly DATABASE_DAMAGE_PATTERN='bbolt|meta(data)?\.db|invalid database|checksum error'
readonly LAYER_DAMAGE_PATTERN='no such file|not found|does not exist|not a directory|with status (1|12[67]|13[259])$'
# Errors from running runc or the shim. They also match LAYER_DAMAGE_PATTERN, but the image store is intact.
readonly RUNTIME_PROGRAM_PATTERN='unable to retrieve OCI runtime error|failed to start shim|binary not installed'

RUNTIME_FAULT=''    # why containerd cannot start a container; empty if it can, or if that is unknown
IS_STORE_DAMAGED=no # whether that is because its database or its unpacked layers are damaged
UNTRIED_IMAGE=''    # an image of a Pod that could not be tried

# Checks that the containerd of this bundle will be able to unpack images in its root directory.
check_image_store() {
  local root=${CONF[CONTAINERD_ROOT]} reason hint
  if ! has_managed_binaries; then
    record_not_applicable image-store "this bundle uses the host's own container runtime"
  elif ((EUID != 0)); then
    record_needs_root image-store "test ${root}"
  elif [[ -d ${root}/io.containerd.content.v1.content/blobs ]]; then
    pass_check_by_default image-store "containerd already keeps images in ${root}"
  elif ! reason=$(can_hold_image_store); then
    hint="Mount an ext4 or XFS file system on ${root}."
    reason="containerd cannot keep images on the file system of ${root}: ${reason}"
    # The trial has made the kernel load the module, unless that is blocked.
    if [[ ${reason} == *overlayfs* ]] && ! grep -q -s -w overlay /proc/filesystems; then
      reason='containerd needs the kernel module overlay, which cannot be loaded'
      hint="Remove the rule that blocks it. To find that: ${SUDO}grep -rw overlay /etc/modprobe.d"
    fi
    hint+=$'\n'"For a new cluster, you can instead set containerd.root or \`containerd.snapshotter: native\`."
    fail_check "${reason}" "${hint}"
  fi
  pass_check_by_default image-store "${root} has passed a trial for the ${CONF[CONTAINERD_SNAPSHOTTER]} snapshotter"
}

# Finds out whether containerd can start the containers of a Pod, by trying. Images that it lacks are left out.
# Globals: sets RUNTIME_FAULT, IS_STORE_DAMAGED and UNTRIED_IMAGE.
find_runtime_fault() {
  local image output
  RUNTIME_FAULT='' IS_STORE_DAMAGED=no UNTRIED_IMAGE=''
  if ! output=$(list_containers); then
    find_database_damage
    return 0
  fi
  # After its database was deleted, containerd starts without knowing the containers that are still running.
  if [[ -z ${output} ]] && has_managed_binaries && has_running_pod_sandbox; then
    RUNTIME_FAULT="containerd has lost track of its running containers; its database in $(image_store_dir) was replaced"
    IS_STORE_DAMAGED=yes
    return 0
  fi
  if output=$(find_replaced_runtime_database); then
    RUNTIME_FAULT="containerd would start without its images, because ${output} was deleted or replaced"
    IS_STORE_DAMAGED=yes
    return 0
  fi
  for image in $(list_pod_images); do
    if ! has_runtime_image "${image}"; then
      UNTRIED_IMAGE=${image}
      continue
    fi
    # A single failure can be due to load.
    if output=$(try_pod_image "${image}") || output=$(try_pod_image "${image}"); then
      continue
    fi
    RUNTIME_FAULT="containerd cannot start a container from ${image}: ${output}"
    if [[ ${output} =~ ${LAYER_DAMAGE_PATTERN}|${DATABASE_DAMAGE_PATTERN} ]] \
      && [[ ! ${output} =~ ${RUNTIME_PROGRAM_PATTERN} ]]; then
      IS_STORE_DAMAGED=yes
    fi
    return 0
  done
}

# Prints the path of a database that containerd would not find at its next start. The running process still has the
# file open, so every question to it succeeds.
# Returns: 1 if there is none.
find_replaced_runtime_database() {
  local pid files root=${CONF[CONTAINERD_ROOT]} database
  pid=$(systemctl show -p MainPID containerd.service 2> /dev/null) || return 1
  files=$(list_open_files "${pid#MainPID=}")
  [[ ${files} == *.db* ]] || return 1
  if ! has_managed_binaries && [[ ${files} =~ \ (/[^[:cntrl:]]*)/io\.containerd\.(metadata|snapshotter)\. ]]; then
    root=${BASH_REMATCH[1]}
  fi
  database=${root}/io.containerd.metadata.v1.bolt/meta.db
  if is_among_open_files "${database}" "${files}"; then
    database=${root}/io.containerd.snapshotter.v1.${CONF[CONTAINERD_SNAPSHOTTER]}/metadata.db
    # A snapshotter opens its database only when it is first used.
    if [[ ${files} != *"${database%/*}/"* && -e ${database} ]] || is_among_open_files "${database}" "${files}" \
      || ! compgen -G "${database%/*}/snapshots/*" > /dev/null; then
      return 1
    fi
  fi
  printf '%s' "${database}"
}

# Starts a temporary container from the etcd image or the sandbox image. See try_container.
try_pod_image() {
  local image=$1
  if [[ ${image} == */etcd:* ]]; then
    try_container "${image}" etcd --version
  else
    try_container "${image}"
  fi
}

# Looks for a damaged database in what containerd has logged since it last started with all plugins.
# Globals: sets RUNTIME_FAULT and IS_STORE_DAMAGED if there is one.
find_database_damage() {
  local line first_panic='' evidence=''
  while IFS= read -r line; do
    if [[ ${line} == *'msg="starting containerd"'* && ${evidence} == *'failed to load plugin'* ]]; then
      evidence=''
    elif [[ ${line} == *'containerd successfully booted'* && ${evidence} != *'failed to load plugin'* ]]; then
      # containerd also boots without the plugin that could not open the database, but then cannot run a container.
      first_panic='' evidence=''
    elif [[ ${line} == @(panic:|fatal error:)* ]]; then
      first_panic=${first_panic:-${line}}
    elif [[ ${line} =~ ${DATABASE_DAMAGE_PATTERN} && (-n ${first_panic} || ${line} == *@(failed|error=)*) ]] \
      && [[ ${line} != *@(no space left|read-only file system|timeout)* ]]; then
      evidence=${first_panic:-${line}}
    fi
  done < <(journalctl --unit containerd.service --boot --lines 2000 --no-pager --output cat 2> /dev/null || true)
  if [[ -n ${evidence} ]]; then
    RUNTIME_FAULT="containerd cannot use its database in $(image_store_dir), which may be damaged: ${evidence:0:200}"
    IS_STORE_DAMAGED=yes
  fi
}

# Tests whether containerd's runtime directory has a container whose process is still running.
has_running_pod_sandbox() {
  local file pid
  for file in /run/containerd/io.containerd.runtime.v2.task/k8s.io/*/init.pid; do
    pid=''
    if [[ -f ${file} ]]; then
      read_text "${file}" pid
    fi
    if is_number "${pid}" && [[ -d /proc/${pid} ]]; then
      return 0
    fi
  done
  return 1
}

# Verdict "containers": Checks whether the container runtime could start this host's Pods again.
report_containers() {
  local hint="Check its log: ${SUDO}journalctl -u containerd -n 50" CURRENT_CHECK=containers
  if is_runtime containerd && FAILURE_VERDICT=${NEXT_START_VERDICT} report_noexec_mount \
    "$(find_runtime_program containerd)" "$(find_runtime_program runc)"; then
    return 0
  elif is_runtime crio && list_runtime_images > /dev/null; then
    report_crio_containers
    return 0
  elif ((EUID != 0)) || ! is_runtime containerd || ! has_command ctr; then
    record_unlisted_by_runtime containers
    return 0
  fi
  find_runtime_fault
  if [[ ${IS_STORE_DAMAGED} == yes ]]; then
    hint=$(print_store_repair_hint)
  elif [[ ${RUNTIME_FAULT} == *'no space left on device'* ]]; then
    hint="Free up space on the file system that the error names."
  elif [[ ${RUNTIME_FAULT} =~ ${RUNTIME_PROGRAM_PATTERN} ]]; then
    hint="Check that runc and containerd-shim-runc-v2 are intact and executable."
  fi
  if [[ ${IS_STORE_DAMAGED} == no && -n ${RUNTIME_FAULT} ]]; then
    hint+=$'\n'$(print_drop_in_hint containerd)
  fi
  # Only a bundle that provides containerd can repair its image store.
  if [[ ${IS_STORE_DAMAGED} == yes ]] && has_managed_binaries; then
    PROBLEM_CODE=damaged-image-store record_verdict containers failed "${RUNTIME_FAULT}" "${hint}"
  elif [[ -n ${RUNTIME_FAULT} ]]; then
    record_verdict containers "${NEXT_START_VERDICT}" "${RUNTIME_FAULT}" "${hint}"
  elif ! list_runtime_images > /dev/null; then
    record_unlisted_by_runtime containers
  elif ! has_runtime_settings; then
    record_unknown_runtime_settings containers
  elif [[ -n ${UNTRIED_IMAGE} ]]; then
    record_not_checked containers "the container runtime does not list ${UNTRIED_IMAGE}" "Import that image."
  fi
  pass_check_by_default containers "no trial container has failed"
}

# Prints how to find and remove a restriction of a systemd unit, which its child processes inherit.
# Arguments: the unit.
print_drop_in_hint() {
  local unit=$1
  printf 'A drop-in that restricts %s can also be the cause. To list them: %s\n' "${unit}" \
    "${SUDO}systemctl cat ${unit}"
  printf 'After you have removed one, run: %s' "${SUDO}systemctl daemon-reload; ${SUDO}systemctl restart ${unit}"
}

# Prints the path of one of the container runtime's programs, even if it is not executable.
# Arguments: its name.
find_runtime_program() {
  local name=$1 configured=''
  if has_managed_binaries; then
    printf '%s' "${BINARY_DIR}/${name}"
  else
    if [[ ${name} == runc ]]; then
      get_runtime_setting BinaryName configured
    fi
    type -P -- "${configured:-${name}}" || true
  fi
}

# Prints how to replace a damaged image store.
print_store_repair_hint() {
  if has_managed_binaries; then
    printf 'To re-create the image store, run the bundle from change %s again: %s\n' \
      "${CONF[CHANGE]}" "$(print_bundle_command)"
    printf "That restarts this host's containers and keeps etcd's data. The bundle names any other file that it needs."
  else
    printf 'If this member is serving, first check that the others are healthy. Stop kubelet and containerd, move the '
    printf 'contents of %s elsewhere, and reboot. Then run the bundle again: %s\n' "$(image_store_dir)" \
      "$(print_bundle_command)"
    printf 'If the bundle has no images and no registry provides them, import them first: %s' "$(import_command)"
  fi
}

# Tests whether the binaries that start containers are those that the installed bundle lists.
has_installed_runtime_binaries() {
  local expected path checksum
  while read -r _ _ expected path; do
    if [[ ${path} == "${BINARY_DIR}"/@(containerd*|ctr|runc) ]]; then
      get_binary_checksum "${path}" checksum
      [[ ${checksum} == "${expected}" && -x ${path} ]] || return 1
    fi
  done < "${HOST_STATE_DIR}/bundle/MANIFEST"
}
