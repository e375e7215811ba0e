# shellcheck shell=bash
# The static Pod manifest.

# FILE VARIABLE: by this a second run knows that the manifest need not be made again.
build_manifest_record() {
  local config=${ROOT}${CONF[KUBEADM_CONFIG]} pod=$1 version config_sum pod_sum
  cache_file_attributes "${config}" "${pod}"
  get_file_attribute "${config}" sha256 config_sum
  get_file_attribute "${pod}" sha256 pod_sum
  if [[ ${CONF[MANIFEST_MODE]} == rendered ]]; then
    printf -v "$2" 'rendered %s\nmanifest %s\n' "${ENTRY_SHA[${ENTRY_INDEX[${POD_MANIFEST}]}]}" "${pod_sum}"
  else
    kubeadm_version version
    printf -v "$2" 'kubeadm %s\nconfig %s\nmanifest %s\n' "${version}" "${config_sum}" "${pod_sum}"
  fi
}

# TEXT
has_manifest_record() {
  local record=''
  [[ ! -f ${HOST_STATE_DIR}/manifest.record ]] || read_text "${HOST_STATE_DIR}/manifest.record" record
  [[ ${record} == *"$1"* ]]
}

# Has kubeadm made it for this bundle?
manifest_is_current() {
  local record
  [[ ${CONF[MANIFEST_MODE]} == kubeadm ]] || return 0
  build_manifest_record "${POD_MANIFEST}" record
  [[ -f ${POD_MANIFEST} ]] && has_manifest_record "${record}"
}

is_managed_manifest() {
  local sum
  sum=$(sha256 "${ROOT}${POD_MANIFEST}") && has_manifest_record "manifest ${sum}"
}

# FILE: of a static Pod manifest.
manifest_image() {
  sed -nE "s/^ *-? *image: *[\"']?([A-Za-z0-9._:\\/@-]+)[\"']? *\$/\\1/p" -- "$1"
}

# FILE: but not those with a space.
manifest_flags() {
  [[ ! -f $1 ]] || sed -nE "s/^ *- ([\"']?)(--[^ ]+)\\1\$/\\2/p" -- "$1"
}

# FILE FILE: for kubelet. Versions of kubeadm differ in comments, quotation marks and fields without a value.
is_same_pod() {
  [[ $(pod_fields "$1") == "$(pod_fields "$2")" ]]
}

pod_fields() {
  awk '!/^ *(#.*)?$/ && !/^ *[A-Za-z]+: *(null|[{][}])$/ { gsub(/["\047]/, ""); print }' "$1" 2> /dev/null || true
}
