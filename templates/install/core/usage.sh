# shellcheck shell=bash
# Help, and the command line.

readonly VERBS='
  install      check this host, put everything in place, start etcd, see that it works (default)
  preflight    only check this host; change nothing
  plan         show what install would change; change nothing
  health       how etcd is; also a command of its own on the host: bundlegen-health
  snapshot     all that this member holds, as etcdctl would save it; works without a quorum
  stop         the first half of a restore: stop etcd here
  rollback     undo what this bundle did, if nothing newer stands on it; for the copy on the host: the newest change
  uninstall    undo all changes; etcd data is moved aside, never deleted
  identify     whose bundle this is; exit code 0 on its machine, 10 on any other
  bake         place everything in an image that is being built, and start nothing
  hygiene      check that an image may be shared: no key, identity or trace of a host
  firstboot    what bundlegen-firstboot.service runs in an image that was baked
'

# Name and kind of value | the variable that is set | the verbs that have it | help
readonly OPTION_TABLE=(
  '--ignore NAME|IGNORED_CHECKS|all|let the check NAME only warn (may be repeated)'
  '--allow PATH|ALLOWED|hygiene|this one file or folder may be in the image (may be repeated)'
  '--check|CHECK_ONLY=yes|bake hygiene|bake: place nothing, and check the image as hygiene does'
  '--to CHANGE|ROLLBACK_TARGET|rollback|go back to how the host was after CHANGE; says what it costs, and asks'
  '--yes|ASSUME_YES=yes|rollback|do not ask (with --to)'
  '--no-etcd|NO_ETCD=yes|uninstall|leave no etcd here, not even the one from before bundlegen'
  '--wait SECONDS|WAIT|all health|how long to wait for etcd (install: 300, health: 0)'
  '--cluster|REQUIRE_ALL_MEMBERS=yes|health|demand that every member answers, and that they agree'
  '--no-hash|COMPARE_HASHES=no|health|do not compare what the members hold (with --cluster)'
  '--metrics PATH.prom|METRICS_FILE|health|write what was found for node-exporter as well'
  '--output PATH.db|SNAPSHOT_OUTPUT|snapshot|a new file; otherwise one with the time in its name, in /var/lib/bundlegen/CLUSTER/snapshots'
  '--scheduled|SCHEDULED=yes|snapshot|into the folder of "backup", where the oldest of these then go'
  '--no-snapshot|TAKE_SNAPSHOT=no|install|where a bundle takes a snapshot first, take none'
  '--control-planes-ready|PLANES_READY=yes|install preflight plan|second round of another CA: API servers have their new pair'
  '--accept-downtime|DOWNTIME=yes|install preflight plan|another CA at once: the cluster does not serve meanwhile'
  '--snapshot FILE|SNAPSHOT_OPTION|install preflight plan|restore: otherwise a *.db beside the bundle, in the working folder, or kept on this host'
  '--images FILE|IMAGES_OPTION|all|images.tar.gz; otherwise that beside the bundle, in the working folder, or in /usr/local/lib/bundlegen'
  '--json|JSON_OUTPUT=yes|health preflight hygiene|health, preflight, hygiene: one JSON document on standard output'
  '--unlock-file FILE|UNLOCK_FILE|all|the unlock code of sealed keys; otherwise standard input or the terminal'
  '--root DIR|ROOT|all|work on the file tree DIR (an absolute path) instead of the running system'
)
CHECK_ONLY=no

# [VERB]: all, or this verb's own.
list_options() {
  local row words verbs text
  for row in "${OPTION_TABLE[@]}"; do
    IFS='|' read -r words _ verbs text <<< "${row}"
    [[ -n ${1-} || ${verbs} == @(all*|*' '*) ]] || text="${verbs}: ${text}"
    [[ " ${verbs} " != *" ${1-${verbs}} "* ]] || printf '  %-23s %s\n' "${words}" "${text}"
  done
}

usage() {
  printf 'Usage: sh HOST.run [-- VERB [OPTIONS]]\n\nVerbs:%s\nOptions:\n' "${VERBS}"
  list_options
  printf '  %-23s %s\n' --help 'this text; "health --help" explains the health report'
  printf '\nExit codes: %s\n' '0 done, or already so; 2 usage; 10 wrong host; 11 a preflight check failed; 12 damaged bundle;
            13 failed and rolled back; 14 unhealthy; 15 another run is busy'
}

