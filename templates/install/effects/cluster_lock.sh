# shellcheck shell=bash
# The cluster lock. facts/cluster_lock.sh describes the claims.
#
# A run holds the lock if it has added a claim, and has then read a list without the claim of another host. Of two runs
# that do so at once, at least one sees the other, and withdraws. While the run lives, a child renews its claim under a
# new name. A run that waits deletes the claims that it has watched stay the same for CLAIM_EXPIRY_SECONDS. It measures
# that with its own uptime, so no clock has to be right.
#
# Every change of a role makes etcd fail the reads that are in progress (etcd server/etcdserver/v3_server.go,
# doSerialize). A run that ends before the first renewal therefore adds one claim and deletes it, and nothing else.

readonly CLAIM_RENEWAL_SECONDS=60
readonly LOCK_FAILURE_SECONDS=20 # How long to try while no member answers, which outlasts an election.

LOCK_WAIT_SECONDS=300 # How long to wait for another host. A caller can override it with a local variable.
LOCK_ERROR=''         # Why take_cluster_lock has failed.
LOCK_KEEPER_PID=''    # The child that renews the claim. It is set while this run claims the lock.
CLAIM_PURPOSE=''      # The purpose in this run's claims. It is set while there may be any.
HELD_CLAIM=''         # The claim with which this run has last taken the lock.
HELD_SINCE=0          # The uptime just before it added that claim.
CLAIM_COUNT=0         # How many claims this process has added.
WATCHED_CLAIMS=''     # The claims of other hosts that this run has seen last.
WATCHED_SINCE=0       # The uptime at which it first saw them.

# Takes the lock, or confirms that this run still holds it. A run that has lost it waits for it again.
# Arguments: the purpose.
# Globals: sets LOCK_ERROR on failure.
# Returns: 0 if this run holds the lock, 1 if another host does, and 2 if etcd does not grant it.
take_cluster_lock() {
  require_effect leadership
  local purpose=$1 started_at now limit=${LOCK_FAILURE_SECONDS} holder=''
  local KEY_SOURCE=${KEY_SOURCE} WATCHED_CLAIMS=''
  get_uptime_seconds started_at
  until [[ -n ${LOCK_KEEPER_PID} ]] && { has_fresh_claim || claim_cluster_lock "${purpose}"; }; do
    if ! fetch_lock_claims_anywhere; then
      if is_authentication_refusal; then
        LOCK_ERROR='etcd has authentication enabled, which denies the cluster lock'
        return 2
      fi
      # The holder cannot renew its claim either, so this time does not count against it.
      WATCHED_CLAIMS=''
      KEY_SOURCE=$(print_next_key_source)
      # The holder may have ended the quorum for good, by uninstalling its member.
      if [[ ${purpose} == removal && -n ${holder} ]]; then
        holder='' limit=${LOCK_FAILURE_SECONDS}
        get_uptime_seconds started_at
      fi
    elif [[ -z ${LOCK_HOLDER} ]] || delete_ended_claims; then
      if claim_cluster_lock "${purpose}"; then
        return 0
      fi
    elif [[ ${holder} != "$(describe_lock_holder)" ]]; then
      holder=$(describe_lock_holder) limit=${LOCK_WAIT_SECONDS}
      # A check before a reboot would only outlast the claim of a host that is slow to shut down.
      if [[ ${purpose} == reboot && -z ${WAIT} ]] && is_claim_recent; then
        limit=0
      fi
      ((limit == 0)) || log_info "${holder}. Waiting up to ${limit} s ..."
    fi
    get_uptime_seconds now
    if ((now - started_at >= limit)); then
      LOCK_ERROR=${holder:-no member that this host can reach has granted the cluster lock}
      [[ -n ${holder} ]] || return 2
      return 1
    fi
    # Runs whose claims have collided must not try again at the same moment.
    sleep "0.${RANDOM: -1}5"
  done
}

# Tests whether the claim with which this run took the lock is still listed, and is far from expiring. Any other claim
# is then that of a run which will see this one, and withdraw.
has_fresh_claim() {
  local now
  fetch_lock_claims_anywhere && [[ " ${OWN_CLAIMS[*]} " == *" ${HELD_CLAIM} "* ]] || return 1
  get_uptime_seconds now
  ((now - HELD_SINCE < CLAIM_RENEWAL_SECONDS))
}

# Deletes the fetched claims of other hosts if they have expired, or if the reboot that they announce has ended.
# Globals: updates WATCHED_CLAIMS and WATCHED_SINCE.
# Returns: 1 if they still count.
delete_ended_claims() {
  require_effect leadership
  local now
  get_uptime_seconds now
  if [[ ${WATCHED_CLAIMS} != "${OTHER_CLAIMS[*]}" ]]; then
    WATCHED_CLAIMS=${OTHER_CLAIMS[*]} WATCHED_SINCE=$((now))
  fi
  if ((now - WATCHED_SINCE >= CLAIM_EXPIRY_SECONDS)); then
    log_effect "released the cluster lock of ${LOCK_HOLDER}, which has stopped renewing it"
  elif ! has_lock_holder_rebooted; then
    return 1
  fi
  delete_claims "${OTHER_CLAIMS[@]}"
}

