# shellcheck shell=bash
# The rollback of `link`, which sets the link of the previous bundle.

IS_LINK_ROLLED_BACK=no # Whether this run has returned the manifest to the previous bundle's members.

# Returns the link in the files to the bundle that a rollback has just restored, if `link` had changed it since.
# Arguments:
#   The directories of the journals that are being rolled back.
# Globals:
#   Sets IS_LINK_ROLLED_BACK.
# Returns:
#   1 on failure.
roll_back_link_files() {
  local dir members
  members=$(installed_conf_value MEMBERS) || return 0
  for dir in "$@"; do
    if [[ -e ${dir}/${LINK_MARKER} ]] && is_control_plane; then
      IS_LINK_ROLLED_BACK=yes
      if [[ -f ${ORIGINAL_FILES[${CA_FILE}]-} ]]; then
        # The backup has its old time, which would hide from has_outdated_ca that the file has changed.
        touch_ca_file
      fi
      load_members "${members}"
      create_private_dir
      (link_files replace_idle_manifest) \
        || report_rollback_error "the API server's manifest still has the link of the newer change"
      return
    fi
  done
}

# Completes the rollback of the link for an API server that is not stopped.
# Globals:
#   Sets ROLLBACK_HEALTH_ERROR.
finish_link_rollback() {
  local FILES_IN_PLACE=yes
  if [[ ${IS_LINK_ROLLED_BACK} == no ]] || is_api_server_parked; then
    return 0
  fi
  trap 'on_signal 2' INT
  query_member_versions
  if ((${#MEMBER_ERRORS[@]} == ${#MEMBERS[@]})); then
    warn "this host cannot connect to any of the previous members yet" \
      "After you have rolled them back, run this on this host: $(print_verb_command link)"
  elif ! (link_running_api_server && link_stored_config); then
    ROLLBACK_HEALTH_ERROR='the API server or kubeadm does not use the previous members yet'
  fi
}
