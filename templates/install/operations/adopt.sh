# shellcheck shell=bash
# adopt: a member that somebody else set up as kubeadm does. etcd goes on running, if it runs as this bundle would have it.

readonly BIRTH_FLAGS=' initial-cluster initial-cluster-state initial-cluster-token ' # which etcd reads only once

# The manifest stays, and counts as installed.
adopt_pod_manifest() {
  install_with_manifest_record "${POD_MANIFEST}"
}

# Names every difference but those of kubelet's configuration.
check_adoptable() {
  local made why pid
  if ((EUID != 0)); then
    pass_check_by_default adoptable "only root can see what runs here"
    return 0
  elif ! pid=$(etcd_found); then
    fail_check "no etcd serves clients at ${CONF[ADDRESS]}:${CONF[CLIENT_PORT]}" \
      "Start it first, or correct the address or the port in the specification."
    return 0
  fi
  create_private_dir
  made=${PRIVATE_TMP_DIR}/manifests/${POD_MANIFEST##*/}
  if ! why=$(generate_pod_manifest); then
    sanitize_line "${why}"
    fail_check "kubeadm does not make the manifest to compare with: ${SANITIZED_LINE}"
    return 0
  fi
  compare_flags "${pid}" "${made}"
  compare_data "${pid}"
  compare_image "${made}"
  has_bundle_ca_installed || differs "the CA in ${CA_FILE} is not the one that pki.ca names, or not the only one there"
  has_check_problem adoptable || compare_adopted_members
  pass_check_by_default adoptable "what runs here is what the specification says"
}

# Prints the process id of the etcd that serves at this host's address.
etcd_found() {
  local pid groups=''
  local -a words
  read_sockets
  find_listeners "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}"
  pid=${LISTENERS[0]-none}
  mapfile -d '' -t words 2> /dev/null < "/proc/${pid}/cmdline" || return 1
  read_text "/proc/${pid}/cgroup" groups
  [[ ${words[0]##*/} == etcd && (-O /proc/${pid} || ${groups} == */kubepods*) ]] && printf '%s' "${pid}"
}

differs() {
  sanitize_line "$1"
  fail_check "${SANITIZED_LINE}" "Correct the specification, or what runs here."
}

declare -A FLAGS=() # "found NAME" or "wanted NAME": value

# found|wanted WORD: Adds a flag, under its name since etcd 3.6, where some are feature gates.
note_flag() {
  local name=${2#--} value=true gate
  local -a gates=()
  [[ $2 == --[!=]* ]] || return 0
  [[ ${name} != *=* ]] || value=${name#*=}
  name=${name%%=*}
  [[ ${name} != experimental-?* ]] || name=${name#experimental-}
  if [[ ${name} == listen-*-urls ]]; then # in any order
    value=$(printf '%s\n' "${value//,/$'\n'}" | LC_ALL=C sort)
    value=${value//$'\n'/,}
  fi
  if [[ ${name} == feature-gates ]]; then
    IFS=, read -r -a gates <<< "${value}"
  elif [[ -n ${GATE_OF[${name}]-} ]]; then
    gates=("${GATE_OF[${name}]}=${value}")
  else
    FLAGS["$1 ${name}"]=${value}
  fi
  for gate in "${gates[@]}"; do
    FLAGS["$1 feature-gates=${gate%%=*}"]=${gate#*=}
  done
}

# PID MANIFEST
compare_flags() {
  local flag found wanted
  local -a names
  FLAGS=()
  # etcd takes flags from its environment too; UNSUPPORTED_ARCH is none
  while IFS= read -r -d '' flag; do
    [[ ${flag} =~ ^ETCD_([A-Z0-9_]+)=(.+)$ && ${BASH_REMATCH[1]} != UNSUPPORTED_ARCH ]] || continue
    flag=${BASH_REMATCH[1],,}
    note_flag found "--${flag//_/-}=${BASH_REMATCH[2]}"
  done < "/proc/$1/environ"
  while IFS= read -r -d '' flag; do
    note_flag found "${flag}"
  done < "/proc/$1/cmdline"
  while IFS= read -r flag; do
    note_flag wanted "${flag}"
  done < <(manifest_flags "$2")
  names=("${!FLAGS[@]}")
  while IFS= read -r flag; do
    found=${FLAGS["found ${flag}"]-unset} wanted=${FLAGS["wanted ${flag}"]-unset}
    # who listens everywhere is reached at the right address, too
    [[ ${flag}=${found} != listen-peer-urls=https://@(0.0.0.0|'[::]'):"${CONF[PEER_PORT]}" ]] || continue
    [[ ${BIRTH_FLAGS} != *" ${flag} "* && ${found} != "${wanted}" ]] || continue
    [[ ${flag} != listen-client-urls ]] || wanted+=' (etcd.listenOn)'
    differs "--${flag} is ${found}, and ${wanted} by the specification"
  done < <(printf '%s\n' "${names[@]#* }" | LC_ALL=C sort -u)
}

# PID: The manifest may mount another folder there, and later changes look for the data here.
compare_data() {
  local folder
  [[ ${FLAGS["found data-dir"]-} == "${CONF[DATA_DIR]}" ]] || return 0
  for folder in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    [[ /proc/$1/root${folder} -ef ${folder} ]] || differs "etcd has another folder mounted at ${folder} than this host"
  done
}

# MANIFEST
compare_image() {
  local found wanted
  if [[ ! -f ${POD_MANIFEST} ]]; then
    differs "there is no ${POD_MANIFEST}, so kubelet does not run this etcd as a static Pod"
    return 0
  fi
  found=$(manifest_image "${POD_MANIFEST}") wanted=$(manifest_image "$1")
  [[ ${found} == "${wanted}" ]] || differs "the image is ${found:-unknown}, and ${wanted} by the specification"
}

# All must serve, and etcd must list them and no others.
compare_adopted_members() {
  local member id KEY_SOURCE=bundle
  local -a OTHER_MEMBERS=("${MEMBERS[@]}")
  if ! has_bundle_keys; then
    pass_check_by_default adoptable "the members are asked once the keys are open"
  elif has_interrupted_transaction && is_journal_of_this_bundle "${HOST_STATE_DIR}/transaction"; then
    # this one may have a new certificate without its key at the moment
    pass_check_by_default adoptable "the members were asked before the interruption"
  elif ! can_add_member; then
    differs "${MEMBERSHIP_ERROR}"
  else
    for member in "${MEMBERS[@]}"; do
      { find_member_id "$(peer_url "${member#*=}")" id && [[ ${MEMBER_NAME_BY_ID[${id}]-} == "${member%%=*}" ]]; } \
        || differs "etcd does not list ${member%%=*} at ${member#*=}"
    done
  fi
}
