# shellcheck shell=bash
# The help text and command-line parsing.

# verbs/options.sh explains the rows.
readonly OPTION_TABLE=(
  '--ignore NAME|IGNORED_CHECKS|all'
  '--wait SECONDS|WAIT|all'
  '--metrics PATH.prom|METRICS_FILE|health'
  '--report OUTPUT|REPORT_FILE|health'
  '--json|JSON_OUTPUT=yes|health preflight'
  '--to CHANGE|ROLLBACK_TARGET|rollback'
  '--yes|ASSUME_YES=yes|rollback'
  '--accept-downtime|ACCEPTS_DOWNTIME=yes|stop link apply-config rollback uninstall'
  '--snapshot OUTPUT|SNAPSHOT_FILE|stop'
  '--discard-writes|DISCARDS_WRITES=yes|rollback'
  '--upgrade|UPGRADES_KUBERNETES=yes|apply-config'
  '--accept-loss|ACCEPTS_LOSS=yes|apply-config'
  '--payload FILE|PAYLOAD_OPTION|all'
  '--unlock-file FILE|UNLOCK_FILE|all'
  '--write-back|WRITES_BACK=yes|install link apply-config stop rollback uninstall enroll report'
)

# Prints the help text.
print_usage() {
  printf '%s\n' \
    'Usage: bundlegen-apply DIRECTORY [VERB] [OPTIONS]   with the bundle in a change directory' \
    '       bundlegen-apply VERB [OPTIONS]               with the installed change' \
    '       sh HOST.run [-- VERB [OPTIONS]]              on a host without bundlegen-apply' \
    '' \
    'Verbs:' \
    '  install      check this host and etcd, install files and images, and print the next step (default)' \
    '  preflight    run the preflight checks without changing anything' \
    '  plan         show what install would change, without changing anything' \
    '  health       check the components, their connection to etcd, and when its client certificate expires' \
    '               (also installed as bundlegen-health)' \
    '  link         make the API server and kubeadm use the installed etcd members and CA, and change nothing else' \
    '  apply-config apply the Kubernetes settings of the installed bundle, unless a live setting would be lost' \
    '  join HOST    on a running control plane, print the kubeadm join command for HOST' \
    '               (also installed as bundlegen-join)' \
    '  rollback     roll back this bundle, unless a newer change is installed' \
    '               (without a bundle, roll back the newest change)' \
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
    '  --yes               rollback: do not ask for confirmation' \
    '  --upgrade           apply-config: then run kubeadm upgrade if the bundle has a newer version' \
    '  --accept-loss       apply-config: drop the live settings that the specification lacks' \
    '  --accept-downtime   stop: confirm that the Kubernetes API becomes unavailable' \
    '                      link, apply-config, rollback, uninstall: restart the last API server that serves' \
    '  --snapshot FILE     stop: then save the final snapshot as FILE; for the last control plane to stop' \
    '  --discard-writes    rollback: return to the previous etcd, which lacks every write since the switch' \
    '  --payload FILE      take missing binaries and images from FILE: payload.tar.gz or another bundle' \
    '  --unlock-file FILE  read the unlock code from FILE instead of standard input or the terminal' \
    '  --write-back        leave the receipts, the report or the enrollment file next to the bundle' \
    '                      (the default if bundlegen-apply is given a directory)' \
    '  --help              show this help' \
    '' \
    'Exit codes: 0 success or nothing to do; 2 usage error; 10 wrong host; 11 a preflight check failed;' \
    '            12 damaged bundle; 13 failed and rolled back; 14 unhealthy; 15 another run is in progress'
}

# Parses the command line, and exits with a usage error if it is invalid.
# Arguments:
#   The command line.
# Globals:
#   Sets VERB, JOINING_HOST, SNAPSHOT_FILE and the variables in OPTION_TABLE.
parse_arguments() {
  local verb='' check
  while (($# > 0)); do
    case $1 in
      --help | -h | help)
        print_output_of print_usage
        exit 0
        ;;
      --) ;;
      -*)
        read_option "$@"
        shift "${OPTION_WORD_COUNT}"
        continue
        ;;
      *)
        is_verb "$1" || die_usage "unknown verb \"$1\""
        [[ -z ${verb} ]] || die_usage "only one command is allowed, but both ${verb} and $1 were given"
        verb=$1
        if [[ ${verb} == join ]]; then
          (($# > 1)) || die_usage "join requires a value"
          JOINING_HOST=$2
          shift
        elif [[ ${verb} == snapshot ]]; then
          set_option_value snapshot "${2-}" OUTPUT SNAPSHOT_FILE
          shift
        fi
        ;;
    esac
    shift
  done
  VERB=${verb:-install}
  require_options_of_verb
  if [[ ${WAIT} != 0 && ${VERB} != health ]]; then
    die_usage "--wait can only be used with: health"
  fi
  for check in "${IGNORED_CHECKS[@]}"; do
    require_ignorable_check "${check}"
  done
}
