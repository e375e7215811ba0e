# shellcheck shell=bash
# What a rejoin requires of this host and of the other members. It judges the cluster by etcd's current member list.

readonly NEW_WAL_KIB=131072 # etcd allocates two WAL segments of 64 MiB.

# What survey_peers found.
SERVING_PEERS=() # The other voting members that have a leader in the installed cluster.
ABSENT_PEERS=''  # The remaining other members, separated by commas.
PEER_ADDRESS=''  # The address of a serving peer.
OWN_MEMBER_ID='' # The decimal ID that is listed with this host's peer URL; empty if there is none.
PEER_RAFT_TERM=0 # The highest term, commit index and database size among the serving peers.
PEER_RAFT_INDEX=0
PEER_DATABASE_BYTES=0
REJOIN_ERROR='' # Why survey_peers failed.
REJOIN_HINT=''  # The remedy for that.

# Exits unless this host has what a new member needs, and its data can be moved aside.
require_rejoinable_host() {
  local manifest image dir status=0
  if ! is_same_host_installed; then
    refuse "no member of ${CONF[CLUSTER]} is installed on this machine" "$(print_diagnose_hint)"
  fi
  require_target_host
  if find_pending_rollback; then
    refuse "an earlier ${PENDING_VERB} was interrupted" "Finish it first: ${INSTALLED_COMMAND} ${PENDING_VERB}"
  elif has_interrupted_transaction && ! has_journal_entry "${HOST_STATE_DIR}/transaction" commit; then
    read_journal_header "${HOST_STATE_DIR}/transaction"
    refuse "change ${CHANGE} is unfinished on this host" \
      "Run its bundle again, or roll it back: ${INSTALLED_COMMAND} rollback"
  fi
  if ! manifest=$(find_member_manifest); then
    refuse "${POD_MANIFEST} is missing" "$(print_diagnose_hint)"
  elif [[ -e ${POD_MANIFEST} ]] && ! is_own_manifest; then
    refuse "${POD_MANIFEST} has another --name or --data-dir than the installed bundle" "$(print_diagnose_hint)"
  fi

  if has_missing_mount "${CONF[DATA_DIR]}" || has_missing_mount "${LOCAL_WAL_DIR}"; then
    refuse "${MISSING_MOUNT} is listed in /etc/fstab but is not mounted" "$(print_missing_mount_hint)"
  elif [[ ! -d ${CONF[DATA_DIR]} && (-e ${CONF[DATA_DIR]} || -L ${CONF[DATA_DIR]}) ]]; then
    refuse "${CONF[DATA_DIR]} is not a directory, or is a broken symbolic link" \
      "If it is a link, mount the file system that it points to. Otherwise, move it elsewhere."
  elif [[ -d ${CONF[DATA_DIR]} && ! -w ${CONF[DATA_DIR]} ]]; then
    refuse "${CONF[DATA_DIR]} is not writable" \
      "Check its attributes (lsattr -d), and the kernel log for a failed disk: ${SUDO}journalctl -k -p err -n 50"
  fi
  for dir in "${CONF[DATA_DIR]}"/member{,/snap} "${LOCAL_WAL_DIR}"; do
    if is_mounted "${dir}"; then
      refuse "${dir} is a mount point, so it cannot be moved aside" \
        "Stop this member: $(print_verb_command stop --local)" "Then unmount ${dir}, and remove it from /etc/fstab."
    fi
  done

  if ! has_command "$(get_image_tool)"; then
    refuse "$(get_image_tool) is not installed, but it is needed to start a new member" "Install $(get_image_tool)."
  fi
  capture_first_line image manifest_image "${manifest}"
  has_runtime_image "${image}" || status=$?
  if ((status == 1)); then
    refuse "the container runtime does not have the image ${image}" \
      "Run the bundle from change ${CONF[CHANGE]} again, or import the image: $(import_command)"
  elif ((status != 0)); then
    refuse "the container runtime does not respond on ${CONF[RUNTIME_ENDPOINT]}" \
      "Start it, then run this command again."
  fi
}

# Prints the decimal IDs that the installed cluster can have, each with a space on both sides. The member record is
# proof. Release 0.1 wrote none, which leaves the ID that follows from the bundle and the one in the data.
list_installed_cluster_ids() {
  if [[ ${REJOIN_STATE[cluster_id]} != - ]]; then
    printf ' %s ' "${REJOIN_STATE[cluster_id]}"
  elif read_member_record "${HOST_STATE_DIR}/member" && [[ -n ${MEMBER_RECORD[CLUSTER_ID]-} ]]; then
    printf ' %s ' "${MEMBER_RECORD[CLUSTER_ID]}"
  else
    printf ' %u ' "0x$(initial_cluster_id)"
    if read_local_wal_identity; then
      printf ' %s ' "${WAL_CLUSTER_ID}"
    fi
  fi
}

