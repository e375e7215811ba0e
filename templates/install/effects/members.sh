# shellcheck shell=bash
# etcd's member list and its leader. Releases use different status numbers, so the message decides (etcd server/etcdserver/errors.go).

readonly CHANGE_SECONDS=10 # etcd gives up itself after 7

MEMBER_CHANGE_ERROR='' # in etcd's words

# ADDRESS add|promote|update|remove JSON: 0 done; 1 refused, with WHY; 2 nobody knows.
request_member_change() {
  local REQUEST_TIMEOUT_SECONDS=${CHANGE_SECONDS}
  if etcd_post_json "$1" "/v3/cluster/member/$2" "$3" && [[ -n ${JSON_FIELDS[members]-} ]]; then
    log_effect "etcd's member list: $2 ${3//[^[:print:]]/?}"
    return 0
  fi
  MEMBER_CHANGE_ERROR='no answer'
  [[ -n ${HTTP_STATUS} ]] || return 2
  MEMBER_CHANGE_ERROR="status ${HTTP_STATUS}"
  ! parse_json "${HTTP_BODY}" || MEMBER_CHANGE_ERROR=${JSON_FIELDS[message]:-${MEMBER_CHANGE_ERROR}}
  MEMBER_CHANGE_ERROR=${MEMBER_CHANGE_ERROR//[^A-Za-z0-9 :._-]/?}
  [[ ${MEMBER_CHANGE_ERROR} != @(*'timed out'*|*'deadline exceeded'*|*'malformed header'*|status*) ]] || return 2
  return 1
}

# ADDRESS ID: asks the member at ADDRESS, and waits until the other one is gone.
remove_member() {
  local attempt code
  for ((attempt = 0; attempt < 30; attempt++)); do
    code=0
    request_member_change "$1" remove "{\"ID\":\"$2\"}" || code=$?
    ! fetch_member_list "$1" || [[ " ${MEMBER_IDS[*]} " == *" $2 "* ]] || return 0
    ((code != 1)) || [[ ${MEMBER_CHANGE_ERROR} == *'unhealthy cluster'* ]] || return 1
    sleep 1
  done
  return 1
}

# ADDRESS OWN TARGET: from the member OWN, at this address.
transfer_leadership() {
  local attempt REQUEST_TIMEOUT_SECONDS=${CHANGE_SECONDS}
  etcd_request "$1" POST /v3/maintenance/transfer-leadership "{\"targetID\":\"$3\"}" || true
  for ((attempt = 0; attempt < CHANGE_SECONDS; attempt++)); do
    if has_known_leader "$1" && [[ ${JSON_FIELDS[leader]} != "$2" ]]; then
      log_effect "another member leads the cluster"
      return 0
    fi
    sleep 1
  done
  return 1
}

readonly LOCK_SECONDS=120 # for so long a run waits for other hosts; then its lease lasts as long again
RESTART_LEASE=''          # with which this host asks for etcd's lock

# etcd's own lock lets one host after the other restart its etcd. Where it cannot be had, nobody is waited for.
take_restart_lock() {
  local sum REQUEST_TIMEOUT_SECONDS=${REQUEST_TIMEOUT_SECONDS}
  [[ -z ${RESTART_LEASE} ]] || return 0
  sum=$(sha1sum <<< "${CONF[HOST]}")
  RESTART_LEASE=$((0x${sum:0:15}))
  # of a run that was killed
  release_restart_lock
  [[ -n ${HTTP_STATUS} ]] || return 0
  etcd_post_json "${CONF[ADDRESS]}" /v3/lease/grant "{\"ID\":\"${RESTART_LEASE}\",\"TTL\":\"240\"}" || return 0
  at_exit release_restart_lock
  ! ask_for_restart_lock && [[ -z ${HTTP_STATUS} ]] || return 0
  log_info "Another host restarts its etcd: waiting for it (at most ${LOCK_SECONDS} s) ..."
  REQUEST_TIMEOUT_SECONDS=${LOCK_SECONDS}
  ask_for_restart_lock || true
}

ask_for_restart_lock() {
  etcd_post_json "${CONF[ADDRESS]}" /v3/lock/lock "{\"name\":\"YnVuZGxlZ2Vu\",\"lease\":\"${RESTART_LEASE}\"}"
}

release_restart_lock() {
  [[ -z ${RESTART_LEASE} ]] || etcd_post_json "${CONF[ADDRESS]}" /v3/lease/revoke "{\"ID\":\"${RESTART_LEASE}\"}" || true
}
