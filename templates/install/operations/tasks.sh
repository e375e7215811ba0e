# shellcheck shell=bash
# Tasks, with the preflight checks and install steps of each.
#
# A task is this host's part in an operation. In `add`, for example, the new host runs `join` and the others run
# `renew`. These tasks exist:
#   create     Install a member of a new cluster, or reinstall a member whose data is still on the host.
#   configure  Change the configuration of a member.
#   upgrade    Change the etcd version of a member.
#   trust      Trust only the new CA (round 2 of a CA rotation), or its renewed certificate.
#   trust_now  Replace the CA and the certificates in one round, with downtime.
#   join       Add a new member to a running cluster.
#   replace    Remove a lost member and join in its place.
#   move       Change the address of a member that still has its data.
#   restore    Create or re-create a member from a snapshot.
#   adopt      Take over a running member that bundlegen did not install.
#   renew      Install the files that need no restart, such as certificates.
#   leave      Remove this host's member from the cluster.

# Groups of checks that several tasks share. Every task except `leave` runs BASIC_CHECKS.
readonly BASIC_CHECKS='root tools systemd clock openssl host-keys release'
readonly MACHINE_CHECKS="${BASIC_CHECKS} architecture hostname binaries kubelet kubeadm kubelet-flags kubelet-files
  kubelet-host runtime image-store cri cgroup-driver cgroup-version swap"
readonly DESTINATION_CHECKS='destinations node leftovers drop-ins unfinished selinux edits certificate-names'
readonly HOST_CHECKS="${MACHINE_CHECKS} ports source images sandbox-image image-file boot disk quota backup trust
  history volatile-data data-dir data-mount profile ${DESTINATION_CHECKS}"
readonly MEMBER_CHECKS="${HOST_CHECKS} member-data restart peers"

# The preflight checks of each task, in order. The check `a-b` is implemented by the function check_a_b.
declare -rA CHECKS=(
  [create]="${HOST_CHECKS} disk-sync ca restorer quorum other-members restart peers newcomer"
  [configure]="${MEMBER_CHECKS} ca quorum other-members"
  [upgrade]="${MEMBER_CHECKS} ca quorum other-members versions v2-requests alarms leader"
  [trust]="${MEMBER_CHECKS} chains control-planes quorum other-members"
  [trust_now]="${MEMBER_CHECKS} downtime"
  [join]="${HOST_CHECKS} disk-sync restorer restart peers joining"
  [replace]="${HOST_CHECKS} disk-sync restorer peers replaceable"
  [move]="${HOST_CHECKS} restorer restart peers replaceable"
  [restore]="${HOST_CHECKS} disk-sync restorer snapshot stopped newcomer quorum"
  [adopt]="${MACHINE_CHECKS} boot history adoptable ${DESTINATION_CHECKS}"
  [renew]="${BASIC_CHECKS} disk quota trust history configuration ca data-dir member-data destinations leftovers
    unfinished selinux edits certificate-names gone"
  [leave]='root tools systemd history unfinished leaving'
)

# The `enroll` verb runs the checks of a first install, so that it finds what the bundle would refuse. It skips only
# those that need the certificates, the history or the payload, a host without a member, or the bundle's binaries.
readonly FIRST_INSTALL_CHECKS=${HOST_CHECKS}
readonly CHECKS_NEEDING_BUNDLE='host-keys release source image-file history certificate-names'
readonly CHECKS_NEEDING_NEW_HOST='ports quota volatile-data data-dir data-mount leftovers edits'
readonly CHECKS_NEEDING_BINARIES='kubelet kubeadm kubelet-flags cri cgroup-driver images sandbox-image'

# The files come before the images, because they may include the container runtime.
readonly FILE_STEPS='prepare_for_binaries place_files start_containerd repair_idle_image_store import_images'

# The gate tries kubelet, so it follows everything that kubelet depends on.
readonly GATE_STEPS='reload_units activate_bundlegen_units apply_profile require_safe_restart'

# The Pod manifest is installed after all other files, because kubelet starts etcd as soon as the manifest appears.
readonly RESTART_STEPS='install_pod_manifest start_kubelet restart_etcd_if_needed'

# In a new or restored cluster, nothing serves yet. Whatever etcd does not need is done while kubelet starts the Pod.
readonly FOUNDING_STEPS="reload_units apply_profile require_safe_restart ${RESTART_STEPS} activate_bundlegen_units
  settle_vote"

