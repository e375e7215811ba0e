# shellcheck shell=bash
# The preflight: what kubeadm will check, in seconds and in words, and what would do harm here.

readonly CHECKS=(check_root check_tools check_architecture check_systemd check_clock check_hostname check_member check_history check_api_server
  check_trust check_kubeadm check_kubelet check_runtime check_swap check_forwarding check_endpoint check_images check_etcd)
readonly MANDATORY_CHECKS=' root member api-server '

# require_ignorable_check NAME: --ignore takes each of these that does not protect this host from harm.
require_ignorable_check() {
  local -a names=("${CHECKS[@]#check_}")
  names=("${names[@]//_/-}")
  [[ " ${names[*]} " == *" $1 "* ]] || die_usage "--ignore knows no check \"$1\"; there are: ${names[*]}"
  [[ ${MANDATORY_CHECKS} != *" $1 "* ]] || die_usage "the check $1 protects this host from harm and cannot be ignored"
}

run_preflight() {
  local -a names=("${CHECKS[@]#check_}")
  clear_verdicts
  run_checks "${names[@]//_/-}"
}

do_preflight() {
  locate_image_archives
  run_preflight
  report_preflight
}

# has_api_server_manifest: is this host a control plane already?
has_api_server_manifest() {
  [[ -f ${API_MANIFEST} ]]
}

# check_hostname: the node is called as the bundle says, whatever the host calls itself.
check_hostname() {
  local name
  name=$(host_name)
  if [[ ${name,,} == "${CONF[HOST]}" || ${name,,} == "${CONF[HOST]}".* ]]; then
    record_verdict hostname ok "this host is called ${name}"
  else
    record_verdict hostname warning "this host is called ${name:-nothing}, and its node will be called ${CONF[HOST]}" \
      "Its address is right, so this is only a reminder."
  fi
}

# check_member: kubeadm refuses such a host, and its kubelet runs static Pods alone.
check_member() {
  local path found=''
  for path in "${CONF[STATIC_POD_MANIFEST]}" "${CONF[KUBELET_DROPIN]}"; do
    [[ ! -e ${path} ]] || found+=" ${path}"
  done
  if [[ -n ${found} ]]; then
    record_verdict member failed "this host runs etcd, or has run it:${found}" \
      "A control plane on external etcd is a machine of its own. If no member is to be here any more, uninstall it first, with its own bundle."
  else
    record_verdict member ok "no etcd runs here"
  fi
}

# check_history: what is installed here must be of this cluster, and older.
check_history() {
  local folder here number
  for folder in "${HOST_STATE_DIR%/*}"/*/bundle; do
    [[ ! -d ${folder} || ${folder} -ef ${HOST_STATE_DIR}/bundle ]] || {
      folder=${folder%/bundle}
      record_verdict history failed "this host belongs to the cluster ${folder##*/}" "Take away first what is installed: bash ${folder}/bundle/install.sh uninstall"
      return 0
    }
  done
  if ! here=$(installed_conf_value CHANGE) || ! number=$(installed_conf_value CHANGE_NUMBER); then
    record_verdict history ok "no change is installed here"
  elif ((number > CONF[CHANGE_NUMBER])); then
    record_verdict history failed "this bundle is of ${CONF[CHANGE]}, and the newer ${here} is installed here" \
      "Run the bundle of the newest change. To go back on this host: bash ${CONF[STATE_DIR]}/bundle/install.sh rollback"
  else
    record_verdict history ok "${here} is installed here"
  fi
}

# get_api_server_etcd_endpoints: the endpoints that the API server here was started with, or will be, a line each.
get_api_server_etcd_endpoints() {
  local pid servers
  pid=$(get_api_server_pid)
  servers=$({ tr '\0' '\n' < "/proc/${pid:-none}/cmdline" || cat -- "${API_MANIFEST}"; } 2> /dev/null | sed -n 's/^ *\(- \)\?--etcd-servers=//p') || true
  printf '%s\n' "${servers//,/$'\n'}"
}

