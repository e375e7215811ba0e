# shellcheck shell=bash
# The `link` verb, which makes Kubernetes use the etcd members and the CA of the installed bundle.

# Implements `link`. Any copy of the installer can run it, also on a host whose own copy predates the verb.
do_link() {
  local FILES_IN_PLACE=yes
  require_complete_install
  if ! is_control_plane; then
    log_info "This host has no API server; nothing was changed."
    return 0
  fi
  load_members "$(installed_conf_value MEMBERS)"
  create_private_dir
  run_checks static-pods
  print_check_problems
  require_usable_members
  link_files
  if is_api_server_parked; then
    log_info "The API server is stopped. After you have started it, run this command again."
    return 0
  fi
  link_running_api_server
  link_stored_config
  log_info "The API server and kubeadm use the current members of ${CONF[CLUSTER]}."
}

# Exits if a working API server would restart, although no member accepts the installed certificates.
require_usable_members() {
  if is_link_in_effect || ! is_api_server_ready; then
    return 0
  fi
  query_member_versions
  if ((${#MEMBER_ERRORS[@]} == ${#MEMBERS[@]})); then
    refuse "the API server works, but this host cannot connect to any member in the installed bundle" \
      "Run the members' bundles and this host's newest bundle first. For details, run: ${CONF[HEALTH_COMMAND]}"
  fi
}