health_usage() {
  printf 'NAME\n  health - how the etcd member on this host and its cluster are\n\nSYNOPSIS\n  bundlegen-health [OPTIONS]\n
DESCRIPTION\n  Asks, level by level, from files on this host to every member, and changes nothing.\n\nOPTIONS\n'
  list_options health
  printf '\nEXIT STATUS\n  0 healthy; without --cluster also: this member runs and waits for the others. 14 not healthy. 2 wrong usage\n
FILES\n  /var/lib/bundlegen/CLUSTER/bundle/\n'
}

die_usage() {
  die "${EXIT_USAGE}" "$1" "\`--help\` shows the verbs and options."
}

parse_arguments() {
  local verb='' help=no row words variable verbs
  local -a rows=()
  while (($# > 0)); do
    case $1 in
      --) ;;
      --help | -h | help) help=yes ;;
      -*)
        for row in "${OPTION_TABLE[@]}" ''; do
          [[ ${row%%[ |]*} != "$1" ]] || break
        done
        [[ -n ${row} ]] || die_usage "unknown option \"$1\""
        rows+=("${row}")
        IFS='|' read -r words variable _ <<< "${row}"
        if [[ ${variable} == *=* ]]; then
          printf -v "${variable%=*}" '%s' "${variable#*=}"
        else
          (($# > 1)) || die_usage "$1 needs a value"
          set_option_value "$1" "$2" "${words#* }" "${variable}"
          shift
        fi
        ;;
      *)
        [[ $1 =~ ^[a-z]+$ && ${VERBS} == *$'\n'"  $1 "* ]] || die_usage "unknown word \"$1\""
        [[ -z ${verb} ]] || die_usage "one verb at a time: ${verb} or $1"
        verb=$1
        ;;
    esac
    shift
  done
  VERB=${verb:-install}
  if [[ ${help} == yes ]]; then
    if [[ ${VERB} == health ]]; then print_output_of health_usage; else print_output_of usage; fi
    exit 0
  fi
  [[ ${CHECK_ONLY} == no || ${VERB} != bake ]] || VERB=hygiene
  for row in "${rows[@]}"; do
    IFS='|' read -r words _ verbs _ <<< "${row}"
    [[ ${verbs} == all* || " ${verbs} " == *" ${VERB} "* ]] || die_usage "${words% *} belongs to ${verbs// /, }"
  done
  [[ ${SCHEDULED} == no || -z ${SNAPSHOT_OUTPUT} ]] || die_usage "--scheduled chooses the file itself, without --output"
  [[ ${ASSUME_YES} == no || -n ${ROLLBACK_TARGET} ]] || die_usage "--yes belongs to rollback --to"
  [[ ${VERB} != @(health|snapshot|stop|firstboot) || -z ${ROOT} ]] || die_usage "${VERB} is for the running system, without --root"
  [[ ${NO_ETCD} == no || -z ${ROOT} ]] || die_usage "--no-etcd is for the running system, without --root"
  SECONDS_TO_WAIT=${WAIT:-${SECONDS_TO_WAIT}}
  # a tree like any other
  [[ ${VERB} != @(bake|hygiene) ]] || ROOT=${ROOT:-/.}
}

# OPTION VALUE KIND VARIABLE
set_option_value() {
  local value=$2 kind=''
  case $3 in
    SECONDS) [[ $2 =~ ^[0-9]{1,5}$ ]] && value=$((10#$2)) || kind='a number of seconds' ;;
    CHANGE) [[ $2 =~ ^${CHANGE_SHAPE}$ ]] || kind='the name of a change, such as create or 2-configure' ;;
    DIR) [[ $2 == /* && -d $2 ]] && value=${2%/} || kind='the absolute path of a folder' ;;
    FILE)
      # as seen from where the bundle was started
      [[ $2 == /* ]] || value=${CALLER_PWD}/$2
      [[ -f ${value} && -r ${value} ]] || kind='a file that can be read'
      ;;
    PATH*)
      [[ $2 == /?*"${3#PATH}" && $2 != *[!A-Za-z0-9/._@+-]* && $2/ != */../* ]] \
        || kind="an absolute path like /$3, of letters, digits and / . _ @ + -"
      ;;
    *) ;;
  esac
  [[ -z ${kind} ]] || die_usage "$1 needs ${kind}, not \"$2\""
  case $4 in
    IGNORED_CHECKS) IGNORED_CHECKS+=("${value}") ;;
    ALLOWED) ALLOWED+=("${value}") ;;
    *) printf -v "$4" '%s' "${value}" ;;
  esac
}
