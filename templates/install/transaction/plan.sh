# shellcheck shell=bash
# The plan: what install would change on this host.

PLANNED=0
PLANNED_KUBELET=no # would a file change that kubelet reads when it starts?

# What is told to etcd, or done with its data.
declare -rA MEMBER_STEPS=(
  [join_cluster]="add      this host to etcd's member list"
  [remove_lost_member]="remove   the lost member of this host from etcd's member list"
  [move_member]="change   the address of this host in etcd's member list"
  [take_old_away]="move     what is left of the lost member's data aside"
  [restore_data]="move     etcd's data aside, and begin with the snapshot"
)

print_planned_change() {
  PLANNED=$((PLANNED + 1))
  log_info "$1"
}

do_plan() {
  local index step
  select_task
  if [[ ${TASK} == leave ]]; then
    log_info "${CONF[HOST]} leaves ${CONF[CLUSTER]}: etcd stops, its data is moved aside, and bundlegen's files go."
    return 0
  fi
  if is_already_installed; then
    log_info "Nothing would change: this bundle is installed."
    return 0
  fi
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    [[ ${MISSING_FILES[index]} == "${CONF[STATE_DIR]}"/* ]] || plan_file "${MISSING_FILES[@]:index:4}"
  done
  if is_live_system; then
    [[ " ${TASK_STEPS[${TASK}]} " != *' start_kubelet '* ]] || plan_system
    for step in ${TASK_STEPS[${TASK}]}; do
      [[ -z ${MEMBER_STEPS[${step}]-} ]] || print_planned_change "${MEMBER_STEPS[${step}]}"
    done
    [[ ${TASK} != renew ]] || ! has_members_to_remove || print_planned_change "remove   from etcd's member list: ${CONF[REMOVES]}"
  fi
  log_info "Changes in all: ${PLANNED}. Nothing has been changed now."
}

plan_file() {
  local now=${ROOT}$1
  lookup_restart_effect "$1"
  # the CA stays the same, and so does the static Pod
  [[ ${TASK} != adopt || ${RESTART_EFFECT} == kubelet ]] || RESTART_EFFECT=none
  if [[ ! -e ${now} ]]; then
    print_planned_change "new      $1 ($2 $3)"
  elif [[ $(sha256 "${now}") == "${ENTRY_SHA[${ENTRY_INDEX[$1]}]}" ]]; then
    print_planned_change "mode     $1: $(stat -c '%04a %U:%G' -- "${now}") becomes $2 $3"
    return 0
  else
    print_planned_change "replace  $1 ($2 $3); the old one is kept; ${EFFECT_WORDS[${RESTART_EFFECT}]}"
  fi
  [[ ${RESTART_EFFECT} != kubelet ]] || PLANNED_KUBELET=yes
  print_output_of text_diff "$1" "${now}" "$4"
}

# PATH FILE: of a certificate, and of a key's public half, the fingerprint.
text_without_secrets() {
  local text digest
  if [[ ! -f $2 || $1 != *.@(key|crt) ]]; then
    cat -- "$2" 2> /dev/null || true
  elif text=$(openssl x509 -in "$2" -noout -subject -enddate -fingerprint -sha256 2> /dev/null); then
    digest=${text##*=}
    digest=${digest//:/}
    text=${text%$'\n'*}
    printf '%s; SHA-256 fingerprint %s' "${text//$'\n'/; }" "${digest,,}"
  elif digest=$(openssl pkey -in "$2" -pubout -outform DER 2> /dev/null | sha256sum); then
    printf 'private key; its public key has SHA-256 %s' "${digest%% *}"
  else
    printf 'neither a key nor a certificate'
  fi
}

text_diff() {
  { diff --text --unified=0 -- <(text_without_secrets "$1" "$2") <(text_without_secrets "$1" "$3") || true; } \
    | awk 'NR > 2 && /^[-+]/ { gsub(/[^[:print:]]/, "?"); print "         " substr($0, 1, 1) " " substr($0, 2) }'
}

plan_system() {
  local archive
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    print_planned_change "import   ${archive} into the container runtime"
  done
  [[ ${CONF[MANIFEST_MODE]} != kubeadm ]] || manifest_is_current \
    || print_planned_change "run      kubeadm init phase etcd local --config ${CONF[KUBEADM_CONFIG]} (writes ${POD_MANIFEST})"
  [[ -d ${CONF[DATA_DIR]} ]] || print_planned_change "new      ${CONF[DATA_DIR]} (0700 root:root)"
  is_kubelet_enabled_at_boot || print_planned_change "enable   kubelet (now: $(kubelet_state enabled))"
  [[ ${PLANNED_KUBELET} == no && $(kubelet_state active) == active ]] || print_planned_change "restart  kubelet (now: $(kubelet_state active))"
}
