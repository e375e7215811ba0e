# shellcheck shell=bash
# The commands through which the operator runs bundles and tools on this host.

readonly APPLY_COMMAND_PATH=/usr/local/sbin/bundlegen-apply
readonly ALLOWED_SIGNERS=/etc/bundlegen/allowed_signers
readonly REPORT_HINT='on the workstation, run bundlegen report cluster.yaml'
readonly DRIVE_MOUNT_POINT=/mnt/usb # as in the steps that the workstation prints

RUN='sh'             # The command that runs a bundle on this host, for use in hints: sh or bundlegen-apply.
HINTED_BUNDLE_DIR='' # The directory of the bundles that hints name; empty if their names suffice.
HINTED_OWN_NAME=''   # The name that hints use for BUNDLE_FILE, which may have been renamed.

# Tests whether this bundle requires later ones to be signed by a person, as the specification's `trust` does.
demands_signature() {
  [[ -n ${ENTRY_INDEX[${ALLOWED_SIGNERS}]-} ]]
}

# Tests whether this host has a bundlegen-apply for this cluster.
has_apply_command() {
  local script
  [[ -x ${APPLY_COMMAND_PATH} ]] || return 1
  read_text "${APPLY_COMMAND_PATH}" script
  [[ ${script} == *" CLUSTER='${CONF[CLUSTER]}'"* ]]
}

# Chooses the command with which hints run the installer's copy. Call it again after a rollback, which may have removed
# bundlegen-apply.
# Globals: sets INSTALLED_COMMAND.
choose_installed_command() {
  INSTALLED_COMMAND="${SUDO}bash ${CONF[STATE_DIR]}/bundle/install.sh"
  if is_live_system && has_apply_command; then
    INSTALLED_COMMAND=${SUDO}${APPLY_COMMAND_PATH}
  fi
}

