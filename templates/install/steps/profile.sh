# shellcheck shell=bash
# The step that applies `profile: cis`. facts/profile.sh describes what the profile consists of.

# Applies the profile to this host, or returns the data directory to root if the bundle removes the profile.
# This step precedes the restart of etcd, so the health check proves that etcd can use its data afterward.
apply_profile() {
  local index
  if has_cis_profile; then
    create_etcd_account
    set_kernel_parameters
  fi
  find_access_changes
  for ((index = 0; index < ${#ACCESS_CHANGES[@]}; index += 3)); do
    change_access "${ACCESS_CHANGES[@]:index:3}"
  done
}
