# shellcheck shell=bash
# Command-line parsing. The help texts are in verbs/help.sh.

# Each row has three fields, separated by `|`:
#   1. The option, followed by the kind of its value if it takes one (see set_option_value).
#   2. The variable that receives the value, or VARIABLE=VALUE for an option that takes none.
#   3. The verbs that accept the option, or `all`.
readonly OPTION_TABLE=(
  '--ignore NAME|IGNORED_CHECKS|all'
  '--allow PATH|ALLOWED|hygiene'
  '--check|CHECK_ONLY=yes|bake hygiene'
  '--to CHANGE|ROLLBACK_TARGET|rollback'
  '--yes|ASSUME_YES=yes|rollback uninstall stop'
  '--expect-data STATE|EXPECTED_DATA|install stop uninstall rejoin snapshot'
  '--accept-loss|ACCEPTS_LOSS=yes|rejoin'
  '--no-etcd|NO_ETCD=yes|uninstall'
  '--local|ACTS_LOCALLY=yes|uninstall stop'
  '--wait SECONDS|WAIT|all'
  '--cluster|REQUIRE_ALL_MEMBERS=yes|health'
  '--before-reboot|NEXT_START_VERDICT=failed|health'
  '--no-hash|COMPARE_HASHES=no|health'
  '--metrics PATH.prom|METRICS_FILE|health'
  '--report OUTPUT|REPORT_FILE|health'
  '--output PATH.db|SNAPSHOT_OUTPUT|snapshot'
  '--data-dir DIR|DATA_DIR_OPTION|snapshot'
  '--without-wal|WITHOUT_WAL=yes|snapshot'
  '--scheduled|SCHEDULED=yes|snapshot maintain'
  '--no-snapshot|TAKE_SNAPSHOT=no|install'
  '--control-planes-ready|PLANES_READY=yes|install preflight plan'
  '--accept-downtime|DOWNTIME=yes|install preflight plan maintain health stop'
  '--snapshot FILE|SNAPSHOT_OPTION|install preflight plan stop'
  '--payload FILE|PAYLOAD_OPTION|all'
  '--images FILE|IMAGES_OPTION|all'
  '--json|JSON_OUTPUT=yes|health preflight hygiene'
  '--unlock-file FILE|UNLOCK_FILE|all'
  '--root DIR|ROOT|all'
)

CHECK_ONLY=no   # --check: `bake --check` is another name for `hygiene`
ACTS_LOCALLY=no # --local

# Parses the command line. Exits after printing the help or a usage error.
# Arguments: the command line.
# Globals: sets VERB, SECONDS_TO_WAIT, ETCDCTL_ARGUMENTS and the variables in OPTION_TABLE.
parse_arguments() {
  local verb='' show_help=no row synopsis target
  local -a given_rows=()
  while (($# > 0)); do
    case $1 in
      --) ;;
      --help | -h | help) show_help=yes ;;
      -*)
        find_option_row "$1" row || die_usage "unknown option \"$1\""
        given_rows+=("${row}")
        IFS='|' read -r synopsis target _ <<< "${row}"
        if [[ ${target} == *=* ]]; then
          printf -v "${target%=*}" '%s' "${target#*=}"
        else
          (($# > 1)) || die_usage "$1 requires a value"
          set_option_value "$1" "$2" "${synopsis#* }" "${target}"
          shift
        fi
        ;;
      *)
        is_verb "$1" || die_usage "unknown verb \"$1\""
        [[ -z ${verb} ]] || die_usage "only one command is allowed, but both ${verb} and $1 were given"
        verb=$1
        if [[ ${verb} == etcdctl ]]; then
          ETCDCTL_ARGUMENTS=("${@:2}")
          break
        fi
        ;;
    esac
    shift
  done

  VERB=${verb:-install}
  if [[ ${show_help} == yes ]]; then
    print_output_of print_verb_help "${VERB}"
    exit 0
  fi
  if [[ ${VERB} == bake && ${CHECK_ONLY} == yes ]]; then
    VERB=hygiene
  fi
  require_options_of_verb "${given_rows[@]}"
  require_compatible_options

  parse_number SECONDS_TO_WAIT "${WAIT}" "${SECONDS_TO_WAIT}" || true
  # An image builder's own file system is treated like a --root tree, so that nothing is started on it.
  if [[ ${VERB} == @(bake|hygiene) ]]; then
    ROOT=${ROOT:-/.}
  fi
}

# Finds an option's row in OPTION_TABLE.
# Arguments: option, result variable.
# Returns: 1 for an unknown option.
find_option_row() {
  local _option=$1 _result=$2 _row
  for _row in "${OPTION_TABLE[@]}"; do
    if [[ ${_row%%[ |]*} == "${_option}" ]]; then
      printf -v "${_result}" '%s' "${_row}"
      return 0
    fi
  done
  return 1
}

