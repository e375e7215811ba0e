# shellcheck shell=bash
# Help, and the command line.

usage() {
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

# need_value OPTION REST...
need_value() {
  (($# > 1)) || die_usage "$1 needs a value"
}

parse_arguments() {
  local verb=''
  while (($# > 0)); do
    case $1 in
      install | preflight | plan | health | join | rollback | uninstall | identify)
        [[ -z ${verb} ]] || die_usage "one verb at a time: ${verb} or $1"
        verb=$1
        if [[ ${verb} == join ]]; then
          need_value "$@"
          JOINING_HOST=$2
          shift
        fi
        ;;
      --ignore)
        need_value "$@"
        require_ignorable_check "$2"
        IGNORED_CHECKS+=("$2")
        shift
        ;;
      --wait)
        need_value "$@"
        [[ $2 =~ ^[0-9]{1,5}$ ]] || die_usage "--wait needs a number of seconds, not \"$2\""
        WAIT=$((10#$2))
        shift
        ;;
      --metrics)
        need_value "$@"
        [[ $2 == /?*.prom && $2 != *[!A-Za-z0-9/._@+-]* && $2/ != */../* ]] || die_usage "--metrics needs an absolute path that ends in .prom, not \"$2\""
        METRICS_FILE=$2
        shift
        ;;
      --unlock-file)
        need_value "$@"
        UNLOCK_FILE=$2
        [[ $2 == /* ]] || UNLOCK_FILE=${CALLER_PWD}/$2
        [[ -f ${UNLOCK_FILE} && -r ${UNLOCK_FILE} ]] || die_usage "--unlock-file needs a file that can be read, not \"$2\""
        shift
        ;;
      --to)
        need_value "$@"
        [[ $2 =~ ^${CHANGE_SHAPE}$ ]] || die_usage "--to needs the name of a change, such as create or 2-configure, not \"$2\""
        ROLLBACK_TARGET=$2
        shift
        ;;
      --yes) ASSUME_YES=yes ;;
      --json) JSON_OUTPUT=yes ;;
      --help | -h | help)
        print_output_of usage
        exit 0
        ;;
      --) ;;
      *) die_usage "unknown word \"$1\"" ;;
    esac
    shift
  done
  VERB=${verb:-install}
  [[ ${JSON_OUTPUT} == no || ${VERB} == @(health|preflight) ]] || die_usage "--json belongs to health and preflight"
  [[ ${WAIT} == 0 && -z ${METRICS_FILE} || ${VERB} == health ]] || die_usage "--wait and --metrics belong to health"
  [[ -z ${ROLLBACK_TARGET} || ${VERB} == rollback ]] || die_usage "--to belongs to rollback"
  [[ ${ASSUME_YES} == no || -n ${ROLLBACK_TARGET} ]] || die_usage "--yes belongs to rollback --to"
}
