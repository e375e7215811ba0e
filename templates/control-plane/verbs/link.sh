# shellcheck shell=bash
# The `link` verb, which makes Kubernetes use the etcd members and the CA of the installed bundle.

# Implements `link`. Any copy of the installer can run it, also on a host whose own copy predates the verb.
do_link() {
  local FILES_IN_PLACE=yes
  require_complete_install
  if ! is_control_plane; then
    finish_step unconfirmed "This host has no API server; nothing was changed."
    return 0
  fi
  load_members "$(installed_conf_value MEMBERS)"
  create_private_dir
  run_checks static-pods
  print_check_problems
  require_usable_members
  require_current_members "$(list_configured_etcd_urls)"
  if is_api_server_parked; then
    link_files replace_idle_manifest
    finish_step parked "The API server is stopped. After you have started it, run this command again."
    return 0
  elif is_api_server_ready; then
    if ! is_link_in_effect; then
      require_spare_api_server
    fi
    if has_cluster_access && load_stored_config; then
      require_current_members "$(list_config_endpoints <<< "${STORED_CONFIG}")"
    fi
    link_files replace_api_server_manifest
  else
    # An interrupted run, or the operator, may have corrected the manifest already.
    if has_link_flags "${API_SERVER_MANIFEST}" && has_ignored_manifest_edit; then
      remove_outdated_api_server_pod
    fi
    link_files replace_idle_manifest
  fi
  link_running_api_server
  link_stored_config
  finish_step linked "The API server and kubeadm use the current members of ${CONF[CLUSTER]}."
  print_step_after link
}

# Exits if a working API server would restart, although it could reach no member with the installed certificates.
require_usable_members() {
  if is_link_in_effect || ! is_api_server_ready; then
    return 0
  fi
  query_member_versions
  if ((${#MEMBER_ERRORS[@]} == ${#MEMBERS[@]})); then
    refuse "the API server works, but this host cannot connect to any member in the installed bundle" \
      "Run the members' bundles and this host's newest bundle first. For details, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
  fi
  clear_verdicts
  run_checks proxy
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_PREFLIGHT}"
}
