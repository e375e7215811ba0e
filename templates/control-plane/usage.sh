# shellcheck shell=bash
# The help text and command-line parsing.

# Prints the help text.
print_usage() {
  printf '%s\n' \
    'Usage: sh HOST.run [-- VERB [OPTIONS]]' \
    '' \
    'Verbs:' \
    '  install      check this host and etcd, put files and images in place, and say what comes next (default)' \
    '  preflight    only check; change nothing' \
    '  plan         show what install would change; change nothing' \
    '  health       how the API server here reaches etcd, and how long its certificate is valid; also a command of its own' \
    '  join HOST    on a control plane that runs: print the command with which HOST joins; also a command of its own' \
    '  rollback     undo what this bundle did, if nothing newer stands on it; for the copy on the host: the newest change' \
    '  uninstall    undo all changes it made' \
    '  identify     whose bundle this is; exit code 0 on its machine, 10 on any other' \
    '' \
    'Options:' \
    '  --ignore NAME    let the check NAME only warn (may be repeated; recorded in the receipt)' \
    '  --wait SECONDS   health: ask again until all is well, at most this long' \
    '  --metrics FILE   health: write what was found for node-exporter as well (an absolute path that ends in .prom)' \
    '  --json           health, preflight: one JSON document on standard output' \
    '  --to CHANGE      rollback: go back to how the host was after CHANGE; says what it costs, and asks' \
    '  --yes            rollback --to: do not ask' \
    '  --unlock-file FILE   where the unlock code of sealed keys is; otherwise standard input or the terminal' \
    '  --help           this text' \
    '' \
    'Exit codes: 0 done, or already so; 2 usage; 10 wrong host; 11 a preflight check failed; 12 damaged bundle;' \
    '            13 failed and rolled back; 14 unhealthy; 15 another run is busy'
}

# Exits with a usage error if an option is the last argument and therefore has no value.
# Arguments:
#   The option, followed by the remaining command-line arguments.
require_option_value() {
  (($# > 1)) || die_usage "$1 needs a value"
}

# Parses the command line, and exits with a usage error if it is invalid.
# Arguments:
#   The command line.
# Globals:
#   Sets VERB, JOINING_HOST and the variable of each option that is present.
parse_arguments() {
  local verb=''
  while (($# > 0)); do
    case $1 in
      install | preflight | plan | health | join | rollback | uninstall | identify)
        [[ -z ${verb} ]] || die_usage "one verb at a time: ${verb} or $1"
        verb=$1
        if [[ ${verb} == join ]]; then
          require_option_value "$@"
          JOINING_HOST=$2
          shift
        fi
        ;;
      --ignore | --wait | --metrics | --unlock-file | --to)
        require_option_value "$@"
        store_option_value "$1" "$2"
        shift
        ;;
      --yes) ASSUME_YES=yes ;;
      --json) JSON_OUTPUT=yes ;;
      --help | -h | help)
        print_output_of print_usage
        exit 0
        ;;
      --) ;;
      *) die_usage "unknown word \"$1\"" ;;
    esac
    shift
  done
  VERB=${verb:-install}
  require_options_match_verb
}

# Validates and stores the value of an option, and exits with a usage error if it is invalid.
# Arguments:
#   The option and its value.
# Globals:
#   Sets IGNORED_CHECKS, WAIT, METRICS_FILE, UNLOCK_FILE or ROLLBACK_TARGET.
store_option_value() {
  local option=$1 value=$2
  case ${option} in
    --ignore)
      require_ignorable_check "${value}"
      IGNORED_CHECKS+=("${value}")
      ;;
    --wait)
      [[ ${value} =~ ^[0-9]{1,5}$ ]] || die_usage "--wait needs a number of seconds, not \"${value}\""
      WAIT=$((10#${value}))
      ;;
    --metrics)
      if [[ ${value} != /?*.prom || ${value} == *[!A-Za-z0-9/._@+-]* || ${value}/ == */../* ]]; then
        die_usage "--metrics needs an absolute path that ends in .prom, not \"${value}\""
      fi
      METRICS_FILE=${value}
      ;;
    --unlock-file)
      UNLOCK_FILE=${value}
      if [[ ${value} != /* ]]; then
        UNLOCK_FILE=${CALLER_PWD}/${value}
      fi
      if [[ ! -f ${UNLOCK_FILE} || ! -r ${UNLOCK_FILE} ]]; then
        die_usage "--unlock-file needs a file that can be read, not \"${value}\""
      fi
      ;;
    --to)
      if [[ ! ${value} =~ ^${CHANGE_SHAPE}$ ]]; then
        die_usage "--to needs the name of a change, such as create or 2-configure, not \"${value}\""
      fi
      ROLLBACK_TARGET=${value}
      ;;
    *) ;;
  esac
}

# Exits with a usage error if an option was given that does not apply to the verb.
require_options_match_verb() {
  if [[ ${JSON_OUTPUT} == yes && ${VERB} != @(health|preflight) ]]; then
    die_usage "--json belongs to health and preflight"
  fi
  if [[ ${VERB} != health ]] && [[ ${WAIT} != 0 || -n ${METRICS_FILE} ]]; then
    die_usage "--wait and --metrics belong to health"
  fi
  if [[ -n ${ROLLBACK_TARGET} && ${VERB} != rollback ]]; then
    die_usage "--to belongs to rollback"
  fi
  if [[ ${ASSUME_YES} == yes && -z ${ROLLBACK_TARGET} ]]; then
    die_usage "--yes belongs to rollback --to"
  fi
}
