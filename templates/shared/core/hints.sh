# shellcheck shell=bash
# The completion of the commands in hints, so that they work for the user who reads them and in their directory.
#
# A hint is written for root in the directory of the bundle, which is also how JSON and receipts have it. A command
# follows a colon or a backtick, or has a line that is indented by two spaces. One with shell operators ends its line.

# The programs that hints name and that need root.
readonly ROOT_PROGRAMS=(
  ausearch bash chmod chown cloud-init cp ctr df du echo firewall-cmd grep groupadd hostnamectl journalctl kubeadm
  'kubectl --kubeconfig' mkdir mount mv nft pkill podman printf rm sed sh ss swapoff sysctl systemctl systemd-analyze
  tail 'timeout 20' touch truncate ufw usermod
)

HINTS_NEED_SUDO=no   # whether the reader is not logged in as root
HINTED_BUNDLE_DIR='' # the directory of the bundles that hints name; empty if their names suffice
HINTED_OWN_NAME=''   # the name that hints use for BUNDLE_FILE, which may have been renamed

# Prints the lines of a hint, with complete commands.
# Arguments: the indentation; the hint, which may have several lines.
write_hint() {
  local indentation=$1 hint=$2 line
  while IFS= read -r line; do
    if [[ -n ${line} ]]; then
      add_bundle_path line
      add_sudo line
      write_line "${indentation}${line}"
    fi
  done <<< "${hint}"
}

# Replaces the name of a bundle in a command with its path. If this run leaves receipts on the drive, so does that one.
# Arguments: the variable that holds the line.
add_bundle_path() {
  local _result=$1 _before _name _after _path
  local _pattern='^(.*([ (]sh|/bundlegen-apply) )([A-Za-z0-9][A-Za-z0-9.-]*\.run)(.*)$'
  local _writing_verb='^( -- (install|link|rejoin|rollback|stop|uninstall|--[a-z-]+)( [a-z0-9-]+)*)?$'
  [[ ${!_result} =~ ${_pattern} ]] || return 0
  _before=${BASH_REMATCH[1]} _name=${BASH_REMATCH[3]} _after=${BASH_REMATCH[4]} _path=${BASH_REMATCH[3]}
  if [[ ${_name} == "${HINTED_OWN_NAME}" ]]; then
    _path=${BUNDLE_FILE}
  elif [[ -n ${HINTED_BUNDLE_DIR} ]]; then
    _path=${HINTED_BUNDLE_DIR}/${_name}
  fi
  if [[ ${WRITES_BACK} == yes && ${_after} != *--write-back* && ${_after} =~ ${_writing_verb} ]]; then
    _after="${_after:- --} --write-back"
  fi
  printf -v "${_result}" '%s%q%s' "${_before}" "${_path}" "${_after}"
}

# Puts sudo before each command in a line that needs root, if the reader needs that.
# Arguments: the variable that holds the line.
add_sudo() {
  local _result=$1 _head=${!1} _tail='' _command _programs _pattern _operator='[;&|>*]|\$\('
  [[ ${HINTS_NEED_SUDO} == yes ]] || return 0
  printf -v _programs '%s |' "${ROOT_PROGRAMS[@]}"
  # A line that starts with a space or a sign may be part of a diff.
  _pattern="^(([^ +-]|- ).*(: |\`)|  )((${_programs}/usr/local/sbin/bundlegen-).*)\$"
  while [[ ${_head} =~ ${_pattern} ]]; do
    _head=${BASH_REMATCH[1]} _command=${BASH_REMATCH[4]}
    # The user's shell must not run the other parts, open the files or expand the patterns.
    if [[ -z ${_tail} && ${_command} != *\`* && ${_command} =~ ${_operator} ]]; then
      _command="bash -c ${_command@Q}"
    fi
    _tail="sudo ${_command}${_tail}"
  done
  printf -v "${_result}" '%s' "${_head}${_tail}"
}
