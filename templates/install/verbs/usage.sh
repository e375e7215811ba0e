# shellcheck shell=bash
# Command-line parsing. The help texts are in verbs/help.sh.

# verbs/options.sh explains the rows.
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
  '--full-hash|COMPARE_HASHES=full|health'
  '--metrics PATH.prom|METRICS_FILE|health'
  '--report OUTPUT|REPORT_FILE|health'
  '--output PATH.db|SNAPSHOT_OUTPUT|snapshot'
  '--data-dir DIR|DATA_DIR_OPTION|snapshot'
  '--without-wal|WITHOUT_WAL=yes|snapshot'
  '--onto FILE|BASE_SNAPSHOT|snapshot'
  '--scheduled|SCHEDULED=yes|snapshot maintain health'
  '--no-snapshot|TAKE_SNAPSHOT=no|install maintain'
  '--control-planes-ready|PLANES_READY=yes|install preflight plan'
  '--accept-downtime|DOWNTIME=yes|install preflight plan maintain health stop'
  '--snapshot FILE|SNAPSHOT_OPTION|install preflight plan prepare stop'
  '--payload FILE|PAYLOAD_OPTION|all'
  '--images FILE|IMAGES_OPTION|all'
  '--json|JSON_OUTPUT=yes|health preflight hygiene'
  '--unlock-file FILE|UNLOCK_FILE|all'
  '--write-back|WRITES_BACK=yes|install prepare stop rejoin rollback uninstall enroll report'
  '--root DIR|ROOT|all'
)

CHECK_ONLY=no # --check: `bake --check` is another name for `hygiene`

# Parses the command line. Exits after printing the help or a usage error.
# Arguments: the command line.
# Globals: sets VERB, SECONDS_TO_WAIT, ETCDCTL_ARGUMENTS and the variables in OPTION_TABLE.
parse_arguments() {
  local verb='' show_help=no
  while (($# > 0)); do
    case $1 in
      --) ;;
      --help | -h | help) show_help=yes ;;
      -*)
        read_option "$@"
        shift "${OPTION_WORD_COUNT}"
        continue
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
  require_options_of_verb
  require_compatible_options

  parse_number SECONDS_TO_WAIT "${WAIT}" "${SECONDS_TO_WAIT}" || true
  # An image builder's own file system is treated like a --root tree, so that nothing is started on it.
  if [[ ${VERB} == @(bake|hygiene) ]]; then
    ROOT=${ROOT:-/.}
  fi
}

# Exits with a usage error if the options conflict with each other, or if --root conflicts with the verb.
require_compatible_options() {
  if [[ ${SCHEDULED} == yes && -n ${SNAPSHOT_OUTPUT} ]]; then
    die_usage "--scheduled cannot be combined with --output, because it chooses the file name itself"
  fi
  if [[ ${SCHEDULED} == yes && -n ${DATA_DIR_OPTION} ]]; then
    die_usage "--scheduled cannot be combined with --data-dir, because it saves only the running member"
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
