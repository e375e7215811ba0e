# shellcheck shell=bash
# Running an image of the payload on a host that has no working container runtime.

# Unpacks the file system of an image in the payload.
# Arguments: the archive's path in the payload; the image ID; a private work directory; the directory to unpack into.
# Returns: 1 if the archive is unreadable or damaged, lacks a layer, or cannot be unpacked there.
unpack_image() {
  require_effect temporary-etcd
  local archive=$1 image_id=$2 work_dir=$3/image root=$4 file checksum config layer layers
  local -A file_by_digest=()
  rm -rf -- "${work_dir}"
  mkdir -p -- "${work_dir}/blobs" || return 1
  read_item "${archive}" > "${work_dir}/archive" 2> /dev/null || return 1
  is_copy_of_item "${work_dir}/archive" "${archive}" || return 1
  tar -xf "${work_dir}/archive" -C "${work_dir}/blobs" || return 1

  # In Docker archives and OCI layouts alike, the image ID is the checksum of the configuration, which lists the
  # checksums of the uncompressed layers (opencontainers/image-spec, config.md).
  for file in "${work_dir}"/blobs/{*,*/*,*/*/*}; do
    if [[ -f ${file} ]] && checksum=$(gzip -dcf < "${file}" | print_stream_checksum); then
      file_by_digest["sha256:${checksum}"]=${file}
    fi
  done
  [[ -n ${file_by_digest[${image_id}]-} ]] || return 1
  read_text "${file_by_digest[${image_id}]}" config
  [[ ${config//[[:space:]]/} =~ \"diff_ids\":\[([^]]+)\] ]] || return 1
  layers=${BASH_REMATCH[1]//[\",]/ }
  for layer in ${layers}; do
    [[ -n ${file_by_digest[${layer}]-} ]] || return 1
    # Each layer gets its own directory, because tar would follow an earlier layer's links out of the image.
    mkdir -- "${work_dir}/layer" || return 1
    gzip -dcf < "${file_by_digest[${layer}]}" | tar -xf - -C "${work_dir}/layer" || return 1
    cp -alT --remove-destination -- "${work_dir}/layer" "${root}" || return 1
    rm -rf -- "${work_dir}/layer"
  done
  rm -rf -- "${work_dir}"
}

# Runs a command of an unpacked image, in a network namespace that has only a loopback interface.
# Arguments: the image's root directory; the command and its arguments.
run_in_unpacked_image() {
  require_effect temporary-etcd
  # The bind mount exists only for this command, and lifts a noexec option of the directory's file system.
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  run_with_time_limit "${TRANSFER_TIME_LIMIT}" unshare --net --mount --propagation private -- bash -c \
    'ip link set lo up && mount --bind -- "$1" "$1" && mount -o remount,bind,exec -- "$1" && exec chroot "$@"' \
    chroot "$@"
}
