# shellcheck shell=bash
# Which image is behind a digest?

readonly MANIFEST_BYTES=65536
# as `uname -m` calls machines, and as images do
readonly ARCHITECTURES=' x86_64:amd64 aarch64:arm64 ppc64le:ppc64le s390x:s390x riscv64:riscv64 armv6l:arm armv7l:arm armv8l:arm '

# DIGEST ID [DEPTH]: in an index, every manifest for this machine must have this image ID.
has_image_id() {
  local text='' index architecture machine part depth=${3:-3}
  local -a parts=()
  ((depth > 0)) || return 1
  IFS= read -r -d '' -n "${MANIFEST_BYTES}" text < <(kube_ctr content get "$1" 2> /dev/null) || true
  parse_json "${text}" || return 1
  if [[ -n ${JSON_FIELDS[config.digest]-} ]]; then
    [[ ${JSON_FIELDS[config.digest]} == "$2" ]]
    return
  fi
  machine=$(uname -m)
  for ((index = 0; ; index++)); do
    [[ -n ${JSON_FIELDS[manifests.${index}.digest]-} ]] || break
    architecture=${JSON_FIELDS[manifests.${index}.platform.architecture]-}
    [[ -n ${architecture} && ${ARCHITECTURES} != *" ${machine}:${architecture} "* ]] || parts+=("${JSON_FIELDS[manifests.${index}.digest]}")
  done
  for part in "${parts[@]}"; do
    has_image_id "${part}" "$2" "$((depth - 1))" || return 1
  done
  ((${#parts[@]} > 0))
}
