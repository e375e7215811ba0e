# shellcheck shell=bash
# The "plan" verb, which shows what "install" would change on this host.

PLANNED_CHANGE_COUNT=0
PLANNED_FILES=() # The paths that would be written.

# The lines that the plan prints for the steps in TASK_STEPS that change etcd's member list or data.
declare -rA MEMBER_STEP_DESCRIPTIONS=(
  [join_cluster]="add      this host to etcd's member list"
  [remove_lost_member]="remove   this host's lost member from etcd's member list"
  [update_member_peer_url]="change   the address of this host in etcd's member list"
  [retire_replaced_member_data]="move     the lost member's remaining data aside"
  [restore_data]="move     etcd's data aside, and restore the snapshot"
)

# Prints the given line of the plan and counts it as one change.
# Globals: PLANNED_CHANGE_COUNT
print_planned_change() {
  local line=$1
  PLANNED_CHANGE_COUNT=$((PLANNED_CHANGE_COUNT + 1))
  log_info "${line}"
}

# Implements the "plan" verb: prints the changes that an install would make, without making them.
do_plan() {
  local index step
  select_task
  if [[ ${TASK} == leave ]]; then
    log_info "${CONF[HOST]} would be removed from ${CONF[CLUSTER]}."
    log_info "This would stop etcd, move its data aside, and delete the files that bundlegen installed."
    return 0
  fi
  if is_already_installed; then
    log_info "Nothing would change: this bundle is already installed."
    return 0
  fi
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    if [[ ${MISSING_FILES[index]} != "${CONF[STATE_DIR]}"/* ]]; then
      plan_file "${MISSING_FILES[@]:index:4}"
    fi
  done
  if is_live_system; then
    if [[ " ${TASK_STEPS[${TASK}]} " == *[[:space:]]start_kubelet[[:space:]]* ]]; then
      plan_system_changes
      plan_profile_changes
    fi
    for step in ${TASK_STEPS[${TASK}]}; do
      if [[ -n ${MEMBER_STEP_DESCRIPTIONS[${step}]-} ]]; then
        print_planned_change "${MEMBER_STEP_DESCRIPTIONS[${step}]}"
      fi
    done
    if [[ ${TASK} == renew ]] && has_members_to_remove; then
      print_planned_change "remove   from etcd's member list: ${CONF[REMOVES]}"
    fi
  fi
  log_info "Planned changes: ${PLANNED_CHANGE_COUNT}. Nothing was changed."
}

# Prints the planned change to one file, followed by a diff if its content changes.
# Arguments: the path; the mode; the owner; the source file.
# Globals: appends to PLANNED_FILES.
plan_file() {
  local path=$1 mode=$2 owner=$3 source=$4 installed_file=${ROOT}$1 effect preview=''
  PLANNED_FILES+=("${path}")
  lookup_restart_effect "${path}"
  effect=${RESTART_EFFECT}
  # An adoption keeps the CA and the static Pod, so it never restarts etcd.
  if [[ ${TASK} == adopt && ${effect} != kubelet ]]; then
    effect=none
  fi
  if [[ ! -e ${installed_file} ]]; then
    print_planned_change "new      ${path} (${mode} ${owner})"
  elif [[ $(sha256 "${installed_file}") == "${ENTRY_SHA[${ENTRY_INDEX[${path}]}]}" ]]; then
    print_planned_change "mode     ${path}: $(stat -c '%04a %U:%G' -- "${installed_file}") becomes ${mode} ${owner}"
    return 0
  else
    print_planned_change "replace  ${path} (${mode} ${owner}); a backup is kept; ${EFFECT_WORDS[${effect}]}"
  fi
  if [[ ${path} == "${POD_MANIFEST}" ]]; then
    preview_pod_manifest preview
  fi
  if ! is_binary_path "${path}"; then
    print_output_of print_redacted_diff "${path}" "${installed_file}" "${preview:-${source}}"
  fi
}

# Prints the planned changes to container images, the static Pod manifest, the data directory and the services.
plan_system_changes() {
  local archive
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if [[ ${ITEM_PLACE[${archive}]} != host ]] || ! has_archive_images "${archive}"; then
      print_planned_change "import   ${archive} into the container runtime"
    fi
  done
  if [[ ${CONF[MANIFEST_MODE]} == kubeadm && ${TASK} != adopt ]] \
    && { has_restart_effect pod "${PLANNED_FILES[@]}" || ! manifest_is_current; }; then
    print_planned_change \
      "run      kubeadm init phase etcd local --config ${CONF[KUBEADM_CONFIG]} (writes ${POD_MANIFEST})"
  fi
  if [[ ! -d ${CONF[DATA_DIR]} ]]; then
    print_planned_change "new      ${CONF[DATA_DIR]} (0700 root:root)"
  fi
  if ! is_kubelet_enabled_at_boot; then
    print_planned_change "enable   kubelet (now: $(kubelet_state enabled))"
  fi
  if has_restart_effect runtime "${PLANNED_FILES[@]}"; then
    plan_service_restart containerd
  fi
  if has_restart_effect 'kubelet runtime' "${PLANNED_FILES[@]}" || ! is_kubelet_active; then
    plan_service_restart kubelet
  fi
}

# Prints the planned restart of a service, or its start if it is not running.
# Arguments: the name of the service.
plan_service_restart() {
  local service=$1 state
  state=$(systemctl is-active "${service}.service" 2> /dev/null) || true
  if [[ ${state} == @(active|activating|reloading) ]]; then
    print_planned_change "restart  ${service} (now: ${state})"
  else
    print_planned_change "start    ${service} (now: ${state:-none})"
  fi
}

# Prints what apply_profile would change, as part of the `plan` verb.
plan_profile_changes() {
  local index path current
  if has_cis_profile && ! has_etcd_account passwd; then
    print_planned_change "new      system user ${ETCD_ACCOUNT}, which will own ${CONF[DATA_DIR]}"
  fi
  find_access_changes
  for ((index = 0; index < ${#ACCESS_CHANGES[@]}; index += 3)); do
    path=${ACCESS_CHANGES[index + 2]}
    current=$(stat -L -c '%04a %U:%G' -- "${path}")
    print_planned_change "mode     ${path}: ${current} becomes ${ACCESS_CHANGES[index + 1]} ${ACCESS_CHANGES[index]}"
  done
}
