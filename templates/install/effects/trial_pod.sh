# shellcheck shell=bash
# Creation and removal of the trial Pod, which facts/trial_pod.sh describes.

RUNNING_TRIAL='' # The name of this run's trial Pod, while it exists.

# Creates the directory of a trial in /run, and arranges for the removal of the trial when this run ends.
# Arguments: the name of the trial.
# Globals: sets RUNNING_TRIAL.
create_trial_dir() {
  require_effect trial-pod
  RUNNING_TRIAL=$1
  at_exit stop_trial_pod
  mkdir -- "/run/${RUNNING_TRIAL}"
}

# Assembles the certificates that etcd will have after NEXT_FILES are in place.
# Arguments: the directory with the installed certificates; the directory to create.
copy_next_certificates() {
  require_effect trial-pod
  local source_dir=$1 target_dir=$2 path
  # This keeps the owners and the SELinux labels. etcd reports a file that it needs and that could not be copied.
  cp -a -L -- "${source_dir}" "${target_dir}" 2> /dev/null || [[ -d ${target_dir} ]] || return 1
  for path in "${!NEXT_FILES[@]}"; do
    if [[ ${path%/*} == "${CONF[PKI_DIR]}/etcd" && -f ${NEXT_FILES[${path}]} ]]; then
      cat -- "${NEXT_FILES[${path}]}" > "${target_dir}/${path##*/}" || return 1
    fi
  done
  rm -f -- "${target_dir}/ca.key"
}

# Gives kubelet the manifest of this run's trial Pod.
# Arguments: the text of the manifest.
start_trial_pod() {
  require_effect trial-pod
  local text=$1 manifest=/run/${RUNNING_TRIAL}/pod.yaml
  printf '%s\n' "${text}" > "${manifest}" && ln -s -- "${manifest}" "$(print_trial_link "${RUNNING_TRIAL}")"
}

# Removes this run's trial Pod, if there is one.
# Globals: clears RUNNING_TRIAL.
stop_trial_pod() {
  require_effect trial-pod
  if [[ -n ${RUNNING_TRIAL} ]]; then
    delete_trial "${RUNNING_TRIAL}"
    RUNNING_TRIAL=''
  fi
}

# Removes the trial Pods of runs that were killed.
remove_stale_trial_pods() {
  require_effect leftovers
  local name
  for name in $(list_stale_trials); do
    delete_trial "${name}"
    log_info "Removed the trial Pod ${name}, which an interrupted run left behind."
  done
}

# Deletes the files of a trial, and kills its etcd, because kubelet may be stopped. Errors are ignored: kubelet removes
# the Pod if either the link or its target is gone.
# Arguments: the name of the trial.
delete_trial() {
  require_effect trial-pod leftovers
  local name=$1 ETCD_PIDS ETCD_CONTAINERS
  rm -rf -- "$(print_trial_link "${name}")" "/run/${name}" || true
  find_named_etcd_processes "${name}" "${TRIAL_DATA_DIR}"
  if ((${#ETCD_PIDS[@]} > 0)); then
    kill -KILL "${ETCD_PIDS[@]}" 2> /dev/null || true
  fi
}
