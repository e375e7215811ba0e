# shellcheck shell=bash
# The help text and command-line parsing.

# Prints the help text.
print_usage() {
  printf '%s\n' \
    'Usage: sh HOST.run [-- VERB [OPTIONS]]' \
    '' \
    'Verbs:' \
    '  install      check this host and etcd, install files and images, and print the next step (default)' \
    '  preflight    run the preflight checks without changing anything' \
    '  plan         show what install would change, without changing anything' \
    '  health       check that the API server can reach etcd, and when its client certificate expires' \
    '               (also installed as bundlegen-health)' \
    '  join HOST    on a running control plane, print the kubeadm join command for HOST' \
    '               (also installed as bundlegen-join)' \
    '  rollback     roll back this bundle, unless a newer change is installed' \
    '               (the installed copy of install.sh rolls back the newest change)' \
    '  uninstall    roll back every change that bundlegen made on this host' \
    '  enroll       with "pki.keys: host", generate a new private key and write HOST.enroll.json' \
    '  report       write HOST.report.txt for bundlegen diagnose, and enroll if the hosts generate their keys' \
    '  identify     print which host this bundle is for; exit with 0 on that host and 10 on any other' \
    '' \
    'Verbs for moving in from another etcd cluster, after which install switches the API server:' \
    '  snapshot FILE  save a snapshot of the etcd cluster that the API server has used so far' \
    '  stop           stop the API server; requires --accept-downtime' \
    '' \
    'Options:' \
    '  --ignore NAME       treat a failure of check NAME as a warning (repeatable; recorded in the receipt)' \
    '  --wait SECONDS      health: retry until healthy, for at most SECONDS' \
    '  --metrics FILE      health: also write node-exporter metrics to FILE (an absolute path ending in .prom)' \
    '  --report FILE       health: also write a report without secrets to FILE' \
    '  --json              health, preflight: print one JSON document on standard output' \
    '  --to CHANGE         rollback: return to the state after CHANGE; shows the impact and asks to confirm' \
    '  --yes               rollback --to: do not ask for confirmation' \
    '  --accept-downtime   stop: confirm that the Kubernetes API becomes unavailable' \
    '  --discard-writes    rollback: return to the previous etcd, which lacks every write since the switch' \
    '  --payload FILE      take missing binaries and images from FILE: payload.tar.gz or another bundle' \
    '  --unlock-file FILE  read the unlock code from FILE instead of standard input or the terminal' \
    '  --help              show this help' \
    '' \
    'Exit codes: 0 success or nothing to do; 2 usage error; 10 wrong host; 11 a preflight check failed;' \
    '            12 damaged bundle; 13 failed and rolled back; 14 unhealthy; 15 another run is in progress'
}

# Exits with a usage error if an option is the last argument and therefore has no value.
# Arguments:
#   The option, followed by the remaining command-line arguments.
require_option_value() {
  (($# > 1)) || die_usage "$1 requires a value"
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
      install | preflight | plan | health | join | rollback | uninstall | enroll | report | identify | snapshot | stop)
        [[ -z ${verb} ]] || die_usage "only one command is allowed, but both ${verb} and $1 were given"
        verb=$1
        if [[ ${verb} == join ]]; then
          require_option_value "$@"
          JOINING_HOST=$2
          shift
        elif [[ ${verb} == snapshot ]]; then
          store_snapshot_file "${2-}"
          shift
        fi
        ;;
      --ignore | --wait | --metrics | --payload | --report | --unlock-file | --to)
        require_option_value "$@"
        store_option_value "$1" "$2"
        shift
        ;;
      --yes) ASSUME_YES=yes ;;
      --accept-downtime) ACCEPTS_DOWNTIME=yes ;;
      --discard-writes) DISCARDS_WRITES=yes ;;
      --json) JSON_OUTPUT=yes ;;
      --help | -h | help)
        print_output_of print_usage
        exit 0
        ;;
      --) ;;
      *) die_usage "unknown verb or option \"$1\"" ;;
    esac
    shift
  done
  VERB=${verb:-install}
  require_options_match_verb
}

