# shellcheck shell=bash
# The preflight and health checks of `profile: cis`.

# Checks that the profile can be applied, and that kubelet would still start after a reboot.
check_profile() {
  if ! has_cis_profile; then
    record_not_applicable profile "the specification has no hardening profile"
    return 0
  fi
  if ! has_command getent; then
    fail_check "getent is not installed, but it is needed to look up the user ${ETCD_ACCOUNT}" "Install getent."
  elif has_etcd_account passwd && has_etcd_account group; then
    warn_about_etcd_login
  elif ! has_command useradd || ! has_command groupadd; then
    fail_check "the user or group ${ETCD_ACCOUNT} does not exist, and useradd or groupadd is not installed" \
      "Install the passwd or shadow-utils package, or create that system user and group in another way."
  fi
  report_conflicting_kernel_parameters
  pass_check_by_default profile "found no obstacle to profile: cis"
}

# Verdict "profile": Checks whether the host still has the owners and modes that the profile set. A cluster without a
# profile gets no verdict.
report_profile() {
  local index path drifted='' commands=''
  has_cis_profile || return 0
  if ! has_etcd_account passwd || ! has_etcd_account group; then
    warn_check "the user or group ${ETCD_ACCOUNT} does not exist" "$(print_etcd_account_hint)"
  elif has_profile_drift; then
    for ((index = 0; index < ${#ACCESS_CHANGES[@]}; index += 3)); do
      path=${ACCESS_CHANGES[index + 2]}
      drifted+=" ${path}"
      commands+=$'\n'"${SUDO}chown ${ACCESS_CHANGES[index]} ${path}"
      commands+=" && ${SUDO}chmod 0${ACCESS_CHANGES[index + 1]} ${path}"
    done
    warn_check "these paths do not have the owner or mode that profile: cis requires:${drifted}" \
      "To correct them without a restart, run:${commands}"
  else
    warn_about_etcd_login
  fi
  report_conflicting_kernel_parameters
  pass_check_by_default profile "the owners and modes match profile: cis"
}

# Warns if somebody could log in as the user that owns etcd's data.
warn_about_etcd_login() {
  local entry
  entry=$(getent passwd "${ETCD_ACCOUNT}") || return 0
  if [[ ${entry##*:} != */@(nologin|false) ]]; then
    warn_check "the user ${ETCD_ACCOUNT} has a login shell, and profile: cis gives it access to ${CONF[DATA_DIR]}" \
      "Disable its login: ${SUDO}usermod --shell /usr/sbin/nologin ${ETCD_ACCOUNT}"
  fi
}

# Fails the current check for each line of sysctl configuration that overrides a parameter that kubelet requires.
# `sysctl --system` and tuned apply /etc/sysctl.conf after all other files.
report_conflicting_kernel_parameters() {
  local file line name setting
  for file in /{etc,run,usr/local/lib,usr/lib}/sysctl.d/*.conf /etc/sysctl.conf; do
    [[ -f ${file} && -r ${file} ]] || continue
    [[ ${file} == /etc/sysctl.conf || ${file##*/} > ${PROFILE_SYSCTL_FILE##*/} ]] || continue
    while IFS= read -r line || [[ -n ${line} ]]; do
      line=${line//[[:space:]]/}
      line=${line#-}
      line=${line//\//.}
      for setting in "${KERNEL_SETTINGS[@]}"; do
        name=${setting%=*}
        if [[ ${line} == "${name}="* && ${line} != "${setting}" ]]; then
          fail_check "${file} overrides ${setting}, so kubelet and etcd might not start after a reboot" \
            "Comment out that line: ${SUDO}sed -i --follow-symlinks '/${name}[[:space:]]*=/s/^/#/' ${file@Q}"
        fi
      done
    done < "${file}"
  done
}