# Loads the member list of the installed cluster from another member, with a read that needs a quorum.
# Globals: loads the member list, and sets PEER_ADDRESS. On failure, sets REJOIN_ERROR and REJOIN_HINT.
fetch_installed_member_list() {
  local member cluster_ids
  cluster_ids=$(list_installed_cluster_ids)
  REJOIN_ERROR="no other member has a quorum or can be reached with this host's certificates"
  REJOIN_HINT=$(print_diagnose_hint)
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/cluster/member/list '{"linearizable":true}' "${OTHER_MEMBERS[@]}"
  for member in "${OTHER_MEMBERS[@]}"; do
    HTTP_STATUS=${HTTP_STATUS_BY_MEMBER[${member}]} HTTP_BODY=${HTTP_BODY_BY_MEMBER[${member}]}
    if is_authentication_refusal; then
      REJOIN_ERROR='etcd authentication is enabled, so bundlegen cannot change the membership'
      REJOIN_HINT="Disable it on ${member}: $(print_etcdctl_command "${MEMBER_ADDRESS[${member}]}" auth disable)"
    elif ! parse_member_list "${HTTP_BODY}" || [[ -z ${MEMBER_LIST_CLUSTER_ID} ]]; then
      continue
    elif [[ ${cluster_ids} == *" ${MEMBER_LIST_CLUSTER_ID} "* ]]; then
      PEER_ADDRESS=${MEMBER_ADDRESS[${member}]}
      return 0
    else
      printf -v REJOIN_ERROR '%s serves cluster %x, which is not the cluster that is installed on this host' \
        "${member}" "${MEMBER_LIST_CLUSTER_ID}"
      REJOIN_HINT=$(print_diagnose_hint 'This host may have missed a restore. To find out')
    fi
  done
  return 1
}

