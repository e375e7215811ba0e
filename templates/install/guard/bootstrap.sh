# shellcheck shell=bash
# The first start of a member. etcd runs for a moment and makes its log, before kubelet knows of it. So no manifest can start it without that.

readonly HEAD_BYTES=128 # of a log, at most; then come the members

# A founder writes the members behind the head of its log. Without them it has promised nothing, and cannot start.
has_whole_log() {
  local file
  file=$(local_wal_file) || return 1
  [[ ${CONF[INITIAL_STATE]} == existing || $(od -An -v -tx1 -j "${HEAD_BYTES}" -N 64 -- "${file}") == *[1-9a-f]* ]]
}

# MANIFEST: Runs etcd with those of its flags that matter for the log.
bootstrap_wal() {
  local flag path network=none start moment container
  local -a flags=()
  ! has_whole_log || return 0
  # an etcd that was refused to start, or never became a member, has left this
  for path in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    move_directory_aside "${path}"
  done
  while read -r flag; do
    [[ ! ${flag} =~ ^--(name|data-dir|wal-dir|initial-[a-z-]+|advertise-client-urls|peer-(cert|key|trusted-ca)-file)= ]] || flags+=("${flag}")
  done < <(manifest_flags "$1")
  # kubelet needs a second to begin, and finds nothing to start before this is done
  [[ -e ${POD_MANIFEST} || -e ${HOST_STATE_DIR}/member || -n ${ETCD_BEFORE// /} ]] || start_kubelet
  [[ ${CONF[INITIAL_STATE]} == new ]] || network=host
  get_uptime_seconds start
  # it may outlive this run, and must not hold the lock
  write_private_file first-start etcd_in_image "$(manifest_image "$1")" "${network}" "${flags[@]}" 9>&- &
  container=$!
  until has_whole_log; do
    get_uptime_seconds moment
    if [[ ! -d /proc/${container} ]] || ((moment - start >= SECONDS_TO_WAIT)); then
      remove_helper_container
      fail "etcd does not make its log: $(last_etcd_error "${PRIVATE_TMP_DIR}/first-start" || printf 'it left no message')"
    fi
    sleep 0.05
  done
  remove_helper_container
  wait "${container}" || true
  chown_initial_wal
  update_member_record
}

# IMAGE NETWORK FLAG...: Nobody can reach it there.
etcd_in_image() {
  run_in_image "$1" "$2" "${CONF[DATA_DIR]}:rw ${CONF[PKI_DIR]}:ro" \
    etcd "${@:3}" --listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=http://127.0.0.1:0 2>&1
}

# FILE: Prints it with only this member and the state `existing`. With a log etcd ignores both; without one it cannot start.
render_restart_manifest() {
  local line own=",${CONF[INITIAL_CLUSTER]}," seen=0 start="^( *- [\"']?--initial-cluster)"
  [[ ${own} == *",${CONF[HOST]}="* ]] || return 1
  own=${CONF[HOST]}=${own#*",${CONF[HOST]}="}
  own=${own%%,*}
  while IFS= read -r line || [[ -n ${line} ]]; do
    if [[ ${line} =~ ${start}=[^\"\']+([\"\']?)$ ]]; then
      line=${BASH_REMATCH[1]}=${own}${BASH_REMATCH[2]} seen=$((seen + 1))
    elif [[ ${line} =~ ${start}-state=[a-z]+([\"\']?)$ ]]; then
      line=${BASH_REMATCH[1]}-state=existing${BASH_REMATCH[2]} seen=$((seen + 1))
    fi
    printf '%s\n' "${line}"
  done < "$1"
  ((seen == 2))
}