# Validates and stores the argument of `snapshot`, and exits with a usage error if it is invalid.
# Globals:
#   Sets SNAPSHOT_FILE.
store_snapshot_file() {
  local file=$1
  [[ -n ${file} && ${file} != -* && ${file} != */ ]] || die_usage "snapshot requires the name of a file to write"
  SNAPSHOT_FILE=${file}
  if [[ ${file} != /* ]]; then
    SNAPSHOT_FILE=${CALLER_PWD%/}/${file}
  fi
}

# Validates and stores the value of an option, and exits with a usage error if it is invalid.
# Arguments:
#   The option and its value.
# Globals:
#   Sets IGNORED_CHECKS, WAIT, METRICS_FILE, PAYLOAD_OPTION, REPORT_FILE, UNLOCK_FILE or ROLLBACK_TARGET.
store_option_value() {
  local option=$1 value=$2
  case ${option} in
    --ignore)
      require_ignorable_check "${value}"
      IGNORED_CHECKS+=("${value}")
      ;;
    --wait)
      if ((${#value} > 5)) || ! parse_padded_number WAIT "${value}"; then
        die_usage "--wait requires a number of seconds, not \"${value}\""
      fi
      ;;
    --metrics)
      if [[ ${value} != /?*.prom || ${value} == *[!A-Za-z0-9/._@+-]* || ${value}/ == */../* ]]; then
        die_usage "--metrics requires an absolute path that ends in .prom, not \"${value}\""
      fi
      METRICS_FILE=${value}
      ;;
    --payload)
      PAYLOAD_OPTION=${value}
      if [[ ${value} != /* ]]; then
        PAYLOAD_OPTION=${CALLER_PWD}/${value}
      fi
      if [[ ! -f ${PAYLOAD_OPTION} || ! -r ${PAYLOAD_OPTION} ]]; then
        die_usage "--payload requires a readable file, not \"${value}\""
      fi
      ;;
    --report)
      [[ -n ${value} && ${value} != -* && ${value} != */ ]] || die_usage "--report requires the name of a file to write"
      REPORT_FILE=${value}
      if [[ ${value} != /* ]]; then
        REPORT_FILE=${CALLER_PWD}/${value}
      fi
      ;;
    --unlock-file)
      UNLOCK_FILE=${value}
      if [[ ${value} != /* ]]; then
        UNLOCK_FILE=${CALLER_PWD}/${value}
      fi
      if [[ ! -f ${UNLOCK_FILE} || ! -r ${UNLOCK_FILE} ]]; then
        die_usage "--unlock-file requires a readable file, not \"${value}\""
      fi
      ;;
    --to)
      if [[ ! ${value} =~ ^${CHANGE_SHAPE}$ ]]; then
        die_usage "--to requires the name of a change, such as create or 2-configure, not \"${value}\""
      fi
      ROLLBACK_TARGET=${value}
      ;;
    *) ;;
  esac
}

# Exits with a usage error if an option was given that does not apply to the verb.
require_options_match_verb() {
  if [[ ${JSON_OUTPUT} == yes && ${VERB} != @(health|preflight) ]]; then
    die_usage "--json can only be used with health and preflight"
  fi
  if [[ ${VERB} != health ]] && [[ ${WAIT} != 0 || -n ${METRICS_FILE} || -n ${REPORT_FILE} ]]; then
    die_usage "--wait, --metrics and --report can only be used with health"
  fi
  if [[ -n ${ROLLBACK_TARGET} && ${VERB} != rollback ]]; then
    die_usage "--to can only be used with rollback"
  fi
  if [[ ${ACCEPTS_DOWNTIME} == yes && ${VERB} != stop ]]; then
    die_usage "--accept-downtime can only be used with stop"
  fi
  if [[ ${DISCARDS_WRITES} == yes && ${VERB} != rollback ]]; then
    die_usage "--discard-writes can only be used with rollback"
  fi
  if [[ ${ASSUME_YES} == yes && -z ${ROLLBACK_TARGET} ]]; then
    die_usage "--yes can only be used with rollback --to"
  fi
}
