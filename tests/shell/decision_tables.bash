# shellcheck shell=bash
# The vocabulary of decision tables. It is appended to an installer in place of the call of main.
#
# The cluster has the members m1, m2 and m3, and this host is m1. Member mN has the ID N and the address 10.0.0.N.
# shellcheck disable=SC2004,SC2016,SC2034,SC2123,SC2154,SC2317,SC2329

# Replaces the body of a function. A misspelled or renamed function fails the test.
stub() {
  declare -F "$1" > /dev/null || echo "$1 is not a function of the installer" >&2
  eval "$1() { $2; }"
}

# Makes functions succeed.
given() {
  local name
  for name in "$@"; do stub "${name}" 'return 0'; done
}

# Makes functions fail.
without() {
  local name
  for name in "$@"; do stub "${name}" 'return 1'; done
}

# Makes a function print a text.
prints() { stub "$1" "printf %s ${2@Q}"; }

# Makes functions add their names to the outcome.
spy() {
  local name
  for name in "$@"; do stub "${name}" "printf '${name} ' >&3"; done
}

# Runs a preflight check, and adds its verdict to the outcome unless it passes.
check() {
  run_checks "$1"
  if [[ ${CHECK_VERDICT[*]} == *failed* ]]; then
    printf 'refused ' >&3
  elif [[ ${CHECK_VERDICT[*]} == *warning* ]]; then
    printf 'warning ' >&3
  fi
}

# Adds the answer of a predicate to the outcome.
ask() {
  if "$@" > /dev/null; then printf 'yes ' >&3; else printf 'no ' >&3; fi
}

# Sets the bundle's members, which are all healthy.
members() {
  local name list=''
  CONF[INITIAL_CLUSTER]=''
  for name in "$@"; do
    list+="${name}=10.0.0.${name#m} " CONF[INITIAL_CLUSTER]+="${name}=https://10.0.0.${name#m}:2380,"
    MEMBER_STATE[${name}]=healthy
  done
  load_members "${list}"
  lists "$@"
}

# Sets etcd's member list. A name can have the suffixes +learner, +unstarted, +renamed, +moved and +new (another ID).
lists() {
  local entry name id address fields
  MEMBER_LIST=''
  for entry in "$@"; do
    name=${entry%%+*} id=${name#m} address=10.0.0.${id} fields=''
    [[ ${entry} != *+learner* ]] || fields+='"isLearner":true,'
    [[ ${entry} != *+renamed* ]] || name=other
    [[ ${entry} != *+moved* ]] || address=10.0.1.${id}
    [[ ${entry} != *+new* ]] || id=1${id}
    [[ ${entry} == *+unstarted* ]] || fields+="\"name\":\"${name}\",\"clientURLs\":[\"x\"],"
    MEMBER_LIST+=",{${fields}\"ID\":\"${id}\",\"peerURLs\":[\"https://${address}:2380\"]}"
  done
  MEMBER_LIST="{\"header\":{\"cluster_id\":\"77\"},\"members\":[${MEMBER_LIST#,}]}"
}

# Stands in for fetch_member_list. Parsing is slow, so the rows share the result for an unchanged list.
load_stub_member_list() {
  if [[ ${MEMBER_LIST} != "${LOADED_MEMBER_LIST-}" ]]; then
    LOADED_MEMBER_LIST=${MEMBER_LIST}
    parse_member_list "${MEMBER_LIST}"
  fi
}

# Makes members unreachable.
down() {
  local name
  for name in "$@"; do MEMBER_STATE[${name}]=silent; done
}

# Sets the IDs in the local WAL. Arguments: the cluster ID, the member ID.
wal_of() {
  stub read_local_wal_identity "WAL_CLUSTER_ID=$1 WAL_MEMBER_ID=$2"
  given has_wal
}

# Sets the entries that every journal has, such as `joins` or `gone 1`.
journal() {
  JOURNAL_ENTRIES=("$@")
}

read_stub_journal() {
  local entry
  for entry in "${JOURNAL_ENTRIES[@]}"; do
    if [[ "${entry} " == "$1 "* ]]; then
      printf '%s' "${entry#* }"
      return 0
    fi
  done
  return 1
}

# Runs each scenario in a subshell, and prints one outcome for each. No program can be started.
# Arguments: the setup that all scenarios share, the call, then the scenarios.
run_table() {
  local key scenario
  PATH=/nonexistent
  for key in "${!CONF_SHAPES[@]}"; do CONF[${key}]=''; done
  CONF+=([HOST]=m1 [ADDRESS]=10.0.0.1 [CLIENT_PORT]=2379 [PEER_PORT]=2380 [OPERATION]=configure)
  CONF+=([DATA_DIR]=${PWD}/data [STATE_DIR]=${PWD}/state)
  HOST_STATE_DIR=${PWD}/state LOCAL_WAL_DIR=${PWD}/data/member/wal POD_MANIFEST=${PWD}/etcd.yaml
  JOURNAL_ENTRIES=()
  given log_info log_error
  stub retry '"${@:3}"'
  stub warn "printf 'warning ' >&3"
  stub read_journal_entry 'read_stub_journal "$2"'
  stub has_journal_entry 'read_stub_journal "$2" > /dev/null'
  eval "$1"
  [[ -z ${MEMBER_LIST-} ]] || load_stub_member_list
  set +e
  for scenario in "${@:3}"; do
    (
      set -e
      eval "${scenario}"
      eval "$2"
    ) 3>&1 > /dev/null
    case $? in
      0) echo ;;
      "${EXIT_PREFLIGHT}") echo refused ;;
      "${EXIT_WRONG_HOST}") echo wrong-host ;;
      "${EXIT_FAILED}") echo failed ;;
      *) echo "status $?" ;;
    esac
  done
}
