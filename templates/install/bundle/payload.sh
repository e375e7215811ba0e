# shellcheck shell=bash
# bundle.conf and MANIFEST are read and verified, and never executed.

declare -A CONF=()
ENTRY_MODE=() ENTRY_OWNER=() ENTRY_SHA=()
ENTRY_PATH=()             # absolute: goes to the host; relative: stays in the payload
declare -A ENTRY_INDEX=() # path: its index in these
PAYLOAD_DIGEST=''
HOST_STATE_DIR=''    # STATE_DIR under ROOT
POD_MANIFEST=''      # etcd's static Pod, for kubelet
CA_FILE=''           # of the certificates that etcd trusts
INSTALLED_COMMAND='' # how the installer's copy on the host is run

load_bundle() {
  load_conf "${PAYLOAD_DIR}/bundle.conf"
  load_manifest "${PAYLOAD_DIR}/MANIFEST"
  PAYLOAD_DIGEST=$(sha256 "${PAYLOAD_DIR}/MANIFEST")
  [[ ${CONF[STATE_DIR]}/ == @(/var/lib|/usr/local/lib)/bundlegen/* ]] || die_damaged_bundle "STATE_DIR in bundle.conf is no folder of bundlegen's"
  HOST_STATE_DIR=${ROOT}${CONF[STATE_DIR]}
  POD_MANIFEST=${CONF[STATIC_POD_MANIFEST]} CA_FILE=${CONF[PKI_DIR]}/etcd/ca.crt
  INSTALLED_COMMAND="bash ${CONF[STATE_DIR]}/bundle/install.sh"
  set_members "${CONF[MEMBERS]}"
}

die_damaged_bundle() {
  die "${EXIT_DAMAGED}" "this bundle is damaged: $1" \
    "Nothing was changed. Copy the bundle again and compare its SHA-256 with SHA256SUMS." "${@:2}"
}

load_conf() {
  local line key pattern="^([A-Z][A-Z0-9_]*)='([^']*)'\$"
  [[ -f $1 && -r $1 ]] || die_damaged_bundle "bundle.conf is missing"
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} =~ ${pattern} ]] || die_damaged_bundle "bundle.conf has a line that is not KEY='value'"
    [[ -z ${CONF[${BASH_REMATCH[1]}]+x} ]] || die_damaged_bundle "bundle.conf names ${BASH_REMATCH[1]} twice"
    CONF[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
  done < "$1"
  [[ ${CONF[FORMAT]-} == 1 ]] || die_damaged_bundle "its format is \"${CONF[FORMAT]-}\" and this installer knows format 1"
  for key in "${!CONF_SHAPES[@]}"; do
    [[ -n ${CONF[${key}]+x} ]] || die_damaged_bundle "bundle.conf lacks ${key}"
    # what tells hosts apart is empty in a bundle for images
    [[ ${CONF[KIND]-} != base || -n ${CONF[${key}]} ]] || continue
    [[ ${CONF[${key}]} =~ ^${CONF_SHAPES[${key}]}$ ]] || die_damaged_bundle "${key} in bundle.conf has a value it cannot have"
  done
}

load_manifest() {
  local line path pattern='^(0[0-7]{3}) ([a-z0-9_-]+:[a-z0-9_-]+) ([0-9a-f]{64}) ([A-Za-z0-9._@+/-]+)$'
  [[ -f $1 && -r $1 ]] || die_damaged_bundle "MANIFEST is missing"
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} =~ ${pattern} ]] || die_damaged_bundle "MANIFEST has a line that cannot be understood"
    path=${BASH_REMATCH[4]}
    ENTRY_MODE+=("${BASH_REMATCH[1]}")
    ENTRY_OWNER+=("${BASH_REMATCH[2]}")
    ENTRY_SHA+=("${BASH_REMATCH[3]}")
    [[ ! "/${path#/}/" =~ (//|/\.\.?/) ]] || die_damaged_bundle "MANIFEST has ${path}, which is no plain path"
    [[ -z ${ENTRY_INDEX[${path}]+x} ]] || die_damaged_bundle "MANIFEST names ${path} twice"
    ENTRY_INDEX[${path}]=${#ENTRY_PATH[@]}
    ENTRY_PATH+=("${path}")
  done < "$1"
}

FILES_IN_PLACE=no # are they where they belong, as in an image of one host?

# PATH VARIABLE: where the file of this MANIFEST path lies.
get_payload_path() {
  local folder=${PAYLOAD_DIR}/
  if [[ ${FILES_IN_PLACE} == yes && $1 == /* && $1 != "${POD_MANIFEST}" ]]; then
    folder=${ROOT}
  elif is_sealed "$1"; then
    # never the host's own file, where none has been opened
    folder=${UNSEALED_KEYS_DIR:-/dev/null}
  elif [[ $1 == /* ]]; then
    folder=${PAYLOAD_DIR}/files
  fi
  printf -v "$2" '%s%s' "${folder}" "$1"
}

# The copy left on the host has no files to place.
is_installed_copy() {
  [[ ${PAYLOAD_DIR} -ef ${HOST_STATE_DIR}/bundle || ${PAYLOAD_DIR} == *"${CONF[STATE_DIR]}/bundle" ]]
}

# Of an installed copy these two: what an image had there for its first boot is not the next change's.
verify_payload() {
  local path file sum
  local -a files problems=()
  shopt -s globstar dotglob nullglob
  files=("${PAYLOAD_DIR}"/**)
  shopt -u globstar dotglob nullglob
  ! is_installed_copy || files=("${PAYLOAD_DIR}"/{install.sh,bundle.conf})
  cache_file_attributes "${files[@]}"
  for file in "${files[@]}"; do
    path=${file#"${PAYLOAD_DIR}/"}
    [[ -n ${path} && ! (-d ${file} && ! -L ${file}) && ${path} != MANIFEST ]] || continue
    [[ ${path} != files/* ]] || path=${path#files}
    get_file_attribute "${file}" sha256 sum
    if [[ -z ${ENTRY_INDEX[${path}]+x} ]]; then
      problems+=("${path} is not in MANIFEST")
    elif [[ ${sum} != "${ENTRY_SHA[${ENTRY_INDEX[${path}]}]}" ]]; then
      problems+=("${path} was altered")
    fi
  done
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${CONF[SEALED]} == no || ${path} != /*.key ]] || is_sealed "${path}" || problems+=("${path} is not sealed")
    get_payload_path "${path}" file
    # image archives may be elsewhere
    [[ -f ${file} || ${path} == images/* && ${path} != images/@(LIST|PIECES) ]] || is_sealed "${path}" \
      || { is_installed_copy && [[ ${path} != @(install.sh|bundle.conf) ]]; } || problems+=("${path} is missing")
  done
  ((${#problems[@]} == 0)) || die_damaged_bundle "its files are not as MANIFEST says" "${problems[@]}"
}

# The verbs that only images need.
source_image_script() {
  [[ -n ${ENTRY_INDEX[image.sh]+x} && -f ${PAYLOAD_DIR}/image.sh ]] \
    || die_usage "${VERB} is for bundles that create a member, and for base.run"
  [[ $(sha256 "${PAYLOAD_DIR}/image.sh") == "${ENTRY_SHA[${ENTRY_INDEX[image.sh]}]}" ]] || die_damaged_bundle "image.sh was altered"
  # shellcheck source=/dev/null
  source "${PAYLOAD_DIR}/image.sh"
}