# Asks every other listed member for its status, because one that hangs still looks healthy to its peers.
# Globals: loads the member list, and sets the variables at the top of this file.
# Returns: 1 unless the other members have a quorum without this one, and no other member claims this host's place.
survey_peers() {
  local id member
  local -a others=()
  local -A id_by_member=()
  SERVING_PEERS=() ABSENT_PEERS='' OWN_MEMBER_ID='' PEER_RAFT_TERM=0 PEER_RAFT_INDEX=0 PEER_DATABASE_BYTES=0
  fetch_installed_member_list || return 1
  REJOIN_HINT=$(print_diagnose_hint)
  find_member_id "${LOCAL_PEER_URL}" OWN_MEMBER_ID || true
  for id in "${MEMBER_IDS[@]}"; do
    if [[ ${id} == "${OWN_MEMBER_ID}" && ${MEMBER_NAME_BY_ID[${id}]-${CONF[HOST]}} == "${CONF[HOST]}" ]]; then
      continue
    elif [[ ${id} == "${OWN_MEMBER_ID}" || ${MEMBER_NAME_BY_ID[${id}]-} == "${CONF[HOST]}" ]]; then
      REJOIN_ERROR="etcd lists $(describe_member "${id}"), but this machine is ${CONF[HOST]} (${LOCAL_PEER_URL})"
      return 1
    fi
    register_member "${MEMBER_NAME_BY_ID[${id}]-$(printf 'member-%x' "${id}")}" \
      "$(address_of_url "${PEER_URL_BY_ID[${id}]}")" member
    others+=("${member}")
    id_by_member[${member}]=${id}
  done

  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/status '{}' "${others[@]}"
  for member in "${others[@]}"; do
    if record_serving_peer "${member}" "${id_by_member[${member}]}"; then
      SERVING_PEERS+=("${member}")
    else
      ABSENT_PEERS+="${ABSENT_PEERS:+, }$(format_member "${member}")"
    fi
  done
  if ((${#SERVING_PEERS[@]} <= VOTER_COUNT / 2)); then
    REJOIN_ERROR="the cluster cannot spare ${CONF[HOST]}: a quorum is $((VOTER_COUNT / 2 + 1)) members"
    REJOIN_ERROR+=", and the others have ${#SERVING_PEERS[@]}${ABSENT_PEERS:+; not serving: }${ABSENT_PEERS}"
    return 1
  fi
}

# Tests whether a member's response to the last status request shows a voter with a leader, and records its position.
# Arguments: the member; the ID that the member list has for it.
# Globals: raises PEER_RAFT_TERM, PEER_RAFT_INDEX and PEER_DATABASE_BYTES.
record_serving_peer() {
  local member=$1 id=$2 term index bytes
  [[ ${MEMBER_ROLE_BY_ID[${id}]} == voter ]] && parse_json "${HTTP_BODY_BY_MEMBER[${member}]}" || return 1
  [[ ${JSON_FIELDS[header.cluster_id]-} == "${MEMBER_LIST_CLUSTER_ID}" ]] || return 1
  [[ ${JSON_FIELDS[header.member_id]-} == "${id}" && ${JSON_FIELDS[leader]-} == [1-9]* ]] || return 1
  parse_number term "${JSON_FIELDS[raftterm]-}" || true
  parse_number index "${JSON_FIELDS[raftindex]-}" || true
  parse_number bytes "${JSON_FIELDS[dbsize]-}" || true
  PEER_RAFT_TERM=$((term > PEER_RAFT_TERM ? term : PEER_RAFT_TERM))
  PEER_RAFT_INDEX=$((index > PEER_RAFT_INDEX ? index : PEER_RAFT_INDEX))
  PEER_DATABASE_BYTES=$((bytes > PEER_DATABASE_BYTES ? bytes : PEER_DATABASE_BYTES))
}

# Exits unless the other members can spare this one, and can give it good data. Call it before the first change.
# Arguments: `yes` if the local member is serving.
# Globals: those of survey_peers.
require_capable_peers() {
  local is_serving=$1 alarm
  survey_peers || refuse "${REJOIN_ERROR}" "${REJOIN_HINT}"
  if [[ -n ${ABSENT_PEERS} && ${is_serving} == yes ]]; then
    # etcd can be asked only after the removal, when a refusal would leave the cluster with one working member less.
    refuse "${CONF[HOST]} is serving, and etcd might not admit it again while these are not: ${ABSENT_PEERS}" \
      "Repair those members first. $(print_diagnose_hint)" \
      "etcd 3.5.30, 3.6.11 and later admit it. To go ahead, first stop this member: $(print_verb_command stop --local)"
  fi
  if ! fetch_alarms "${PEER_ADDRESS}"; then
    refuse "cannot read the alarms from ${PEER_ADDRESS}" "$(print_diagnose_hint)"
  fi
  # The new member might copy its data from a corrupt one. A full database does no such harm.
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    if [[ ${alarm%%:*} != "${OWN_MEMBER_ID}" && ${alarm} != *:NOSPACE ]] && ! is_alarm_of_former_member "${alarm}"; then
      refuse "etcd has an alarm that ${CONF[HOST]} did not cause: $(describe_alarms)" \
        "$(print_disarm_hint "${SERVING_PEERS[0]}")"
    fi
  done
}

# Exits if the leader could not connect to the new member, which it must do to send the data. The serving member proves
# nothing, because it needs only the connections that it has.
require_incoming_peer_connections() {
  [[ " ${IGNORED_CHECKS[*]-} " != *' restart '* ]] || return 0
  if stays_unreached_by_peers || are_new_peer_connections_blocked; then
    refuse "no new connection from another member reaches port ${CONF[PEER_PORT]}, so a new member would get no data" \
      "$(print_firewall_hint)" "To give up the serving member anyway, run the same command with --ignore restart."
  fi
}

# Exits if etcd would not admit this host's member again. Call survey_peers first.
require_admission() {
  local image
  capture_first_line image manifest_image "$(find_member_manifest)"
  would_etcd_admit "${image}" || refuse "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
}

# Exits if the local data has writes that the other members lack, as after their disks were reverted, unless
# --accept-loss was given. Call read_data_position and then survey_peers first: in that order, a member of a working
# cluster is never ahead.
require_peers_up_to_date() {
  local term=0 commit=0 problem
  if [[ ${DATA_POSITION[is_wal_damaged]-true} == true && -e ${CONF[DATA_DIR]}/member ]] \
    && read_member_record "${HOST_STATE_DIR}/member"; then
    # The WAL cannot tell, but the database may still have what the last health check saw.
    parse_number commit "${MEMBER_RECORD[RAFT_INDEX]-}" || true
  fi
  if [[ ${DATA_POSITION[cluster_id]-} == "$(printf '%x' "${MEMBER_LIST_CLUSTER_ID}")" ]]; then
    parse_number term "${DATA_POSITION[term]}" || true
    if is_greater_decimal "${DATA_POSITION[commit]}" "${commit}"; then
      parse_number commit "${DATA_POSITION[commit]}" || true
    fi
  fi
  problem="the data in ${CONF[DATA_DIR]} is ahead of the other members: "
  if ((commit > PEER_RAFT_INDEX)); then
    problem+="it has committed Raft index ${commit}, and they only ${PEER_RAFT_INDEX}"
  elif ((term > PEER_RAFT_TERM)); then
    # An entry's term was won in an election, so every quorum has a member that knows it.
    problem+="it has entries of Raft term ${term}, and they are in term ${PEER_RAFT_TERM}"
  else
    return 0
  fi
  if [[ ${ACCEPTS_LOSS} == yes ]]; then
    warn "${problem}" "The cluster will not get the writes that only this data has."
  else
    refuse "${problem}" "They may have been reverted, so this can be the only copy of acknowledged writes." \
      "$(print_diagnose_hint)" "To give up those writes, run the same command with --accept-loss."
  fi
}

# Exits unless the data directory has room for the new member next to the old data. Call survey_peers first.
require_rejoin_space() {
  local dir free_kib required_kib=$((PEER_DATABASE_BYTES / 1024 + NEW_WAL_KIB))
  find_nearest_existing_dir "${CONF[DATA_DIR]}" dir
  parse_number free_kib "$(df --block-size=1K --output=avail -- "${dir}" | tail -n 1 | tr -d ' ')" || return 0
  if ((free_kib < required_kib)); then
    refuse "the new member needs $((required_kib / 1024)) MiB in ${dir}, but only $((free_kib / 1024)) MiB are free" \
      "Free up space on that file system, but do not delete anything in ${CONF[DATA_DIR]}/member."
  fi
}
