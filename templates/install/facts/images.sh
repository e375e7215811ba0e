# shellcheck shell=bash
# Container images, in the runtime and in the bundle.

# WORD...: ctr, for what kubelet uses. Without the socket it would wait ten seconds.
kube_ctr() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://}
  [[ -S ${socket} ]] && ctr --address "${socket}" --namespace k8s.io "$@"
}

image_store_dir() {
  if is_runtime crio; then printf /var/lib/containers; else printf /var/lib/containerd; fi
}

import_command() {
  if is_runtime crio; then printf 'podman load --input FILE'; else printf 'ctr -n k8s.io images import FILE'; fi
}

# [ARCHIVE]: "ID NAME" of each image in it, or in any; images/LIST has "ID ARCHIVE NAME".
list_bundled_images() {
  local id archive name
  [[ -f ${PAYLOAD_DIR}/images/LIST ]] || return 0
  while read -r id archive name; do
    [[ -n ${1-} && images/${archive} != "$1" ]] || printf '%s %s\n' "${id}" "${name}"
  done < "${PAYLOAD_DIR}/images/LIST"
}

# NAME: as runtimes keep it: what names no registry is Docker's.
normalize_image_name() {
  local registry=${1%%/*} rest=${1#*/}
  if [[ $1 != */* || ${registry} != localhost && ${registry} != *[.:]* ]]; then
    registry=docker.io rest=$1
  fi
  [[ ${registry} != docker.io || ${rest} == */* ]] || rest=library/${rest}
  printf '%s/%s' "${registry}" "${rest}"
}

# NAME: is it in an archive of this bundle?
has_bundled_image() {
  [[ $(list_bundled_images)$'\n' == *" $(normalize_image_name "$1")"$'\n'* ]]
}

# NAME: fails if the runtime has nothing under this name.
image_digest() {
  local digest=''
  if is_runtime crio; then
    digest=sha256:$(podman image inspect --format '{{.Id}}' "$1" 2> /dev/null) || return 1
  else
    # below the names of the columns
    { read -r _ && read -r _ _ digest _; } < <(kube_ctr images list "name==$1" 2> /dev/null) || return 1
  fi
  [[ -n ${digest} ]] && printf '%s' "${digest}"
}

# ID NAME: a tag alone may have moved to another image.
has_runtime_image_with_id() {
  local digest
  digest=$(image_digest "$2") || return 1
  if is_runtime crio; then [[ ${digest} == "$1" ]]; else has_image_id "${digest}" "$1"; fi
}

# NAME: 0 yes, 1 no, 2 nothing here can tell.
has_runtime_image() {
  local found
  if has_command crictl; then
    found=$(crictl --runtime-endpoint "${CONF[RUNTIME_ENDPOINT]}" --image-endpoint "${CONF[RUNTIME_ENDPOINT]}" \
      images --quiet "$1" 2> /dev/null) || return 2
  elif is_runtime crio; then
    found=$(podman images --quiet "$1" 2> /dev/null) || return 2
  else
    found=$(kube_ctr images list --quiet "name==$(normalize_image_name "$1")" 2> /dev/null) || return 2
  fi
  [[ -n ${found} ]]
}

MANIFEST_IMAGE=''

# VARIABLE: what the manifest will name. kubeadm's patch release decides, unless the bundle says.
get_etcd_image() {
  local config listed
  if [[ -z ${MANIFEST_IMAGE} ]]; then
    MANIFEST_IMAGE=${CONF[ETCD_IMAGE]}
    if [[ ${CONF[ETCD_IMAGE_EXACT]} == no ]] && has_command kubeadm; then
      get_payload_path "${CONF[KUBEADM_CONFIG]}" config
      listed=$(kubeadm config images list --config "${config}" 2> /dev/null) || true
      [[ ! ${listed} =~ ([^[:space:]]+/etcd:[^[:space:]]+) ]] || MANIFEST_IMAGE=${BASH_REMATCH[1]}
    fi
  fi
  printf -v "$1" '%s' "${MANIFEST_IMAGE}"
}

# What the runtime starts every Pod with.
sandbox_image() {
  local key image=''
  for key in sandbox_image sandbox pause_image; do
    [[ -n ${image} ]] || get_runtime_setting "${key}" image
  done
  printf '%s' "${image:-${CONF[PAUSE_IMAGE]}}"
}
