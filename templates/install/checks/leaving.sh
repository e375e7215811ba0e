# shellcheck shell=bash
# Members that leave: who is meant, and can the others do without them?

readonly MANUAL_REMOVAL_HINT='Take out the one that is meant (etcdctl member remove), and run this again.'
readonly NO_MEMBER_LIST_ERROR='no member serves that could tell the member list'

# NAME VARIABLE: the id of this former member, or nothing. The name decides, because the address may have changed; who has never started has none.
find_former_member_id() {
  local one url found=''
  url=$(peer_url "$(member_address "$1" "${CONF[MEMBERS_BEFORE]}")")
  for one in "${MEMBER_IDS[@]}"; do
    [[ ${MEMBER_NAME_BY_ID[${one}]-} == "$1" || ${PEER_URL_BY_ID[${one}]} == "${url}" ]] || continue
    if [[ -n ${found} ]]; then
      printf -v MEMBER_CHANGE_ERROR 'etcd lists two members that may be %s: %x (%s) and %x (%s)' "$1" "${found}" "${PEER_URL_BY_ID[${found}]}" "${one}" "${PEER_URL_BY_ID[${one}]}"
      return 1
    fi
    found=${one}
  done
  # another one may have its address by now
  [[ -z ${found} || ${MEMBER_NAME_BY_ID[${found}]-$1} == "$1" ]] || found=''
  printf -v "$2" '%s' "${found}"
}

UNREACHABLE_MEMBER_IDS=()    # of those that find_unreachable_members has found in the list, and that do not answer
REACHABLE_LEAVING_MEMBERS='' # those that do

# "NAME ...": fails with WHY if it is not clear who is meant.
find_unreachable_members() {
  local name id address
  UNREACHABLE_MEMBER_IDS=() REACHABLE_LEAVING_MEMBERS=''
  for name in $1; do
    find_former_member_id "${name}" id || return 1
    [[ -n ${id} ]] || continue
    address=$(address_of_url "${PEER_URL_BY_ID[${id}]}")
    probe_members "it=${address}"
    # one that hangs still shows its certificate
    if [[ ${MEMBER_STATE[it]} != silent || -n $(fetch_server_certificate "${address}" "${CONF[PEER_PORT]}") ]]; then
      REACHABLE_LEAVING_MEMBERS+=" ${name} (${address})"
    else
      UNREACHABLE_MEMBER_IDS+=("${id}")
    fi
  done
}

list_other_leaving_hosts() {
  local name
  for name in ${CONF[REMOVES]}; do
    [[ ${name} == "${CONF[HOST]}" ]] || printf '%s\n' "${name}"
  done
}

# Who leaves too, and whose host is gone, is removed first, because it counts for the quorum.
check_leaving() {
  local member id earlier=" ${CONF[REMOVES]} "
  local -a stay=()
  for member in ${CONF[MEMBERS_BEFORE]}; do
    [[ ${earlier} == *" ${member%%=*} "* ]] || stay+=("${member}")
  done
  if [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf || -n $(list_etcd_pids) ]] && ! is_same_member_installed && ! has_interrupted_transaction; then
    fail_check "what runs here was not installed as this cluster's ${CONF[HOST]}" "Run this bundle on its own host, after that of ${CONF[AFTER_CHANGE]:-create}."
  elif ! can_change_membership "${CONF[MEMBERS_BEFORE]}" "${stay[@]}"; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  elif ! find_unreachable_members "$(list_other_leaving_hosts)"; then
    fail_check "${MEMBER_CHANGE_ERROR}" "${MANUAL_REMOVAL_HINT}"
  elif ! find_own_member_id id && find_member_id "${LOCAL_PEER_URL}" id; then
    fail_check "etcd lists another ${CONF[HOST]} than the one whose data is here; it runs elsewhere" \
      "Run this bundle there. To remove what is left here: ${INSTALLED_COMMAND} uninstall"
  else
    # who leaves before this one has a bundle for that, unless it is gone
    for member in ${earlier%%" ${CONF[HOST]} "*}; do
      [[ ${REACHABLE_LEAVING_MEMBERS} != *" ${member} ("* ]] || fail_check "${member} must leave before this one, and is still a member" "Run ${member}.run on its host first."
    done
  fi
}

MEMBER_LIST_SOURCE='' # the address of a member that serves, and has told the list

# NAME=ADDRESS...: of the first of these that serves.
read_member_list_from_any() {
  local member
  probe_members "$@"
  for member in "$@"; do
    MEMBER_LIST_SOURCE=${member#*=}
    [[ ${MEMBER_STATE[${member%%=*}]} != healthy ]] || ! fetch_member_list "${MEMBER_LIST_SOURCE}" || return 0
  done
  return 1
}

# Who is removed by another host must not run any more.
check_gone() {
  has_members_to_remove || return 0
  if ! read_member_list_from_any "${MEMBERS[@]}"; then
    fail_check "${NO_MEMBER_LIST_ERROR}" "$(print_no_quorum_hint)"
  elif ! find_unreachable_members "$(list_other_leaving_hosts)"; then
    fail_check "${MEMBER_CHANGE_ERROR}" "${MANUAL_REMOVAL_HINT}"
  elif [[ -n ${REACHABLE_LEAVING_MEMBERS} ]]; then
    fail_check "these members answer, so they are not gone:${REACHABLE_LEAVING_MEMBERS}" \
      "Switch off a host that hangs. Otherwise bundlegen withdraw SPEC, and build without --by."
  fi
}
