# shellcheck shell=bash
# The "plan" verb, which shows what "install" would change on this host.

PLANNED_CHANGE_COUNT=0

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
  local index step kubelet_files_change=no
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
      plan_file "${MISSING_FILES[@]:index:4}" kubelet_files_change
    fi
  done
  if is_live_system; then
    if [[ " ${TASK_STEPS[${TASK}]} " == *[[:space:]]start_kubelet[[:space:]]* ]]; then
      plan_system_changes "${kubelet_files_change}"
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
# Arguments: the path; the mode; the owner; the source file; the name of a variable that is set to "yes" if the change
#   requires a kubelet restart.
plan_file() {
  local path=$1 mode=$2 owner=$3 source=$4 restart_variable=$5 installed_file=${ROOT}$1 effect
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
  if [[ ${effect} == kubelet || ${path} == @("${BINARY_DIR}/kubelet"|"${KUBELET_UNIT}") ]]; then
    printf -v "${restart_variable}" '%s' yes
  fi
  if ! is_binary_path "${path}"; then
    print_output_of print_redacted_diff "${path}" "${installed_file}" "${source}"
  fi
}

# Prints the planned changes to container images, the static Pod manifest, the data directory and kubelet.
# Arguments: yes if a file that kubelet reads at startup changes, otherwise no.
plan_system_changes() {
  local kubelet_files_change=$1 archive
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    print_planned_change "import   ${archive} into the container runtime"
  done
  if [[ ${CONF[MANIFEST_MODE]} == kubeadm ]] && ! manifest_is_current; then
    print_planned_change \
      "run      kubeadm init phase etcd local --config ${CONF[KUBEADM_CONFIG]} (writes ${POD_MANIFEST})"
  fi
  if [[ ! -d ${CONF[DATA_DIR]} ]]; then
    print_planned_change "new      ${CONF[DATA_DIR]} (0700 root:root)"
  fi
  if ! is_kubelet_enabled_at_boot; then
    print_planned_change "enable   kubelet (now: $(kubelet_state enabled))"
  fi
  if [[ ${kubelet_files_change} == yes || $(kubelet_state active) != active ]]; then
    print_planned_change "restart  kubelet (now: $(kubelet_state active))"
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
