# shellcheck shell=bash
# The comparison of the installed bundle with etcd's own member list.
#
# A control plane may have missed changes, and the ConfigMap belongs to the whole cluster. So the endpoints may only
# ever move toward etcd's list.

# load_live_members sets these variables.
ABSENT_MEMBERS=()  # The members of the bundle that etcd does not list.
EXTRA_ADDRESSES=() # The addresses of the started members that the bundle neither has nor removes.

# Asks the members for their list, and compares it with MEMBERS.
# Globals:
#   Sets ABSENT_MEMBERS and EXTRA_ADDRESSES.
# Returns:
#   1 if no member with quorum answers.
load_live_members() {
  local name
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/cluster/member/list '{"linearizable": true}' "${MEMBERS[@]}"
  for name in "${MEMBERS[@]}"; do
    if [[ ${HTTP_STATUS_BY_MEMBER[${name}]} == 200 ]] && parse_json "${HTTP_BODY_BY_MEMBER[${name}]}" \
      && [[ -n ${JSON_FIELDS['members.0.id']-} ]]; then
      compare_member_list
      return 0
    fi
  done
  return 1
}

# Compares the member list in JSON_FIELDS with MEMBERS. A member may advertise names besides its address.
# Globals:
#   Sets ABSENT_MEMBERS and EXTRA_ADDRESSES.
compare_member_list() {
  local index field name addresses is_known all_addresses=' ' removed_addresses
  removed_addresses=" $(list_addresses_before_removal) "
  ABSENT_MEMBERS=() EXTRA_ADDRESSES=()
  for ((index = 0; ; index++)); do
    [[ -n ${JSON_FIELDS[members.${index}.id]-} ]] || break
    addresses=' ' is_known=no
    for field in "${!JSON_FIELDS[@]}"; do
      if [[ ${field} == members.${index}.*urls.* && ${JSON_FIELDS[${field}]} =~ ^https?://[][0-9A-Za-z.:_-]+$ ]]; then
        addresses+="$(address_of_url "${JSON_FIELDS[${field}]}") "
      fi
    done
    all_addresses+=${addresses}
    for name in "${MEMBERS[@]}"; do
      if [[ ${addresses} == *" ${MEMBER_ADDRESS[${name}]} "* ]]; then
        is_known=yes
      fi
    done
    for name in ${addresses}; do
      if [[ ${removed_addresses} == *" ${name} "* ]]; then
        is_known=yes
      fi
    done
    if [[ ${is_known} == no && -n ${JSON_FIELDS[members.${index}.clienturls.0]-} ]]; then
      read -r -a EXTRA_ADDRESSES <<< "${EXTRA_ADDRESSES[*]} ${addresses}"
    fi
  done
  for name in "${MEMBERS[@]}"; do
    if [[ ${all_addresses} != *" ${MEMBER_ADDRESS[${name}]} "* && ${HTTP_STATUS_BY_MEMBER[${name}]} != 200 ]]; then
      ABSENT_MEMBERS+=("${name}")
    fi
  done
}

# Prints the addresses of the members in the bundle that preceded the installed one, if that one removes members. The
# API servers may give those up before etcd does.
list_addresses_before_removal() {
  local dir text pattern=$'\n'"file ([0-9]+) [0-7]+ [0-9a-f]{64} ${CONF[STATE_DIR]}/bundle/bundle.conf"$'\n'
  local -a names
  local -A addresses=()
  [[ $(installed_conf_value OPERATION) == remove ]] || return 0
  for dir in $(list_generations); do
    read_text "${dir}/journal" text
    if [[ ${text} =~ ${pattern} ]]; then
      parse_host_list "$(installed_conf_value MEMBERS "${dir}/kept/${BASH_REMATCH[1]}")" names addresses
      printf '%s' "${addresses[*]}"
      return 0
    fi
  done
}

# Prints how the installed bundle differs from etcd's list. Call load_live_members first.
# Arguments:
#   Optionally, the URLs that a link would replace, one per line, to leave out the differences that they have too.
# Returns:
#   1 if there is no such difference.
describe_outdated_members() {
  local url_list=${1-} url name address current=' '
  for url in ${url_list}; do
    current+="$(address_of_url "${url}") "
  done
  for name in "${ABSENT_MEMBERS[@]}"; do
    if [[ ${current} != *" ${MEMBER_ADDRESS[${name}]} "* ]]; then
      printf 'the installed bundle has %s, which is not a member of etcd' "$(format_member "${name}")"
      return 0
    fi
  done
  for address in "${EXTRA_ADDRESSES[@]}"; do
    if (($# == 0)) || [[ ${current} == *" ${address} "* ]]; then
      printf 'etcd has a member at %s, which the installed bundle lacks' "${address}"
      return 0
    fi
  done
  return 1
}

# Prints what to do about a bundle that differs from etcd's list.
print_outdated_bundle_hint() {
  printf 'Finish the newest change on the members. Then run its bundle on this host, and follow its steps.\n'
  printf 'If the members were changed without bundlegen, first correct cluster.yaml, and build a change.'
}
