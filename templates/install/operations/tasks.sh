# shellcheck shell=bash
# What a run checks and does on this host, in order. With `add`, for example, one host becomes a member, and others renew certificates.

TASK=''                # a key of CHECKS and STEPS
IS_RETURNING_MEMBER=no # does this run bring back what was uninstalled here, with its data?

readonly BASIC_CHECKS='root tools systemd clock openssl' # every task but leave has them
readonly MACHINE_CHECKS="${BASIC_CHECKS} architecture hostname kubelet kubeadm kubelet-flags kubelet-files kubelet-host runtime cri
  cgroup-driver cgroup-version swap"
readonly PLACE_CHECKS='destinations node leftovers drop-ins unfinished selinux'
readonly HOST_CHECKS="${MACHINE_CHECKS} ports source images sandbox-image image-file boot disk quota backup trust history data-dir
  ${PLACE_CHECKS}"
readonly MEMBER_CHECKS="${HOST_CHECKS} member-data peers"

declare -rA CHECKS=(
  [create]="${HOST_CHECKS} ca restorer quorum other-members peers newcomer"
  [configure]="${MEMBER_CHECKS} ca quorum other-members"
  [upgrade]="${MEMBER_CHECKS} ca quorum other-members versions v2-requests alarms leader"
  [trust]="${MEMBER_CHECKS} chains control-planes quorum other-members"
  [trust_now]="${MEMBER_CHECKS} downtime"
  [join]="${HOST_CHECKS} restorer joining"
  [replace]="${HOST_CHECKS} restorer replaceable"
  [move]="${HOST_CHECKS} restorer replaceable"
  [restore]="${HOST_CHECKS} restorer snapshot stopped newcomer quorum"
  [adopt]="${MACHINE_CHECKS} boot history adoptable ${PLACE_CHECKS}"
  [renew]="${BASIC_CHECKS} disk quota trust history configuration ca data-dir member-data destinations leftovers unfinished selinux gone"
  [leave]='root tools systemd history unfinished leaving'
)

# The static Pod comes last, because kubelet starts etcd at once. With another CA the quorum is checked twice: an etcd that starts from then on
# uses the new CA.
readonly RESTART_STEPS='install_pod_manifest start_kubelet restart_etcd_for_new_ca'
declare -rA TASK_STEPS=(
  [create]="place_files import_images create_data_dir move_data_back reload_units require_safe_restart ${RESTART_STEPS}"
  [configure]="place_files import_images create_data_dir reload_units require_safe_restart ${RESTART_STEPS}"
  [upgrade]="take_pre_change_snapshot place_files import_images reload_units require_safe_restart record_previous_etcd_version ${RESTART_STEPS}"
  [trust]="take_pre_change_snapshot require_safe_restart place_files import_images reload_units require_safe_restart ${RESTART_STEPS}"
  [trust_now]="place_files import_images reload_units ${RESTART_STEPS}"
  [join]='place_files import_images create_data_dir reload_units join_cluster install_pod_manifest start_kubelet promote_to_voter'
  [replace]='place_files import_images retire_replaced_member_data create_data_dir reload_units remove_lost_member join_cluster install_pod_manifest start_kubelet
    promote_to_voter'
  [move]="place_files import_images reload_units update_member_peer_url ${RESTART_STEPS}"
  [restore]="require_old_cluster_stopped place_files import_images restore_data reload_units require_safe_restart ${RESTART_STEPS}"
  [adopt]='place_files reload_units adopt_pod_manifest start_kubelet'
  [renew]='place_files reload_bundlegen_units remove_unreachable_members'
)

readonly OFFLINE_ROOT_STEPS=' place_files create_data_dir move_data_back retire_replaced_member_data install_pod_manifest ' # those that are done with --root as well

# Sets TASK by the bundle.
derive_task_from_bundle() {
  TASK=${CONF[OPERATION]}
  case ${CONF[OPERATION]}${CONF[CA_ROUND]} in
    create | configure | upgrade | adopt | renew | restore) ;;
    add) if is_joining_host; then TASK='join'; else TASK=renew; fi ;;
    replace) [[ ${CONF[INITIAL_STATE]} == existing && ${CONF[REPLACED]} == "${CONF[HOST]}" ]] || TASK=renew ;;
    rotate-ca1) TASK=renew ;;
    rotate-ca2) TASK=trust ;;
    rotate-canow) TASK=trust_now ;;
    remove) if [[ " ${CONF[REMOVES]} " == *" ${CONF[HOST]} "* ]]; then TASK=leave; else TASK=renew; fi ;;
    *) die_damaged_bundle "this installer knows no operation \"${CONF[OPERATION]}\"" ;;
  esac
}

