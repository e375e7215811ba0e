# shellcheck shell=bash
# The vocabulary of decision tables. It is appended to an installer in place of the call of main.
#
# The cluster has the members m1, m2 and m3, and this host is m1. Member mN has the ID N and the address 10.0.0.N.
# shellcheck disable=SC2004,SC2016,SC2034,SC2123,SC2154,SC2317,SC2329

declare -A IS_STUBBED=() MEMBER_STATE # A control plane has no table of the members' states.

# Replaces the body of a function. A misspelled or renamed function fails the test.
stub() {
  declare -F "$1" > /dev/null || echo "$1 is not a function of the installer" >&2
  eval "$1() { $2; }"
  IS_STUBBED[$1]=yes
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

# Makes a function succeed for only one first argument, such as an address. Arguments: that argument, the function.
only_for() { stub "$2" "[[ \$1 == ${1@Q} ]]"; }

# Makes a function print a text.
prints() { stub "$1" "printf %s ${2@Q}"; }

# Makes functions add their names to the outcome.
spy() {
  local name
  for name in "$@"; do stub "${name}" "printf '${name} ' >&3"; done
}

# Makes a function add its arguments to the outcome, with paths relative to the table's directory.
spy_arguments() { stub "$1" 'show "$@"'; }

# Adds words to the outcome.
show() { printf '%s ' "${@#"${PWD}/"}" >&3; }

# Makes a guard refuse.
refusing() { stub "$1" 'refuse stub'; }

# Makes a function return one status after another, and then the last one. Arguments: the function, the statuses.
returns() {
  stub "$1" "local statuses=(${*:2}); return \${statuses[calls_of_$1++]-${*: -1}}"
  printf -v "calls_of_$1" 0
}

# Stubs what these functions call, except each other, core/, die_* and existing stubs. Predicates answer no, and all
# other functions succeed. No effect is added to the outcome until `spy` names it.
isolate() {
  local name IFS=$' \n;()"'
  given "${SPIED_EFFECTS[@]}"
  set -f
  for name in $(declare -f "$@"); do
    if [[ ${name} != *_* || ${name} == *[!a-z0-9_]* ]] || ! declare -F "${name}" > /dev/null; then continue; fi
    if [[ -v IS_STUBBED[${name}] || ${name} == die_* || " $* ${CORE_FUNCTIONS} " == *" ${name} "* ]]; then continue; fi
    if [[ ${name} == @(is|has|can|needs|uses|was)_* ]]; then without "${name}"; else given "${name}"; fi
  done
  set +f
}

# Defines programs that only add their names to the outcome.
spy_programs() {
  local name
  for name in "$@"; do eval "${name}() { show ${name}; }"; done
}

# Defines programs that succeed without doing anything.
given_programs() {
  local name
  for name in "$@"; do eval "${name}() { :; }"; done
}

# Makes real programs available. Name only those that change nothing, because mutants run them too.
real_programs() {
  local name
  for name in "$@"; do eval "${name}() { command -p ${name} \"\$@\"; }"; done
}

# Creates files that contain their own paths, and directories for paths that end in a slash. All rows share them.
files() {
  local path paths=("${@/#/./}")
  command -p mkdir -p -- "${paths[@]%/*}"
  for path in "$@"; do [[ ${path} == */ ]] || echo "${path}" > "./${path}"; done
}

# Sets the free space of every file system, in KiB.
free_kib() {
  eval "df() { printf 'Avail\n%d\n' $(($1)); }"
  real_programs tail tr
}

# Connects standard input to a terminal, at which the user declines every confirmation.
declining() {
  exec < /dev/ptmx
  stub ask_for_confirmation 'show declined; exit 0'
}

# Answers every prompt that a function shows on /dev/tty. Arguments: the function, the answer.
typing() {
  local definition
  definition=$(declare -f "$1")
  definition=${definition//'< /dev/tty'/<<< ${2@Q}}
  eval "${definition//'> /dev/tty'/}"
}

# Runs preflight checks, and adds their worst verdict to the outcome unless they pass.
check() {
  run_checks "$@"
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

# Runs each scenario in a subshell, and prints one outcome for each. No program can be started, and no signal sent.
# Arguments: the setup that all scenarios share, the call. The scenarios are on standard input, each ending in a NUL.
run_table() {
  local key scenario table_call=$2 row_output row_status
  PATH=/nonexistent
  for key in "${!CONF_SHAPES[@]}"; do CONF[${key}]=''; done
  CONF+=([HOST]=m1 [ADDRESS]=10.0.0.1 [CLIENT_PORT]=2379 [PEER_PORT]=2380 [OPERATION]=configure)
  CONF+=([DATA_DIR]=${PWD}/data [STATE_DIR]=${PWD}/state)
  HOST_STATE_DIR=${PWD}/state LOCAL_WAL_DIR=${PWD}/data/member/wal POD_MANIFEST=${PWD}/etcd.yaml
  JOURNAL_ENTRIES=()
  spy_programs kill
  given_programs sleep
  given log_info log_error
  stub retry '"${@:3}"'
  # These are defined directly, because the installers of earlier releases lack them.
  run_detached() { "${@:2}"; }
  is_path_blocked() { false; }
  IS_STUBBED+=([run_detached]=yes [is_path_blocked]=yes)
  stub warn "printf 'warning ' >&3"
  stub read_journal_entry 'read_stub_journal "$2"'
  stub has_journal_entry 'read_stub_journal "$2" > /dev/null'
  eval "$1"
  [[ -z ${MEMBER_LIST-} ]] || load_stub_member_list
  set +e
  while IFS= read -r -d '' scenario; do
    row_output=$(
      exec 3>&1 2>&1 > /dev/null < /dev/null
      ulimit -t 2 # A planted bug can cause an endless loop.
      set -e
      eval "${scenario}"
      eval "${table_call}"
    )
    row_status=$?
    printf %s "${row_output//$'\n'/ }"
    case ${row_status} in
      0) echo ;;
      "${EXIT_PREFLIGHT}") echo refused ;;
      "${EXIT_WRONG_HOST}") echo wrong-host ;;
      "${EXIT_FAILED}") echo failed ;;
      "${EXIT_USAGE}") echo usage ;;
      "${EXIT_DAMAGED}") echo damaged ;;
      "${EXIT_UNHEALTHY}") echo unhealthy ;;
      "${EXIT_LOCKED}") echo locked ;;
      *) echo "status ${row_status}" ;;
    esac
  done
}
