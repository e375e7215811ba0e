# shellcheck shell=bash
# Resolution of a manifest digest to an image ID in containerd's content store.

readonly MAX_IMAGE_MANIFEST_BYTES=65536

# Pairs of a machine name as `uname -m` prints it and the matching architecture name in image manifests.
readonly ARCHITECTURES=(
  x86_64:amd64 aarch64:arm64 ppc64le:ppc64le s390x:s390x riscv64:riscv64
  armv6l:arm armv7l:arm armv8l:arm
)

# Tests whether a digest resolves to the given image ID. If the digest names an image index, every manifest in it for
# this machine's architecture must resolve to that ID, and there must be at least one.
# Arguments: digest, image ID, optional limit on the nesting depth (3).
has_image_id() {
  local digest=$1 image_id=$2 depth manifest='' index architecture machine child
  local -a children=()
  parse_number depth "${3:-3}" || return 1
  ((depth > 0)) || return 1
  IFS= read -r -d '' -n "${MAX_IMAGE_MANIFEST_BYTES}" manifest \
    < <(kube_ctr content get "${digest}" 2> /dev/null) || true
  parse_json "${manifest}" || return 1
  if [[ -n ${JSON_FIELDS[config.digest]-} ]]; then
    [[ ${JSON_FIELDS[config.digest]} == "${image_id}" ]]
    return "$?"
  fi
  machine=$(uname -m)
  for ((index = 0; ; index++)); do
    child=${JSON_FIELDS[manifests.${index}.digest]-}
    [[ -n ${child} ]] || break
    architecture=${JSON_FIELDS[manifests.${index}.platform.architecture]-}
    if [[ -z ${architecture} || " ${ARCHITECTURES[*]} " == *" ${machine}:${architecture} "* ]]; then
      children+=("${child}")
    fi
  done
  for child in "${children[@]}"; do
    has_image_id "${child}" "${image_id}" "$((depth - 1))" || return 1
  done
  ((${#children[@]} > 0))
}
