# shellcheck shell=bash
# The etcd of this host's member, which kubelet starts.

readonly POD_LOGS=/var/log/pods

ETCD_PIDS=()
ETCD_CONTAINERS=() # of each: POD/CONTAINER, by its cgroup. Another manifest is another Pod, another start another container

# etcd is known by its command line.
find_etcd_processes() {
  local process groups container pod='pod([0-9a-f]{32}|[0-9a-f]{8}([_-][0-9a-f]{4}){3}[_-][0-9a-f]{12})[^/]*/([^/[:space:]]+)'
  local -a words
  ETCD_PIDS=() ETCD_CONTAINERS=()
  for process in /proc/[0-9]*; do
    mapfile -d '' -t words 2> /dev/null < "${process}/cmdline" || continue
    [[ ${#words[@]} -gt 1 && ${words[0]##*/} == etcd ]] || continue
    [[ " ${words[*]} " == *" --data-dir=${CONF[DATA_DIR]} "* && " ${words[*]} " == *" --name=${CONF[HOST]} "* ]] || continue
    groups='' container=/${process#/proc/}
    read_text "${process}/cgroup" groups 2> /dev/null
    [[ ! ${groups} =~ ${pod} ]] || container=${BASH_REMATCH[1]}/${BASH_REMATCH[3]}
    # any user may call a process as etcd is called
    [[ -O ${process} || ${container} != /* ]] || continue
    ETCD_PIDS+=("${process#/proc/}") ETCD_CONTAINERS+=("${container}")
  done 2> /dev/null
}

list_etcd_pids() {
  find_etcd_processes
  ((${#ETCD_PIDS[@]} == 0)) || printf '%s\n' "${ETCD_PIDS[@]}"
}

# FILE: why etcd ended: the last of the worst lines in this log.
last_etcd_error() {
  local text found='' pattern
  # the runtime puts the time and the stream before each line; after a wrong flag come pages of help
  text=$(tail -c 65536 -- "$1" 2> /dev/null | sed -E 's/^[^ ]+ (stdout|stderr) [FP] //; /^Usage:/,$d') || return 1
  for pattern in '"level":"(fatal|panic)"|^panic:|^flag provided but not defined|^invalid value| C \| ' '"level":"error"| E \| ' '"error":"' .; do
    found=$(grep -a -E -e "${pattern}" <<< "${text}" | tail -n 1) && break
  done
  [[ -n ${found} ]] || return 1
  if parse_json "${found}"; then
    found=${JSON_FIELDS[msg]-}${JSON_FIELDS[error]+: ${JSON_FIELDS[error]}}
    found=${found//\\\"/\"}
  fi
  found=${found//[^[:print:]]/?}
  printf '%s' "${found:0:400}"
}
