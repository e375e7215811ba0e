# shellcheck shell=bash
# Runs that act for the installed member, whichever bundle or script they come from.

# Replaces the settings and the file list of this run with those of the installed bundle, if there is one.
# Globals: sets CONF, POD_MANIFEST, CA_FILE, LOCAL_WAL_DIR, PAYLOAD_DIGEST, the ENTRY_* arrays and the member tables.
act_for_installed_member() {
  local requested_host=${CONF[HOST]} manifest=${HOST_STATE_DIR}/bundle/MANIFEST
  if is_installed_copy || [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    return 0
  fi
  load_installed_settings
  LOCAL_WAL_DIR=${CONF[WAL_DIR]:-${CONF[DATA_DIR]}/member/wal}
  # A damaged file must not prevent a stop or an uninstall.
  if (reload_manifest "${manifest}") 2> /dev/null; then
    reload_manifest "${manifest}"
    load_binary_settings
  fi
  require_intended_member "${requested_host}"
}

# Exits with EXIT_WRONG_HOST if a command for another host was probably run here by mistake. A machine that was cloned
# from one member may be cleared with the bundle of the host that it is to become.
# Arguments: the host that the command is for.
require_intended_member() {
  local requested_host=$1 state=installed
  if [[ ${requested_host} == "${CONF[HOST]}" || ${VERB} == snapshot ]]; then
    return 0
  fi
  # Without --host, report.run is meant for whichever member is installed.
  if is_report_script && [[ ${BUNDLEGEN_HOST_CHOICE-} != named ]]; then
    return 0
  fi
  if is_local_member_serving; then
    state=serving
  fi
  if [[ ${state} == serving || ${VERB} == rejoin ]]; then
    die "${EXIT_WRONG_HOST}" "this command is for ${requested_host}, but ${CONF[HOST]} is ${state} on this machine" \
      "Nothing was changed. To ${VERB} ${CONF[HOST]}, use its own bundle."
  fi
}
