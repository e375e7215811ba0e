# shellcheck shell=bash
# The claims to the cluster lock, which lets only one member at a time be absent on purpose.
#
# A full database rejects leases and puts, so etcd's own lock fails exactly when members must restart or defragment. It
# still accepts changes to roles, even with authentication disabled (etcd server/etcdserver/apply.go, applierV3Capped).
# A claim is therefore an empty role, CLAIM_PREFIX followed by PURPOSE-TIME.SERIAL-HOST. No name is used twice.
# effects/cluster_lock.sh has the protocol.

readonly CLAIM_PREFIX=bundlegen-lock-
readonly CLAIM_EXPIRY_SECONDS=120 # This is also how long a host has to shut down after --before-reboot.

# What fetch_lock_claims has found.
OWN_CLAIMS=()   # The claims of this host, including those that earlier runs have left.
OTHER_CLAIMS=() # The claims of other hosts.
LOCK_HOLDER=''  # The host of the last of those, or nothing.
LOCK_PURPOSE='' # Its kind of stop, or `rebooting` once its member has been stopped for a reboot.
LOCK_TIME=''    # The time on its clock when it made that claim.
LOCK_ADDRESS='' # The member that has answered. It gets the next requests too.

# Reads the claims through Raft, so that the result has every claim that was made before.
# Arguments: the addresses of the members to ask, one after the other. The one that answered last is asked first.
# Globals: sets the variables above.
# Returns: 1 if none answers.
fetch_lock_claims() {
  local address index role pattern="^${CLAIM_PREFIX}([a-z_]+)-([0-9]{1,12})\\.[0-9.]+-([A-Za-z0-9._-]{1,253})\$"
  OWN_CLAIMS=() OTHER_CLAIMS=() LOCK_HOLDER='' LOCK_PURPOSE='' LOCK_TIME=''
  for address in ${LOCK_ADDRESS:+"${LOCK_ADDRESS}"} "$@" ''; do
    LOCK_ADDRESS=${address}
    [[ -n ${address} ]] || return 1
    if etcd_post_json "${address}" /v3/auth/role/list '{}'; then
      break
    fi
  done
  for ((index = 0; ; index++)); do
    role=${JSON_FIELDS[roles.${index}]-}
    [[ -n ${role} ]] || return 0
    [[ ${role} =~ ${pattern} ]] || continue
    if [[ ${BASH_REMATCH[3]} == "${CONF[HOST]}" ]]; then
      OWN_CLAIMS+=("${role}")
    else
      OTHER_CLAIMS+=("${role}")
      LOCK_PURPOSE=${BASH_REMATCH[1]} LOCK_TIME=${BASH_REMATCH[2]} LOCK_HOLDER=${BASH_REMATCH[3]}
    fi
  done
}

# Does the same as fetch_lock_claims, through the local member or else any other.
fetch_lock_claims_anywhere() {
  local member
  local -a candidates=("${CONF[ADDRESS]}")
  for member in "${OTHER_MEMBERS[@]}"; do
    candidates+=("${MEMBER_ADDRESS[${member}]}")
  done
  fetch_lock_claims "${candidates[@]}"
}

# Tests whether the fetched claim is that of a reboot which has ended, because the member is part of the quorum again.
has_lock_holder_rebooted() {
  [[ ${LOCK_PURPOSE} == rebooting && ${#OTHER_CLAIMS[@]} == 1 && -n ${MEMBER_ADDRESS[${LOCK_HOLDER}]-} ]] \
    && has_current_data "${MEMBER_ADDRESS[${LOCK_HOLDER}]}"
}

# Tests whether the fetched claim seems too young to have expired. The hosts' clocks may differ, so this can choose a
# message or a wait, but must never end a claim.
is_claim_recent() {
  local now claimed_at
  get_epoch_seconds now
  parse_number claimed_at "${LOCK_TIME}" \
    && ((now - claimed_at < CLAIM_EXPIRY_SECONDS && claimed_at - now < CLAIM_EXPIRY_SECONDS))
}

# Tests whether a claim of this host permits a reboot that is still to come: it was made since the last boot, and less
# than CLAIM_EXPIRY_SECONDS ago. Only this host's own clock is involved.
# Arguments: the claim.
is_reboot_pending() {
  local claim=$1 claimed_at now uptime
  [[ ${claim} =~ ^${CLAIM_PREFIX}reboot-([0-9]+) ]] && parse_number claimed_at "${BASH_REMATCH[1]}" || return 1
  get_epoch_seconds now
  get_uptime_seconds uptime
  ((now - claimed_at <= uptime && now - claimed_at < CLAIM_EXPIRY_SECONDS))
}

# Prints who holds the lock according to the fetched claims, and why.
describe_lock_holder() {
  case ${LOCK_PURPOSE} in
    reboot | rebooting) printf '%s holds the cluster lock for a reboot' "${LOCK_HOLDER}" ;;
    maintenance) printf '%s holds the cluster lock for maintenance' "${LOCK_HOLDER}" ;;
    *) printf '%s holds the cluster lock to stop or restart its member' "${LOCK_HOLDER}" ;;
  esac
}