# Sets TASK and RETURNS, by the bundle and by what is on this host.
select_task() {
  derive_task_from_bundle
  IS_RETURNING_MEMBER=no
  if can_reinstate_member; then
    IS_RETURNING_MEMBER=yes TASK=create
  fi
  select_replace_task
}

# PATH: Does this run place this file? Where etcd runs on, only what needs no restart.
is_installed_by_task() {
  [[ ${TASK} == @(renew|adopt) ]] || return 0
  lookup_restart_effect "$1"
  if [[ ${TASK} == renew ]]; then
    [[ ${RESTART_EFFECT} == none ]]
  elif [[ $1 == "${CONF[PKI_DIR]}"/etcd/ca.* ]]; then
    # the same CA, written as later changes expect it
    is_live_system
  else
    [[ ${RESTART_EFFECT} != @(etcd|pod) || $1 == "${CONF[KUBEADM_CONFIG]}" ]]
  fi
}

is_already_installed() {
  collect_desired_files
  # first, because `plan` shows what is missing after an interruption as well
  ! has_missing_files && ! has_interrupted_transaction && [[ -d ${HOST_STATE_DIR}/generations ]] || return 1
  if [[ ${TASK} == renew ]]; then
    if is_live_system && has_members_to_remove; then return 1; fi
  elif is_live_system; then
    if [[ ${TASK} == adopt ]]; then is_managed_manifest; else manifest_is_current; fi || return 1
    is_kubelet_enabled_at_boot && [[ $(kubelet_state active) == active ]] && is_kubelet_using_bundle_config && { [[ ${TASK} != restore ]] || has_restored_data; }
  fi
}

# ADDRESS: Can the member there make up a quorum with this one?
can_form_quorum_with() {
  if [[ ${TASK} == restore ]]; then
    # the restored cluster or, after an undo, that of before
    read_local_wal_identity && [[ $(get_cluster_id_at "$1") == "$(printf '%x' "${WAL_CLUSTER_ID}")" ]]
  elif [[ ${TASK} == @(renew|adopt) || ${CONF[CA_ROUND]} == now ]]; then
    has_trusted_certificate "$1" "${CONF[PEER_PORT]}"
  else
    is_peer_port_open "$1"
  fi
}

# The same in words.
describe_available_voters() {
  if [[ ${TASK} == restore ]] && has_restored_data; then
    printf 'are restored so far; etcd serves'
  elif [[ ${TASK} == @(renew|adopt) || ${CONF[CA_ROUND]} == now ]]; then
    printf 'run with valid certificates so far; etcd serves'
  else
    printf 'run so far; etcd starts to serve'
  fi
}

# MINIMUM: See has_reached_health_level.
wait_for_task_health() {
  local version minimum=$1
  is_live_system || return 0
  [[ ${TASK} != @(renew|adopt) ]] || wait_for_new_certificates
  [[ ${TASK} != @(adopt|join|replace|move) ]] || minimum=member
  [[ ${TASK} != @(restore|trust_now) ]] || minimum=waiting
  if [[ ${TASK} != renew || ${minimum} != waiting ]]; then
    log_info "Waiting for etcd (at most ${SECONDS_TO_WAIT} s) ..."
    wait_for_etcd_health "${minimum}" || fail_unhealthy
  elif ! wait_for_etcd_health waiting; then
    # others may have to be renewed first
    warn "etcd did not serve before this run, and does not now: ${HEALTH_REASON}"
  fi
  [[ ${TASK} != upgrade ]] || ! query_etcd_version "${CONF[ADDRESS]}" version || log_info "  etcd ${version} serves now"
  # who comes back may have had no vote yet
  [[ ${IS_RETURNING_MEMBER} == no || ${HEALTH_LEVEL} != @(member|cluster) ]] || promote_to_voter
}
