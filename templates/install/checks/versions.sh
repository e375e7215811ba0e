# shellcheck shell=bash
# May the new etcd follow what runs? Each member is asked, because the name of an image may say anything.

readonly ETCD_VERSION_PATTERN='3\.(0|[1-9][0-9]{0,2})\.(0|[1-9][0-9]{0,3})'
# By minor of etcd 3, the least patch release before it (source: bundlegen/plan/operations/upgrade_path.py).
declare -rA MIN_PATCH_BEFORE_UPGRADE=([6]=26 [7]=11)

declare -A MEMBER_VERSIONS=() # NAME: the version of etcd that this member runs
ETCD_CLUSTER_VERSION=''       # the version that the cluster as a whole has reached

# ADDRESS VARIABLE: sets ETCD_CLUSTER_VERSION as well.
query_etcd_version() {
  etcd_request "$1" GET /version && parse_json "${HTTP_BODY}" || return 1
  [[ ${JSON_FIELDS[etcdserver]-} =~ ^${ETCD_VERSION_PATTERN}$ && ${JSON_FIELDS[etcdcluster]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1
  ETCD_CLUSTER_VERSION=${JSON_FIELDS[etcdcluster]}
  printf -v "$2" '%s' "${JSON_FIELDS[etcdserver]}"
}

# VERSION
get_etcd_minor() {
  local rest=${1#3.}
  printf '%s' "${rest%%.*}"
}

# IMAGE: the version in its tag.
get_image_version() {
  local tag=${1##*:}
  [[ ${tag#v} =~ ^(${ETCD_VERSION_PATTERN}) ]] && printf '%s' "${BASH_REMATCH[1]}"
}

placed_version() {
  local image
  image=$(manifest_image "${POD_MANIFEST}" 2> /dev/null) && get_image_version "${image}"
}

# Would a bundle that is no upgrade make one that was skipped?
has_skipped_minor_upgrade() {
  local image placed wanted
  is_live_system && [[ ${TASK} == @(configure|trust|trust_now) ]] && placed=$(placed_version) || return 1
  get_etcd_image image
  wanted=$(get_image_version "${image}") && [[ $(get_etcd_minor "${wanted}") != "$(get_etcd_minor "${placed}")" ]]
}

# An interrupted run of this bundle has made these checks already.
is_starting_upgrade() {
  is_etcd_restart_needed && ! { has_interrupted_transaction && has_journal_entry "${HOST_STATE_DIR}/transaction" version; }
}

# Needs check_quorum.
check_versions() {
  local member name is patch cluster wanted tag=${CONF[ETCD_IMAGE]##*:} untold='' old=''
  is_starting_upgrade || return 0
  MEMBER_VERSIONS=() ETCD_CLUSTER_VERSION=''
  [[ ${QUORUM_STATE} == none ]] || for member in "${MEMBERS[@]}"; do
    name=${member%%=*}
    # this one may be away: a new kubelet does not start with its former configuration
    if query_etcd_version "${member#*=}" is || { [[ ${name} == "${CONF[HOST]}" ]] && is=$(placed_version); }; then
      MEMBER_VERSIONS[${name}]=${is}
    elif [[ ${name} != "${CONF[HOST]}" ]] || ! has_interrupted_transaction; then
      untold+=" ${name}"
    fi
  done
  if [[ -n ${untold} || -z ${ETCD_CLUSTER_VERSION} ]]; then
    fail_check "the cluster does not serve, or members do not say which etcd they run:${untold:- all}" "See why: ${CONF[HEALTH_COMMAND]} --cluster"
    return 0
  fi
  cluster=$(get_etcd_minor "${ETCD_CLUSTER_VERSION}")
  wanted=${cluster}
  ! is=$(get_image_version "${tag}") || wanted=$(get_etcd_minor "${is}")
  for name in "${!MEMBER_VERSIONS[@]}"; do
    is=$(get_etcd_minor "${MEMBER_VERSIONS[${name}]}") patch=${MEMBER_VERSIONS[${name}]##*.}
    ((wanted <= cluster || is != cluster || patch >= ${MIN_PATCH_BEFORE_UPGRADE[${wanted}]:-0})) || old+=" ${name} runs ${MEMBER_VERSIONS[${name}]};"
  done
  if ((wanted < cluster || wanted > cluster + 1)); then
    fail_check "the cluster is at etcd ${ETCD_CLUSTER_VERSION}, and ${tag} may not follow" "etcd goes up by one minor version at a time, and never down."
  elif [[ -n ${old} ]]; then
    fail_check "etcd 3.${wanted} may follow only 3.${cluster}.${MIN_PATCH_BEFORE_UPGRADE[${wanted}]} or later:${old%;}" "Upgrade all members to that first."
  fi
  pass_check_by_default versions "the cluster is at etcd ${ETCD_CLUSTER_VERSION}, and ${tag} may follow"
}

# All members tell the same.
check_alarms() {
  local member address=${CONF[ADDRESS]}
  is_starting_upgrade && [[ ${QUORUM_STATE} != none ]] || return 0
  for member in "${OTHER_MEMBERS[@]}"; do
    [[ ${MEMBER_STATE[${CONF[HOST]}]-} != silent || ${MEMBER_STATE[${member%%=*}]-} != healthy ]] || address=${member#*=}
  done
  if ! has_no_alarm "${address}"; then
    fail_check "etcd must have no alarm, and a member says: ${ALARM}" "Solve that first: see ${CONF[HEALTH_COMMAND]}."
  elif fetch_etcd_status "${address}" && [[ ${JSON_FIELDS[downgradeinfo.enabled]-} == true ]]; then
    fail_check "a downgrade of the cluster is under way" "Let it end, or cancel it: etcdctl downgrade cancel"
  fi
}

# Needs check_versions.
check_leader() {
  local name left=''
  [[ -n ${MEMBER_VERSIONS[${CONF[HOST]}]-} ]] && has_known_leader "${CONF[ADDRESS]}" && [[ ${JSON_FIELDS[leader]} == "${JSON_FIELDS[header.member_id]-}" ]] || return 0
  for name in "${!MEMBER_VERSIONS[@]}"; do
    [[ ${name} == "${CONF[HOST]}" || ${MEMBER_VERSIONS[${name}]} != "${MEMBER_VERSIONS[${CONF[HOST]}]}" ]] || left+=" ${name}"
  done
  [[ -z ${left} ]] || warn_check "this member leads, and these have not been upgraded yet:${left}" \
    "Upgrade this one last: then the leader changes only once."
}
