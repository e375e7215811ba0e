# shellcheck shell=bash
# The use of the installed bundle's settings by an installer that may be of a later release.

# Replaces the settings of this run with those of the installed bundle. Exits if that is for another role.
# Globals: sets CONF, POD_MANIFEST, CA_FILE and the member tables.
load_installed_settings() {
  local name key value
  if name=$(installed_conf_value HOST) && [[ $(installed_conf_value KIND) != "${CONF[KIND]}" ]]; then
    die "${EXIT_WRONG_HOST}" "${name} is installed here, and has another role in ${CONF[CLUSTER]} than ${CONF[HOST]}"
  fi
  # Release 0.1 had only one change and did not record it. Any other key that an earlier release lacks keeps its value.
  CONF[CHANGE]=create CONF[OPERATION]=create
  for key in "${!CONF_SHAPES[@]}"; do
    if [[ ${key} != @(BUNDLEGEN_VERSION|STATE_DIR) ]] && value=$(installed_conf_value "${key}"); then
      CONF[${key}]=${value}
    fi
  done
  POD_MANIFEST=${CONF[STATIC_POD_MANIFEST]}
  CA_FILE=${CONF[PKI_DIR]}/etcd/ca.crt
  load_members "${CONF[MEMBERS]}"
}

# Replaces the loaded MANIFEST with another one. Exits if that is malformed.
# Arguments: file.
# Globals: sets the ENTRY_* arrays and PAYLOAD_DIGEST.
reload_manifest() {
  local file=$1
  ENTRY_MODE=() ENTRY_OWNER=() ENTRY_SHA=() ENTRY_PATH=() ENTRY_INDEX=()
  load_manifest "${file}"
  PAYLOAD_DIGEST=$(print_manifest_digest "${file}")
}

# Lets the health check of report.run take the place of the installer's copy on the host. Call it after load_bundle.
# Globals: sets PAYLOAD_DIR, and those that load_installed_settings, reload_manifest and locate_hinted_bundles set.
select_checked_bundle() {
  local manifest
  if ! is_report_script || [[ ${VERB} != health ]] || is_installed_copy; then
    return 0
  fi
  [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] || refuse "no bundle of ${CONF[CLUSTER]} is installed"
  PAYLOAD_DIR=${HOST_STATE_DIR}/bundle
  load_installed_settings
  locate_bundle_file MANIFEST manifest
  reload_manifest "${manifest}"
  locate_hinted_bundles
}