# Adds a claim, and withdraws it unless this run then holds the lock.
# Arguments: the purpose.
# Globals: sets CLAIM_PURPOSE, LOCK_KEEPER_PID, HELD_CLAIM and HELD_SINCE.
# Returns: 1 if it does not.
claim_cluster_lock() {
  require_effect leadership
  if [[ -z ${CLAIM_PURPOSE} ]]; then
    CLAIM_PURPOSE=$1
    at_exit release_cluster_lock_at_exit
  fi
  # The renewals begin first, because this run may be held up at any point after it has seen the list.
  [[ -n ${LOCK_KEEPER_PID} ]] || start_lock_keeper
  get_uptime_seconds HELD_SINCE
  add_claim HELD_CLAIM || true
  if ! fetch_lock_claims_anywhere || [[ -n ${LOCK_HOLDER} || " ${OWN_CLAIMS[*]} " != *" ${HELD_CLAIM} "* ]]; then
    release_cluster_lock
    return 1
  fi
}

# Starts the child that renews the claim while this run lives, and beyond that while etcd defragments.
# Globals: sets LOCK_KEEPER_PID.
start_lock_keeper() {
  require_effect leadership
  local claim previous_claim='' renewed_at now
  get_uptime_seconds renewed_at
  {
    # After Ctrl-C, the run needs the lock for its rollback.
    trap '' HUP INT
    cd /
    while sleep 4 && { [[ -d /proc/${RUN_PID} ]] || is_defragmenting; }; do
      get_uptime_seconds now
      if ((now - renewed_at >= CLAIM_RENEWAL_SECONDS)) && fetch_lock_claims_anywhere && add_claim claim; then
        delete_claims ${previous_claim:+"${previous_claim}"}
        previous_claim=${claim} renewed_at=${now}
      fi
    done
  } < /dev/null > /dev/null 2>&1 9>&- &
  LOCK_KEEPER_PID=$!
  disown "${LOCK_KEEPER_PID}"
}

# Ends that child, so that the claim stays until it is deleted or expires.
# Globals: clears LOCK_KEEPER_PID.
stop_lock_keeper() {
  require_effect leadership
  if [[ -n ${LOCK_KEEPER_PID} ]]; then
    kill -KILL "${LOCK_KEEPER_PID}" 2> /dev/null || true
    LOCK_KEEPER_PID=''
  fi
}

# Releases the lock, unless the absence that it stands for outlasts this run.
release_cluster_lock_at_exit() {
  require_effect leadership
  if [[ ${CLAIM_PURPOSE} == reboot && ${RUN_EXIT_STATUS} == 0 ]]; then
    stop_lock_keeper
  elif [[ ${CLAIM_PURPOSE} != maintenance ]] || ! is_defragmenting; then
    release_cluster_lock
  fi
}

# Deletes this host's claims, if this run has made any. Those that cannot be deleted expire.
# Globals: clears CLAIM_PURPOSE.
release_cluster_lock() {
  require_effect leadership
  local REQUEST_TIMEOUT_SECONDS=3
  stop_lock_keeper
  if [[ -n ${CLAIM_PURPOSE} ]] && fetch_lock_claims_anywhere; then
    delete_own_claims
  fi
  CLAIM_PURPOSE=''
}

# Deletes the fetched claims of this host, except those of another run whose absence has not ended.
delete_own_claims() {
  require_effect leadership
  local claim
  for claim in "${OWN_CLAIMS[@]}"; do
    if [[ ${CLAIM_PURPOSE} == reboot && ${claim} != "${CLAIM_PREFIX}"reboot* ]]; then
      continue # A check before a reboot takes no host lock, so a bundle may be running beside it.
    elif [[ ${claim} == "${HELD_CLAIM}" ]] || ! is_reboot_pending "${claim}"; then
      delete_claims "${claim}"
    fi
  done
}

# Replaces this host's claims with one that ends as soon as its member is back. Call it when a shutdown has ended etcd.
mark_claim_as_rebooting() {
  require_effect leadership
  local claim CLAIM_PURPOSE=rebooting REQUEST_TIMEOUT_SECONDS=2
  if ((${#OTHER_MEMBERS[@]} > 0)) && fetch_lock_claims_anywhere && ((${#OWN_CLAIMS[@]} > 0)); then
    add_claim claim || true
    delete_claims "${OWN_CLAIMS[@]}"
  fi
}

# Adds a claim with a new name.
# Arguments: the variable that receives the name.
# Returns: 1 if etcd has not confirmed it. The claim may exist nevertheless.
add_claim() {
  require_effect leadership
  local _result=$1 _now
  get_epoch_seconds _now
  CLAIM_COUNT=$((CLAIM_COUNT + 1))
  printf -v "${_result}" '%s' "${CLAIM_PREFIX}${CLAIM_PURPOSE}-${_now}.${BASHPID}.${CLAIM_COUNT}-${CONF[HOST]}"
  etcd_write_json "${LOCK_ADDRESS:-${CONF[ADDRESS]}}" /v3/auth/role/add "{\"name\":\"${!_result}\"}"
}

# Deletes the given claims. Errors are ignored, because the next list shows the result.
delete_claims() {
  require_effect leadership
  local claim
  for claim in "$@"; do
    etcd_write_json "${LOCK_ADDRESS}" /v3/auth/role/delete "{\"role\":\"${claim}\"}" || true
  done
}