# Exits with a usage error unless the verb accepts all of the given options.
# Arguments: the options' rows from OPTION_TABLE.
require_options_of_verb() {
  local row synopsis verbs
  for row in "$@"; do
    IFS='|' read -r synopsis _ verbs <<< "${row}"
    if [[ ${verbs} != all && " ${verbs} " != *" ${VERB} "* ]]; then
      die_usage "${synopsis% *} can only be used with: ${verbs// /, }"
    fi
  done
}

# Exits with a usage error if the options conflict with each other, or if --root conflicts with the verb.
require_compatible_options() {
  if [[ ${SCHEDULED} == yes && -n ${SNAPSHOT_OUTPUT} ]]; then
    die_usage "--scheduled cannot be combined with --output, because it chooses the file name itself"
  fi
  if [[ ${SCHEDULED} == yes && -n ${DATA_DIR_OPTION} ]]; then
    die_usage "--scheduled cannot be combined with --data-dir, because it saves only the running member"
  fi
  if [[ ${ASSUME_YES} == yes && ${VERB} == rollback && -z ${ROLLBACK_TARGET} ]]; then
    die_usage "--yes can only be used with rollback --to, uninstall and stop"
  fi
  if [[ -n ${ROOT} ]] && verb_requires live; then
    die_usage "${VERB} works only on the running system and cannot be combined with --root"
  fi
  if [[ -n ${ROOT} && (${NO_ETCD} == yes || ${ACTS_LOCALLY} == yes || -n ${EXPECTED_DATA}) ]]; then
    die_usage "--no-etcd, --local and --expect-data work only on the running system and cannot be combined with --root"
  fi
  if [[ ${VERB} == stop && ${ACTS_LOCALLY} == yes && -n ${SNAPSHOT_OPTION} ]]; then
    die_usage "--snapshot cannot be combined with --local, which prepares no restore"
  fi
  if [[ ${VERB} == stop && ${ACTS_LOCALLY} == no && ${DOWNTIME} == yes ]]; then
    die_usage "stop accepts --accept-downtime only with --local"
  fi
}

# Validates an option's value and stores it. Exits with a usage error if the value is invalid.
# Arguments: option, value, kind of value (CHANGE, SECONDS, STATE, DIR, FILE, NAME, OUTPUT, or PATH with an optional
#   file name extension), name of the global variable to set.
# Globals: sets that variable; IGNORED_CHECKS and ALLOWED are appended to.
set_option_value() {
  local option=$1 given=$2 kind=$3 variable=$4 value=$2 valid_form=''
  case ${kind} in
    SECONDS)
      if [[ ${given} =~ ^[0-9]{1,5}$ ]]; then
        parse_padded_number value "${given}"
      else
        valid_form='a number of seconds'
      fi
      ;;
    CHANGE)
      if [[ ! ${given} =~ ^${CHANGE_SHAPE}$ ]]; then
        valid_form='the name of a change, such as create or 2-configure'
      fi
      ;;
    STATE)
      if [[ ! ${given} =~ ^(none|[0-9a-f]{1,16}:[0-9a-f]{1,16}(:(0|[1-9][0-9]{0,19}):(0|[1-9][0-9]{0,19}))?)$ ]]; then
        valid_form='none, CLUSTERID:MEMBERID or CLUSTERID:MEMBERID:TERM:INDEX, with the IDs in lowercase hexadecimal'
      fi
      ;;
    DIR)
      value=${given%/}
      if [[ ${given} != /* || ! -d ${given} ]]; then
        valid_form='the absolute path of an existing directory'
      fi
      ;;
    FILE)
      # The stub has changed the working directory, so resolve a relative path against the caller's.
      if [[ ${given} != /* ]]; then
        value=${CALLER_PWD}/${given}
      fi
      if [[ ! -f ${value} || ! -r ${value} ]]; then
        valid_form='a readable file'
      fi
      ;;
    OUTPUT)
      if [[ ${given} != /* ]]; then
        value=${CALLER_PWD}/${given}
      fi
      if [[ -z ${given} || ${given} == -* || ${given} == */ ]]; then
        valid_form='the name of a file to write'
      fi
      ;;
    PATH*)
      if [[ ${given} != /?*"${kind#PATH}" || ${given} == *[!A-Za-z0-9/._@+-]* || ${given}/ == */../* ]]; then
        valid_form="an absolute path of the form /${kind} that contains only letters, digits and / . _ @ + -"
      fi
      ;;
    *) ;;
  esac
  [[ -z ${valid_form} ]] || die_usage "invalid value \"${given}\" for ${option}: expected ${valid_form}"
  case ${variable} in
    IGNORED_CHECKS) IGNORED_CHECKS+=("${value}") ;;
    ALLOWED) ALLOWED+=("${value}") ;;
    *) printf -v "${variable}" '%s' "${value}" ;;
  esac
}
