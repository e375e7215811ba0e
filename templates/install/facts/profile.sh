# shellcheck shell=bash
# The parts of `profile: cis` that are not files in the bundle: the etcd account, the owner of the data directory, the
# modes of kubelet's unit files, and the kernel parameters.
#
# etcd keeps running as root, because the same rules require that only root can read its private keys.

# Only bundles with the profile contain this file. Its name sorts last, so its values take precedence at boot.
readonly PROFILE_SYSCTL_FILE=/etc/sysctl.d/zz-bundlegen-kubelet.conf
readonly ETCD_ACCOUNT=etcd
readonly USERADD_OPTIONS=(--system --gid "${ETCD_ACCOUNT}" --no-create-home --home-dir / --shell /usr/sbin/nologin)

ACCESS_CHANGES=() # Three elements for each path that needs another owner or mode: USER:GROUP, mode, path.

# Tests whether this bundle was built with `profile: cis`.
has_cis_profile() {
  [[ -n ${ENTRY_INDEX[${PROFILE_SYSCTL_FILE}]+x} ]]
}

# Tests whether this bundle lacks the profile, although the bundle that it replaces has it.
is_removing_cis_profile() {
  local path=${CONF[STATE_DIR]}/bundle/MANIFEST previous_manifest text
  previous_manifest=${JOURNALED_ITEMS[${path}]-${path}}
  if has_cis_profile || [[ ${previous_manifest} == absent || ! -r ${previous_manifest} ]]; then
    return 1
  fi
  read_text "${previous_manifest}" text
  [[ ${text} == *" ${PROFILE_SYSCTL_FILE}"$'\n'* ]]
}

# Tests whether the etcd user or group exists.
# Arguments: `passwd` for the user, or `group`.
has_etcd_account() {
  local database=$1
  getent "${database}" "${ETCD_ACCOUNT}" > /dev/null
}

# Prints the data directory and etcd's directories in it, one per line. Anything else in it is left to its owner.
list_etcd_directories() {
  local data_dir=${CONF[DATA_DIR]} path name
  [[ -d ${data_dir} ]] || return 0
  printf '%s\n' "${data_dir}"
  for path in "${data_dir}"/*; do
    [[ -d ${path} && ! -L ${path} && ${path} =~ ^${PATH_SHAPE}$ ]] || continue
    # Data that was moved aside has a suffix.
    name=${path##*/}
    name=${name%%.bundlegen-*}
    if [[ ${name} == @(member|lost+found) || ${CONF[WAL_DIR]}/ == "${data_dir}/${name}"/* ]]; then
      printf '%s\n' "${path}"
    fi
  done
}

# Prints kubelet's unit file and drop-ins, one per line, except for the bundle's own and those on a read-only disk.
list_other_kubelet_unit_files() {
  local path
  local -a paths
  read -r -a paths <<< "$(kubelet_unit_property FragmentPath) $(kubelet_unit_property DropInPaths)"
  for path in "${paths[@]}"; do
    if is_kubelet_unit_file "${path}" && [[ -f ${path} && ! -L ${path} && -w ${path} ]] \
      && [[ -z ${ENTRY_INDEX[${path}]+x} ]]; then
      printf '%s\n' "${path}"
    fi
  done
}

# Tests whether a path is that of kubelet.service or of one of its drop-ins.
is_kubelet_unit_file() {
  local path=$1
  [[ ${path} =~ ^${PATH_SHAPE}$ && ${path} == */kubelet.service?(.d/+([!/])) ]]
}

# Finds the owners and modes that must change because this bundle has the profile or removes it.
# Globals: sets ACCESS_CHANGES.
find_access_changes() {
  local path etcd_owner=${ETCD_ACCOUNT}:${ETCD_ACCOUNT}
  ACCESS_CHANGES=()
  if has_cis_profile; then
    while read -r path; do
      if [[ $(stat -L -c '%U:%G %a' -- "${path}") != "${etcd_owner} 700" ]]; then
        ACCESS_CHANGES+=("${etcd_owner}" 0700 "${path}")
      fi
    done < <(list_etcd_directories)
    while read -r path; do
      if [[ $(stat -c '%U:%G %a' -- "${path}") != 'root:root '[46]00 ]]; then
        ACCESS_CHANGES+=(root:root 0600 "${path}")
      fi
    done < <(list_other_kubelet_unit_files)
  elif is_removing_cis_profile; then
    while read -r path; do
      if [[ $(stat -L -c %U -- "${path}") == "${ETCD_ACCOUNT}" ]]; then
        ACCESS_CHANGES+=(root:root 0700 "${path}")
      fi
    done < <(list_etcd_directories)
  fi
}

# Tests whether the bundle has the profile, and an owner or a mode on this host differs from it.
# Globals: sets ACCESS_CHANGES.
has_profile_drift() {
  has_cis_profile || return 1
  find_access_changes
  ((${#ACCESS_CHANGES[@]} > 0))
}

# Prints the commands that create the etcd group and user.
print_etcd_account_hint() {
  printf 'Create the account: %s; %s' "${SUDO}groupadd --force --system ${ETCD_ACCOUNT}" \
    "${SUDO}useradd ${USERADD_OPTIONS[*]} ${ETCD_ACCOUNT}"
}