# check_api_server: one that uses another etcd would lose it with these files.
check_api_server() {
  local member place known=no
  if ! has_api_server_manifest; then
    record_verdict api-server ok "no API server is here yet"
    return 0
  fi
  for member in "${MEMBERS[@]}"; do
    format_host_port "${member#*=}" "${CONF[CLIENT_PORT]}" place
    [[ $'\n'$(get_api_server_etcd_endpoints)$'\n' != *$'\n'"https://${place}"$'\n'* ]] || known=yes
  done
  # what was installed here before knows those of before
  if [[ ${known} == no && ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    record_verdict api-server failed "the API server here keeps its state in another etcd: $(get_api_server_etcd_endpoints | tr '\n' ' ')" \
      "Take this control plane out of its cluster first (kubeadm reset), or run this bundle on the host that it was made for."
  else
    record_verdict api-server ok "the API server here uses this etcd"
  fi
}

check_kubeadm() {
  local version is wanted config output=''
  read_minor_version "${CONF[KUBERNETES_VERSION]}" wanted
  if ! has_command kubeadm; then
    record_verdict kubeadm failed "kubeadm is not installed" "Install kubeadm ${CONF[KUBERNETES_VERSION]}."
    return 0
  fi
  kubeadm_version version
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  # kubeadm takes its own minor version and the one before
  if ! read_minor_version "${version}" is || ((is != wanted && is != wanted + 1)); then
    record_verdict kubeadm failed "kubeadm is ${version:-broken} and cannot be used for ${CONF[KUBERNETES_VERSION]}" "Install kubeadm ${CONF[KUBERNETES_VERSION]}."
  elif ((is >= 28)) && ! output=$(kubeadm config validate --config "${config}" 2>&1); then
    record_verdict kubeadm failed "kubeadm ${version} does not accept ${CONF[KUBEADM_CONFIG]}: ${output}" "Correct controlPlane.clusterConfiguration and build again."
  elif [[ ${output} == *'unknown field'* ]]; then
    record_verdict kubeadm warning "kubeadm ${version} ignores a part of ${CONF[KUBEADM_CONFIG]}: ${output}" "Correct controlPlane.clusterConfiguration and build again."
  else
    record_verdict kubeadm ok "kubeadm ${version}"
  fi
}

# check_kubelet: it must not be newer than the API server.
check_kubelet() {
  local text is wanted
  read_minor_version "${CONF[KUBERNETES_VERSION]}" wanted
  kubelet_version text
  if ! read_minor_version "${text}" is; then
    record_verdict kubelet failed "there is no working ${CONF[KUBELET_BINARY]}" "Install kubelet ${CONF[KUBERNETES_VERSION]}."
  elif ((is > wanted)); then
    record_verdict kubelet failed "kubelet is ${text#Kubernetes }, newer than ${CONF[KUBERNETES_VERSION]}" "Install kubelet ${CONF[KUBERNETES_VERSION]}."
  else
    record_verdict kubelet ok "${text}"
  fi
}

check_runtime() {
  if [[ -S ${CONF[RUNTIME_ENDPOINT]#unix://} ]]; then
    record_verdict runtime ok "the container runtime is at ${CONF[RUNTIME_ENDPOINT]}"
  else
    record_verdict runtime failed "no container runtime is at ${CONF[RUNTIME_ENDPOINT]}" \
      "Start it, or correct kubelet.containerRuntimeEndpoint in the specification and build again."
  fi
}

check_swap() {
  local -a lines
  mapfile -t lines < /proc/swaps
  if ((${#lines[@]} > 1)); then
    record_verdict swap failed "swap is on, and kubelet would refuse to start" "Switch it off: swapoff -a, and in /etc/fstab."
  else
    record_verdict swap ok "swap is off"
  fi
}

# check_forwarding: kubeadm demands it of every node.
check_forwarding() {
  local name=net.ipv4.ip_forward value=''
  [[ ${CONF[ADDRESS]} != *:* ]] || name=net.ipv6.conf.default.forwarding
  read -r value < "/proc/sys/${name//.//}" || true
  if [[ ${value} != 1 ]]; then
    record_verdict forwarding failed "this host does not forward packets (${name}), and kubeadm demands it" \
      "sysctl -w ${name}=1, and the same in a file in /etc/sysctl.d."
  else
    record_verdict forwarding ok "this host forwards packets"
  fi
}

# check_endpoint: without it `kubeadm init` waits for minutes, and leaves a control plane that is half made.
check_endpoint() {
  local config name first=${CONF[CONTROL_PLANES]%% *}
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  name=$(sed -n 's/^controlPlaneEndpoint: "\{0,1\}\([a-z0-9.-]*[a-z][a-z0-9.-]*\):.*/\1/p' -- "${config}")
  if [[ -z ${name} ]] || has_api_server_manifest || timeout "${REQUEST_TIMEOUT_SECONDS}" getent hosts "${name}" > /dev/null; then
    record_verdict endpoint ok "nodes find the API servers at ${name:-the address of ${first%%=*}}"
  else
    record_verdict endpoint failed "${name} is not known here, and all nodes reach the API servers by that name" \
      "Add it to DNS or, on every node, to /etc/hosts: ${first#*=} ${name}"
  fi
}

# check_images: kubeadm pulls what is not there.
check_images() {
  local config image missing='' found
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  ! has_check_problem kubeadm && ! has_check_problem runtime || return 0
  while read -r image; do
    found=0
    has_runtime_image "${image}" || found=$?
    ((found != 1)) || has_bundled_image "${image}" || missing+=" ${image}"
  done < <(kubeadm config images list --config "${config}" 2> /dev/null || true)
  if [[ -n ${missing} ]] && ! has_api_server_manifest; then
    record_verdict images warning "the runtime does not have:${missing}" \
      "kubeadm pulls them. Without a registry, import them ($(import_command)) or carry them in the bundle (\`images\`)."
  else
    record_verdict images ok "the images are there, or come with this bundle"
  fi
}

# check_etcd: `kubeadm init` refuses if a single member does not answer.
check_etcd() {
  local member name why key silent='' refused='' old='' answers=0 severity=failed
  get_pki_file client.key key
  if [[ ! -f ${key} ]]; then
    record_verdict etcd ok "etcd is asked once the keys are open"
    return 0
  fi
  query_member_versions
  for member in "${MEMBERS[@]}"; do
    name=${member%%=*} why=${MEMBER_ERRORS[${member%%=*}]-}
    if [[ -z ${why} ]]; then
      answers=$((answers + 1))
      [[ ! ${HTTP_BODY_BY_MEMBER[${name}]} =~ \"etcdserver\":\"([0-9]{1,3}(\.[0-9]{1,3}){2}) ]] || ! is_older "${BASH_REMATCH[1]}" "${CONF[LEAST_ETCD]}" \
        || old+=" ${name} (${BASH_REMATCH[1]})"
    elif [[ ${why} == @(verify*|alert*|*key*) ]]; then
      refused+=" ${name}: ${why};"
    else
      silent+=" ${name}: ${why};"
    fi
  done
  # an API server that runs needs one of them, and perhaps this very pair
  ! has_api_server_manifest || ((answers == 0)) || severity=warning
  if [[ -n ${refused} ]]; then
    record_verdict etcd failed "etcd does not take this host's new pair, or is another one:${refused%;}" \
      "See that the members have run their newest bundles, of the same store as this one."
  elif [[ -n ${silent} ]]; then
    record_verdict etcd "${severity}" "no answer from${silent%;}" "kubeadm needs every member. Run the bundles of the members first; if they run, look for a firewall."
  elif [[ -n ${old} ]]; then
    record_verdict etcd failed "too old for kubeadm ${CONF[KUBERNETES_VERSION]}, which wants etcd ${CONF[LEAST_ETCD]}:${old}" \
      "Upgrade etcd first: set etcd.imageTag, build, and run the members' bundles."
  fi
  pass_check_by_default etcd "every member takes this host's new pair"
}

# is_older VERSION OTHER: of three numbers each.
is_older() {
  local -a one other
  local index
  IFS=. read -r -a one <<< "$1"
  IFS=. read -r -a other <<< "$2"
  for index in 0 1 2; do
    ((10#${one[index]} == 10#${other[index]})) || break
  done
  ((10#${one[index]} < 10#${other[index]}))
}

# require_preflight_pass: the preflight of an install.
require_preflight_pass() {
  run_preflight
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || die "${EXIT_PREFLIGHT}" "the preflight failed; nothing was changed" \
    "Correct what the errors above say, and run this again; \`--ignore NAME\` makes a check only warn."
}
