# shellcheck shell=bash
# The records of manifests whose Pods have not been seen to work since they were replaced.
#
# Each is a file in the state directory, named after the component. It has one line with the ID of the previous process,
# the checksum of the new manifest, and the directory in `previous` that has the old one.

# load_pending_edit sets these variables.
EDITED_MANIFEST=''          # The manifest, which may be parked.
EDITED_MANIFEST_CHECKSUM='' # The SHA-256 of the new content.
PREVIOUS_MANIFEST=''        # The copy of the old content.
PREVIOUS_PID=''             # The process that ran before the edit, or `none`.

# Prints the path of a component's record, which need not exist.
print_pending_edit_path() {
  local component=$1
  printf '%s/pending-%s' "${HOST_STATE_DIR}" "${component}"
}

# Prints the components that have a record, one per line.
list_pending_edits() {
  local component
  for component in "${COMPONENTS[@]}"; do
    if [[ -f $(print_pending_edit_path "${component}") ]]; then
      printf '%s\n' "${component}"
    fi
  done
}

# Reads a component's record.
# Globals:
#   Sets the variables of this file.
# Returns:
#   1 if the record is missing or damaged, or the copy is gone.
load_pending_edit() {
  local component=$1 record text pattern='^([0-9]{1,10}|none) ([0-9a-f]{64}) ([0-9TZ-]+)$'
  record=$(print_pending_edit_path "${component}")
  [[ -f ${record} ]] || return 1
  read_text "${record}" text
  [[ ${text%$'\n'} =~ ${pattern} ]] || return 1
  PREVIOUS_PID=${BASH_REMATCH[1]} EDITED_MANIFEST_CHECKSUM=${BASH_REMATCH[2]}
  PREVIOUS_MANIFEST=${HOST_STATE_DIR}/previous/${BASH_REMATCH[3]}/${component}.yaml
  EDITED_MANIFEST=${STATIC_POD_DIR}/${component}.yaml
  if [[ ${component} == kube-apiserver ]]; then
    EDITED_MANIFEST=$(print_api_server_manifest_path)
  fi
  [[ -f ${PREVIOUS_MANIFEST} ]]
}

# Returns 0 if the manifest still has the content that the loaded record describes.
is_pending_edit_in_place() {
  [[ -f ${EDITED_MANIFEST} && $(sha256sum < "${EDITED_MANIFEST}") == "${EDITED_MANIFEST_CHECKSUM} "* ]]
}