# Prints the SHA-256 of the signer's name and the allowed signers, if this host can verify its first bundle with them.
print_verifier_checksum() {
  local script checksum declaration="readonly SIGNER='([^']+)' CLUSTER='${CONF[CLUSTER]}'"
  if [[ -x ${APPLY_COMMAND_PATH} && -f ${ALLOWED_SIGNERS} && ! -e ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    read_text "${APPLY_COMMAND_PATH}" script
    [[ ${script} =~ ${declaration} ]] || return 0
    checksum=$(cat - "${ALLOWED_SIGNERS}" <<< "${BASH_REMATCH[1]}" | sha256sum)
    printf '%s' "${checksum%% *}"
  fi
}

# Prints the command that runs a tool on this host. It has a full path, because sudo's PATH may lack /usr/local/sbin.
# Before a bundle has installed the tool, the bundle itself provides it.
# Arguments: `etcdctl` or `maintain`; the tool's arguments.
print_tool_command() {
  local tool=$1 command=/usr/local/sbin/bundlegen-$1
  shift
  if ! is_installed_copy && [[ ! -x ${command} ]]; then
    print_bundle_command "${tool}" "$@"
  else
    printf '%s' "${SUDO}${command}${*:+ $*}"
  fi
}

# Decides which paths the hints give to bundles. Their names suffice for a user who is in their directory.
# Globals: sets HINTED_BUNDLE_DIR and HINTED_OWN_NAME, and clears SUDO for JSON.
locate_hinted_bundles() {
  if [[ ${JSON_OUTPUT} == yes ]]; then
    # JSON has the commands for root in the directory of the bundle.
    SUDO=''
  elif [[ -n ${BUNDLEGEN_SCRIPT-} && -n ${BUNDLE_FILE} ]]; then
    HINTED_OWN_NAME=${BUNDLEGEN_SCRIPT}.run
  elif [[ ${VERB} == firstboot || ${BUNDLE_FILE} == /run/bundlegen-firstboot.* ]]; then
    # The first boot unmounts the drive before anyone reads its hints.
    return 0
  elif [[ -n ${BUNDLE_FILE} && ! ${BUNDLE_FILE} -ef ${CALLER_PWD}/${CONF[HOST]:-base}.run ]]; then
    HINTED_BUNDLE_DIR=${BUNDLE_FILE%/*} HINTED_OWN_NAME=${CONF[HOST]:-base}.run
  elif is_installed_copy && [[ ! -e ${CALLER_PWD}/${CONF[HOST]}.run ]]; then
    HINTED_BUNDLE_DIR=${DRIVE_MOUNT_POINT}/$(print_drive_directory_name "${CONF[CHANGE]}")
  fi
}

# Prints the command that runs this host's bundle of this change.
# Arguments: optionally, the verb and its options.
print_bundle_command() {
  local name=${CONF[HOST]}.run
  if [[ -n ${HINTED_BUNDLE_DIR} && ${BUNDLE_FILE:-/${name}} == */"${name}" ]] \
    && has_apply_command && prefers_apply_command; then
    printf '%s%s %q%s' "${SUDO}" "${APPLY_COMMAND_PATH}" "${HINTED_BUNDLE_DIR}" "${*:+ $*}"
  else
    print_bundle_command_of "${CONF[HOST]}" "$@"
  fi
}

# Prints the command that runs a bundle of this change by its file name. If this run leaves receipts on the drive, so
# does that one.
# Arguments: the bundle's name without .run; optionally, the verb and its options.
print_bundle_command_of() {
  local file=$1.run
  local -a words=("${@:2}")
  if [[ ${file} == "${HINTED_OWN_NAME}" ]]; then
    file=${BUNDLE_FILE}
  elif [[ -n ${HINTED_BUNDLE_DIR} ]]; then
    file=${HINTED_BUNDLE_DIR}/${file}
  fi
  if [[ ${WRITES_BACK} == yes && ${words[0]:-install} == @(install|link|rejoin|rollback|stop|uninstall|--*) ]]; then
    words+=(--write-back)
  fi
  printf '%s%s %q%s' "${SUDO}" "${RUN}" "${file}" "${words[*]:+ -- ${words[*]}}"
}

# Prints the command that runs this host's bundle of another change, from where it was run before, or else from where
# the steps of that change put it.
# Arguments: the name of the change.
print_other_bundle_command() {
  local change=$1 drive=${DRIVE_MOUNT_POINT} note noted_change path own_name other_name
  for note in "${HOST_STATE_DIR}"/{transaction,generations/*}/bundle-path; do
    if [[ -f ${note} ]] && read -r noted_change path < "${note}" && [[ ${noted_change} == "${change}" ]]; then
      printf '%s %q' "${SUDO}${RUN}" "${path}"
      return 0
    fi
  done
  own_name=$(print_drive_directory_name "${CONF[CHANGE]}")
  other_name=$(print_drive_directory_name "${change}")
  if [[ ${BUNDLE_FILE%/*} == */"${own_name}" ]]; then
    drive=${BUNDLE_FILE%/*/*}
  fi
  printf '%s %q' "${SUDO}${RUN}" "${drive}/${other_name}/${CONF[HOST]}.run"
}

# Print the name of a change's directory on a drive, as qualify_name of the workstation does.
# Arguments: the name of the change.
print_drive_directory_name() {
  if [[ $1 == *-create ]]; then
    printf '%s' "${CONF[CLUSTER]}_$1"
  else
    printf '%s' "${CONF[CLUSTER]}-$1"
  fi
}

# Tests whether report.run has started this script.
is_report_script() {
  [[ ${BUNDLEGEN_SCRIPT-} == report ]]
}

# Tests whether enroll.run has started this script on a machine that will get the address of its host later.
is_enrolling_by_name() {
  [[ ${VERB} == enroll && ${BUNDLEGEN_HOST_CHOICE-} == future ]]
}

# Prints the command that runs a verb from the same file as this run.
# Arguments: the verb and its options.
print_verb_command() {
  if is_installed_copy; then
    printf '%s %s' "${INSTALLED_COMMAND}" "$*"
  elif is_report_script && [[ -n ${BUNDLEGEN_IS_APPLIED-} ]]; then
    RUN=${APPLY_COMMAND_PATH} print_bundle_command_of report "$@"
  elif is_report_script; then
    RUN='sh' print_bundle_command_of report "$@"
  else
    print_bundle_command "$@"
  fi
}

# Prints one sentence on how to get a diagnosis. Every hint whose remedy depends on other hosts or on the store ends
# with this. That command prints the steps for all hosts, as on any other day.
# Arguments: optionally, the words that start the sentence.
print_diagnose_hint() {
  local opening=${1:-To find out what to do}
  printf '%s' "${opening}, write a report for \`bundlegen diagnose\`: ${REPORT_HINT}"
}

# Prints the command that withdraws a change. That command prints the one that builds it again.
# It names the change, so that it cannot withdraw a newer one by mistake.
# Arguments: the name of the change (default: this bundle's).
# shellcheck disable=SC2120 # Only a member's installer passes a name.
print_withdraw_command() {
  local change=${1-${CONF[CHANGE]}}
  if [[ ${CONF[CLUSTER]} == *-restore-test ]]; then
    # A restore test is in no history, and the real cluster may have a change of the same name.
    printf 'bundlegen restore cluster.yaml --snapshot snapshot.db --test-on ADDRESS'
    return 0
  fi
  printf 'bundlegen withdraw cluster.yaml --change %s' "${change}"
}

# Prints one sentence on how to correct a mistake in the specification, if this host has not run any change yet.
print_correction_hint() {
  if [[ -e ${HOST_STATE_DIR}/bundle/bundle.conf || ${VERB} == @(enroll|report) ]]; then
    return 0
  fi
  if [[ -z ${CONF[AFTER_CHANGE]} && ${CONF[OPERATION]} != replace ]]; then
    printf 'If the specification is wrong and no host has run this change, correct it, '
    printf 'and withdraw and build again: %s\n' "$(print_withdraw_command)"
  fi
}
