# shellcheck shell=bash
# The first start of a member. The installer runs etcd briefly to create the WAL before it gives kubelet a manifest. The
# manifest therefore never needs flags that would let etcd start on an empty data directory.

readonly MAX_WAL_HEADER_BYTES=128 # In a new cluster's WAL, the entries for the initial members follow this header.

# etcd shortens its election by a second if it knows at startup that it is the only member (etcd
# server/etcdserver/server.go, adjustTicks). With these flags, it records that in a Raft snapshot at once.
readonly SOLE_MEMBER_FLAGS=(--heartbeat-interval=2 --election-timeout=20 --snapshot-count=1)

# Tests whether the local WAL is complete enough for etcd to restart from it. A member of a new cluster also needs the
# entries for the initial members. Without them it cannot start, and it has not acknowledged anything yet.
has_bootstrapped_wal() {
  local wal_file
  wal_file=$(local_wal_file) || return 1
  if [[ ${CONF[INITIAL_STATE]} == existing ]]; then
    return 0
  fi
  [[ $(od -An -v -tx1 -j "${MAX_WAL_HEADER_BYTES}" -N 64 -- "${wal_file}") == *[1-9a-f]* ]]
}

# Creates the member's WAL by running etcd in a temporary container, and writes the member record. Does nothing if the
# WAL exists. Exits if etcd does not create it in time.
# Arguments: the Pod manifest from which to take the image and the flags.
bootstrap_wal() {
  local manifest=$1
  if has_bootstrapped_wal; then
    return 0
  fi
  keep_etcd_off_data
  # With the manifest from an install with --root, etcd may have created the WAL by itself meanwhile, and have voted.
  if has_bootstrapped_wal; then
    return 0
  fi
  start_idle_kubelet
  create_wal "${manifest}"
  # A separate WAL directory has only now been created.
  if [[ -n ${CONF[WAL_DIR]} ]]; then
    apply_profile
  fi
  update_member_record
}

# Runs etcd in a temporary container until it has created a WAL. Exits if it does not do so in time.
# Arguments: the Pod manifest from which to take the image and the flags; any flags that override those.
create_wal() {
  local manifest=$1 flag dir network=none etcd_job
  local wal_flags='^--(name|data-dir|wal-dir|initial-[a-z-]+|advertise-client-urls|peer-(cert|key|trusted-ca)-file)='
  local -a flags=()
  shift
  confirm_etcd_is_kept_off_data || exit "${EXIT_FAILED}"
  create_private_dir
  # These directories can only be leftovers of an etcd that refused to start or never became a member.
  for dir in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    move_directory_aside "${dir}"
  done
  while read -r flag; do
    if [[ ${flag} =~ ${wal_flags} ]]; then
      flags+=("${flag}")
    fi
  done < <(manifest_flags "${manifest}")
  flags+=("$@")
  # A member that joins an existing cluster must reach its peers.
  if [[ ${CONF[INITIAL_STATE]} != new ]]; then
    network=host
    # It has a new ID, and starts as a learner.
    grant_vote
  elif ((${#MEMBERS[@]} == 1)); then
    flags+=("${SOLE_MEMBER_FLAGS[@]}")
  fi
  # Descriptor 9 holds the installer's lock. Close it and the output, because the container may outlive this run.
  write_private_file first-start run_unreachable_etcd "$(manifest_image "${manifest}")" "${network}" "${flags[@]}" \
    9>&- > /dev/null 2>&1 &
  etcd_job=$!
  wait_for_bootstrapped_wal "${etcd_job}"
  if [[ ${flags[*]} == *"${SOLE_MEMBER_FLAGS[*]}" ]]; then
    wait_for_first_raft_snapshot
  fi
  remove_helper_container
  if ! retry "${SECONDS_TO_WAIT}" 0.05 has_job_exited "${etcd_job}"; then
    fail "timed out after ${SECONDS_TO_WAIT} seconds waiting for the temporary etcd container to stop" \
      "Remove the container ${HELPER_CONTAINER} with $(get_image_tool), then run this command again."
  fi
  wait "${etcd_job}" || true
  chown_initial_wal
}

# Waits up to half a second for the Raft snapshot of SOLE_MEMBER_FLAGS. Without it, etcd only starts more slowly.
wait_for_first_raft_snapshot() {
  local polls_left=10
  until compgen -G "${CONF[DATA_DIR]}/member/snap/*.snap" > /dev/null || ((polls_left-- == 0)); do
    sleep 0.05
  done
}

# Tests whether the background job with the given process ID has exited.
has_job_exited() {
  local pid=$1
  [[ ! -d /proc/${pid} ]]
}

# Waits until the temporary etcd has created its WAL. If etcd exits or SECONDS_TO_WAIT pass first, removes the container
# and exits with etcd's last error.
# Arguments: the process ID of the background job.
wait_for_bootstrapped_wal() {
  local etcd_job=$1 reason HEALTH_REASON='etcd is creating its WAL'
  retry "${SECONDS_TO_WAIT}" 0.05 has_bootstrap_ended "${etcd_job}" || true
  if ! has_bootstrapped_wal; then
    remove_helper_container
    reason=$(last_etcd_error "${PRIVATE_TMP_DIR}/first-start") || reason='etcd printed no error message'
    fail "etcd did not create its WAL: ${reason}"
  fi
}

# Tests whether the temporary etcd has created its WAL, or has exited.
# Arguments: the process ID of the background job.
has_bootstrap_ended() {
  has_bootstrapped_wal || has_job_exited "$1"
}

# Runs etcd in a temporary container. It listens only on random loopback ports, so peers and clients cannot reach it.
# Arguments: image, network (`none` or `host`), etcd flags.
# Outputs: etcd's log.
run_unreachable_etcd() {
  local image=$1 network=$2
  run_in_image "${image}" "${network}" "${CONF[DATA_DIR]}:rw ${CONF[PKI_DIR]}:ro" \
    etcd "${@:3}" --listen-peer-urls=http://127.0.0.1:0 "${TEMPORARY_ETCD_FLAG}" 2>&1
}
