# shellcheck shell=bash
# Images in the store of kubelet's runtime, and programs that run out of them.

readonly CONTAINER=bundlegen-etcd

# ARCHIVE: copied first to where only root can change it. Fails with 2 if it is not as it was made.
import_archive() {
  local copy=${HOST_STATE_DIR}/archive code=0
  if ! read_archive "$1" > "${copy}" 2> /dev/null || [[ $(sha256 "${copy}") != "$(archive_checksum "$1")" ]]; then
    code=2
  elif is_runtime crio; then
    # podman writes what it reads from a pipe to a file first: not to memory
    unpacked "$1" < "${copy}" | TMPDIR=/var/tmp podman load --quiet || code=1
  else
    unpacked "$1" < "${copy}" | kube_ctr images import - || code=1
  fi
  rm -f -- "${copy}"
  return "${code}"
}

# What they say is about a runtime that reads no further, and would hide why.
unpacked() {
  if [[ -f ${PAYLOAD_DIR}/$1 ]]; then cat; else gzip -dc | tar -xOf -; fi 2> /dev/null
}

tag_image() {
  if is_runtime crio; then podman tag "$1" "$2"; else kube_ctr images tag --force "$1" "$2"; fi > /dev/null 2>&1
}

untag_image() {
  if is_runtime crio; then podman image rm "$1"; else kube_ctr images remove --sync "$1"; fi > /dev/null 2>&1 || true
}

# NAME ["DIGEST KEPT"]: removes the name, or gives it back to the image that containerd calls KEPT meanwhile.
undo_import() {
  local digest kept
  is_live_system || return 0
  read -r digest kept <<< "${2-}"
  if ! wait_for_runtime; then
    warn "the container runtime does not answer: the image name $1 stays as it is"
  elif [[ -z ${digest} ]]; then
    untag_image "$1"
    ! image_digest "$1" > /dev/null || warn "the image $1 could not be removed from the runtime"
  else
    ! is_runtime crio || kept=${digest}
    if [[ $(image_digest "$1") != "${digest}" ]] && ! tag_image "${kept}" "$1"; then
      warn "the image name $1 could not be given back to ${digest}, which had it before"
    elif ! is_runtime crio; then
      untag_image "${kept}"
    fi
  fi
}

# NAME: kubelet then leaves it when the disk fills up (containerd 1.6.22).
pin_image() {
  is_runtime crio || kube_ctr images label "$(normalize_image_name "$1")" io.cri-containerd.pinned=pinned > /dev/null 2>&1 || true
}

# IMAGE none|host "FOLDER:rw|ro ..." WORD...: with this network and these folders.
run_in_image() {
  local folder
  local -a options=()
  if is_runtime crio; then
    for folder in $3; do options+=(--volume "${folder%:*}:${folder}"); done
    # a label of SELinux's would keep it from the folders
    podman run --rm --name "${CONTAINER}" --pull never --network "$2" --security-opt label=disable "${options[@]}" --entrypoint "$4" "$1" "${@:5}"
  else
    for folder in $3; do options+=(--mount "type=bind,src=${folder%:*},dst=${folder%:*},options=rbind:${folder##*:}"); done
    [[ $2 == none ]] || options+=(--net-host)
    kube_ctr run --rm "${options[@]}" "$(normalize_image_name "$1")" "${CONTAINER}" "${@:4}"
  fi
}

# Or what a killed run has left running, which may still write.
remove_helper_container() {
  is_live_system || return 0
  if is_runtime crio; then
    podman rm --force --time 0 "${CONTAINER}" > /dev/null 2>&1 || true
  else
    kube_ctr tasks delete --force "${CONTAINER}" > /dev/null 2>&1 || true
    kube_ctr containers delete "${CONTAINER}" > /dev/null 2>&1 || true
    # of a run that was killed before it had a container
    kube_ctr snapshots remove "${CONTAINER}" > /dev/null 2>&1 || true
  fi
}

# MANIFESTS CONFIGURATION: kubeadm writes to MANIFESTS, where kubelet looks, so a private folder is mounted there.
run_kubeadm() {
  rm -rf -- "${PRIVATE_TMP_DIR:?}/manifests"
  mkdir -- "${PRIVATE_TMP_DIR}/manifests"
  # shellcheck disable=SC2016 # for the bash in there
  unshare --mount --propagation private -- bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase etcd local --config "$3"' \
    kubeadm "${PRIVATE_TMP_DIR}/manifests" "$@"
}