# The install steps of each task, in order. Each step is a function.
declare -rA TASK_STEPS=(
  [create]="${FILE_STEPS} create_data_dir move_data_back withhold_vote ${FOUNDING_STEPS}"
  [configure]="${FILE_STEPS} create_data_dir ${GATE_STEPS} ${RESTART_STEPS}"
  [upgrade]="take_pre_change_snapshot ${FILE_STEPS} ${GATE_STEPS} record_previous_etcd_version ${RESTART_STEPS}"
  [trust]="take_pre_change_snapshot ${FILE_STEPS} ${GATE_STEPS} ${RESTART_STEPS}"
  [trust_now]="${FILE_STEPS} ${GATE_STEPS} ${RESTART_STEPS}"
  [join]="${FILE_STEPS} create_data_dir ${GATE_STEPS} join_cluster install_pod_manifest start_kubelet
    promote_to_voter"
  [replace]="stop_member_without_vote ${FILE_STEPS} retire_replaced_member_data create_data_dir reload_units
    activate_bundlegen_units apply_profile remove_lost_member clear_lost_member_alarms join_cluster install_pod_manifest
    start_kubelet promote_to_voter"
  [move]="${FILE_STEPS} ${GATE_STEPS} update_member_peer_url ${RESTART_STEPS}"
  [restore]="require_old_cluster_stopped ${FILE_STEPS} withhold_vote restore_data write_start_record
    ${FOUNDING_STEPS} generate_next_keys judge_restore_test"
  [adopt]="place_files ${GATE_STEPS} adopt_pod_manifest start_kubelet"
  [renew]='place_files reload_bundlegen_units remove_unreachable_members'
)

# Steps that need only a directory tree, not a running system. With --root, only these run.
readonly OFFLINE_ROOT_STEPS=" place_files create_data_dir move_data_back retire_replaced_member_data \
  install_pod_manifest judge_restore_test "

# Succeeds if this bundle is completely installed, so that running it would change nothing.
# Globals: sets DESIRED_FILES and MISSING_FILES, and for a restore those of select_starting_data.
is_already_installed() {
  collect_desired_files
  # has_missing_files must come first, because `plan` prints MISSING_FILES after an interrupted run too.
  if has_missing_files || has_interrupted_transaction || [[ ! -d ${HOST_STATE_DIR}/generations ]]; then
    return 1
  fi
  is_live_system || return 0
  case ${TASK} in
    renew)
      if has_members_to_remove; then
        return 1
      fi
      return 0
      ;;
    adopt) is_managed_manifest || return 1 ;;
    *) manifest_is_current || return 1 ;;
  esac
  if has_managed_binaries; then
    is_containerd_active_and_enabled || return 1
  fi
  is_kubelet_enabled_at_boot || return 1
  is_kubelet_active || return 1
  is_kubelet_using_bundle_config || return 1
  if has_profile_drift; then
    return 1
  fi
  if [[ ${TASK} == restore ]]; then
    select_starting_data
    [[ ${STARTING_DATA} == keep ]]
  fi
}

# Waits after the install steps until etcd is as healthy as the task requires. Exits with EXIT_FAILED on timeout.
# Arguments: the minimum health level, `waiting` or `member` (see has_reached_health_level). Some tasks override it.
wait_for_task_health() {
  local minimum_level=$1 version
  is_live_system || return 0
  if has_task_property no-restart; then
    wait_for_new_certificates
  fi
  if has_task_property needs-leader; then
    minimum_level=member
  elif has_task_property may-wait; then
    minimum_level=waiting
  fi

  if [[ ${TASK} == renew && ${minimum_level} == waiting ]]; then
    # etcd was already unavailable. That is not a failure, because other members may need new certificates first.
    if ! wait_for_etcd_health waiting; then
      warn "etcd was unavailable before this run and is still unavailable: ${HEALTH_REASON}"
    fi
  elif is_vote_withheld; then
    # No leader can come, however many members run.
    wait_for_etcd_start
  else
    log_info "Waiting for etcd (at most ${SECONDS_TO_WAIT} s) ..."
    if ! wait_for_etcd_health "${minimum_level}" && ! has_failed_initial_comparison; then
      fail_unhealthy
    fi
  fi

  if [[ ${TASK} == configure && ${IS_REVIVING} == no ]]; then
    require_accepted_requests
  fi
  # Members that ran their bundles at the same time have not seen each other during preflight.
  if is_moving_in; then
    require_old_cluster_stopped
  fi
  if [[ ${TASK} == upgrade ]] && query_etcd_version "${CONF[ADDRESS]}" version; then
    log_info "  this member now runs etcd ${version}"
  fi
  # A reinstalled member may have been uninstalled while it was still a learner.
  if [[ ${IS_RETURNING_MEMBER} == yes && ${HEALTH_LEVEL} == @(member|cluster) ]]; then
    promote_to_voter
  fi
}

# Exits if the new settings make etcd reject even the smallest Raft request. Its health endpoint tests only a read.
require_accepted_requests() {
  if ! has_no_alarm "${CONF[ADDRESS]}" && [[ ${HTTP_BODY} == *'request is too large'* ]]; then
    fail "with the new settings, etcd rejects every write: request is too large" \
      "Raise max-request-bytes in etcd.extraArgs. Its unit is bytes."
  fi
}
