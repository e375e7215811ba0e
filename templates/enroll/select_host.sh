#!/bin/bash -p
# The script that enroll.run and report.run start. It finds out which host this machine is, and runs the installer.
#
# The archive has these files:
#   verb        The name of this script, which is also the installer's default verb: `enroll` or `report`.
#   state-dir   The state directory of the cluster.
#   addresses   One line for each host: its name and its address.
#   hosts/NAME  The files of that host's payload, except for the installer.
#   bundle.conf What bundlegen-apply requires of a signed file before it starts this script.
#   member.sh, control-plane.sh   The installers.
#
# The generator adds shared/core/wrapping.sh, and then the call of main.
# shellcheck disable=SC2310 # The functions that are called in conditions only test something.
set -Eeuo pipefail
shopt -s inherit_errexit

readonly EXIT_USAGE=2 EXIT_WRONG_HOST=10 EXIT_PREFLIGHT=11
declare -rA HELP=(
  [enroll]='Usage: sh enroll.run [DRIVE] [OPTIONS]
       bundlegen-apply DIRECTORY [OPTIONS]

Run this file as root on each host of the cluster. It checks the host, generates its private keys, and writes the
public keys to HOST.enroll.json. Take that file to the workstation. The private keys never leave the host.
If the cluster requires signatures, a new host also gets the allowed signers and bundlegen-apply.

Running it again is safe: it generates new keys with a new fingerprint, and keeps the earlier ones.

Options:
  DRIVE         Write the file to the directory CLUSTER-enroll on this drive, such as /mnt/usb.
  --write-back  Write the file next to enroll.run, for example on a USB drive.
  --output DIR  Write the file to this directory instead of the current one.
  --host NAME   Enroll this host. Needed only if the machine does not have its address yet, or has those of several.
  --help        Show this help.

Exit status:
  0   The file was written. Checks that failed must be fixed before the install.
  2   Usage error.
  10  This machine is not a host of the cluster.
  11  The enrollment cannot start, for example because you are not root.
  12  enroll.run is damaged.
  13  The keys or the file could not be written.
  15  Another run is in progress.'
  [report]='Usage: sh report.run [DRIVE] [OPTIONS]
       sh report.run -- [--host NAME] VERB [OPTIONS]

A host that requires signatures runs it with: bundlegen-apply DIRECTORY [VERB] [OPTIONS]

Run this file as root on any machine: a member, a control plane, a copy of one, or a new machine. It writes
HOST.report.txt, which contains no secrets. Take that file to the workstation, and pass it to bundlegen diagnose.

It restarts nothing. If the hosts generate their own keys, it also enrolls the machine, as enroll.run does.
If the cluster requires signatures, a new machine also gets the allowed signers and bundlegen-apply.

Options:
  DRIVE         Write the files to the directory CLUSTER-report on this drive, such as /mnt/usb.
  --write-back  Write the files next to report.run, for example on a USB drive.
  --output DIR  Write the files to this directory instead of the current one.
  --host NAME   Report as this host. Needed only if the machine has neither its address nor its installation.
  --help        Show this help.

It also has these verbs of a bundle, for machines that an earlier release installed or that have no installation.
They use the installed settings if there are any. For their options and exit statuses, add --help after the verb.
  rejoin             Re-create this member from the other members. Its data is moved aside, never deleted.
  stop --local       Stop kubelet and etcd.
  uninstall --local  Clear this machine without changing the cluster. Its data is moved aside, never deleted.
  health             Check the installed host, whichever release has installed it.
  snapshot           Save a snapshot of the data on this machine, even if etcd is down.
  link               On a control plane, make Kubernetes use the members and the CA of the installed bundle.

Exit status without a verb:
  0   The report was written, whatever it shows.
  2   Usage error.
  11  The report cannot be started, for example because you are not root.
  12  report.run is damaged.
  13  The report could not be written.'
)

VERB=''        # the content of the file `verb`
HOST=''        # --host, or the host that has this machine's address
OUTPUT_DIR=''  # DRIVE, --output or --write-back, as an absolute path
OWN_COMMAND='' # the command that starts this script, for hints
LOCAL_HOSTS=() # the hosts whose addresses this machine has
COMMAND=()     # a verb for the installer other than VERB, with its options

# Prints an error and its hints, and exits.
# Arguments: exit status, message, any number of hints.
die() {
  local status=$1 message=$2 hint label=error:
  if [[ -t 2 && -z ${NO_COLOR-} && ${TERM:-dumb} != dumb ]]; then
    label=$'\e[1;31merror:\e[0m'
  fi
  wrap_for_terminal "error: ${message//[[:cntrl:]]/?}" >&2
  printf '%s%s\n' "${label}" "${WRAPPED_TEXT#error:}" >&2 || true
  for hint in "${@:3}"; do
    wrap_for_terminal "       ${hint}" >&2
    printf '%s\n' "${WRAPPED_TEXT}" >&2 || true
  done
  exit "${status}"
}

# Prints a usage error and exits.
# Arguments: message.
die_usage() {
  die "${EXIT_USAGE}" "$1" "To list the options, run: ${OWN_COMMAND} -- --help"
}

# Finds the directory of this script on a drive, or else takes the drive itself. Exits if that is not a directory.
# Arguments: the drive; the directory from which the script was started.
# Globals: sets OUTPUT_DIR.
choose_drive_directory() {
  local drive=$1 caller_dir=$2 state_dir
  if [[ ${drive} != /* ]]; then
    drive=${caller_dir}/${drive}
  fi
  [[ -d ${drive} ]] || die_usage "\"$1\" is neither a directory nor an option"
  read -r state_dir < state-dir
  OUTPUT_DIR=${drive%/}/${state_dir##*/}-${VERB}
  if [[ ! -d ${OUTPUT_DIR} ]]; then
    OUTPUT_DIR=${drive}
  fi
}

# Parses the command line. Exits after printing the help or a usage error.
# Arguments: the directory from which the script was started; the command line.
# Globals: sets HOST, OUTPUT_DIR and COMMAND.
parse_arguments() {
  local caller_dir=$1
  shift
  while (($# > 0)); do
    if ((${#COMMAND[@]} > 0)) && [[ $1 != --host ]]; then
      COMMAND+=("$1")
      shift
      continue
    fi
    case $1 in
      health | rejoin | stop | uninstall | snapshot | link)
        [[ ${VERB} == report ]] || die_usage "$1 requires report.run or a bundle"
        [[ -z ${OUTPUT_DIR} ]] || die_usage "the options of $1 must follow it"
        COMMAND=("$1")
        ;;
      -- | "${VERB}") ;;
      --help | -h | help)
        printf '%s\n' "${HELP[${VERB}]}"
        exit 0
        ;;
      --host)
        [[ -n ${2-} ]] || die_usage "$1 requires a value"
        [[ $2 =~ ^[a-z0-9][a-z0-9.-]*$ && -d hosts/$2 ]] || die_usage "--host: the cluster has no host named \"$2\""
        HOST=$2
        shift
        ;;
      --write-back)
        [[ ${BUNDLEGEN_FILE-} == /* ]] || die_usage "$1 requires that this script is started from ${VERB}.run"
        OUTPUT_DIR=${BUNDLEGEN_FILE%/*}/
        ;;
      --output)
        [[ -n ${2-} ]] || die_usage "$1 requires a value"
        OUTPUT_DIR=$2
        if [[ $2 != /* ]]; then
          OUTPUT_DIR=${caller_dir}/$2
        fi
        [[ -d ${OUTPUT_DIR} ]] || die_usage "--output: \"$2\" is not a directory"
        shift
        ;;
      [!-]*) choose_drive_directory "$1" "${caller_dir}" ;;
      *) die_usage "unknown option \"$1\"" ;;
    esac
    shift
  done
  # The options of another verb may have relative paths, and that verb finds the directory of the script by itself.
  if ((${#COMMAND[@]} == 0)); then
    OUTPUT_DIR=${OUTPUT_DIR:-${BUNDLEGEN_DIRECTORY-}}
  fi
  OUTPUT_DIR=${OUTPUT_DIR:-${caller_dir}}
  if [[ ${COMMAND[0]-} == @(stop|uninstall) && " ${COMMAND[*]} " != *' '@(--local|--help)' '* ]]; then
    die_usage "report.run can run ${COMMAND[0]} only with --local"
  fi
}

# Finds the hosts whose addresses are on an interface of this machine.
# Globals: sets LOCAL_HOSTS.
find_local_hosts() {
  local name address interfaces
  if ! hash ip 2> /dev/null; then
    die "${EXIT_PREFLIGHT}" "cannot list this host's addresses because the ip command is not installed" \
      "Install the package iproute2 (named iproute on some distributions)."
  fi
  while read -r name address; do
    if interfaces=$(ip -oneline address show to "${address}" 2> /dev/null) && [[ -n ${interfaces} ]]; then
      LOCAL_HOSTS+=("${name}")
    fi
  done < addresses
}

# Chooses the host for a machine that has no host's address: the installed one, or else any member, whose settings
# locate the data.
# Globals: sets HOST and, in the second case, BUNDLEGEN_HOST_CHOICE for the installer.
choose_host_without_address() {
  local state_dir
  read -r state_dir < state-dir
  HOST=$(sed -n "s/^HOST='\([a-z0-9][a-z0-9.-]*\)'\$/\1/p" -- "${state_dir}/bundle/bundle.conf" 2> /dev/null) || true
  if [[ -z ${HOST} || ! -d hosts/${HOST} ]]; then
    read -r HOST _ < addresses
    export BUNDLEGEN_HOST_CHOICE=unknown
  fi
}

# Asks which host a machine without any host's address will be. Exits if there is no terminal, or no such host.
# Globals: sets HOST.
ask_for_future_host() {
  local name address
  local -a hosts=()
  while read -r name address; do
    hosts+=("  ${name} (${address})")
  done < addresses
  local -a hints=(
    "If it will get its address later, name its host: ${OWN_COMMAND} --output ${OUTPUT_DIR@Q} --host NAME"
    'If its host is not listed, add that to the specification and run: bundlegen enroll cluster.yaml'
  )
  if [[ ! -t 0 ]]; then
    die "${EXIT_WRONG_HOST}" "this machine has the address of none of these hosts:" "${hosts[@]}" "${hints[@]}"
  fi
  wrap_for_terminal 'This machine has the address of none of these hosts:' >&2
  printf '%s\n' "${WRAPPED_TEXT}" "${hosts[@]}" >&2 || true
  if ! read -r -p 'Which host will it be? ' HOST; then
    printf '\n' >&2 || true
  fi
  if [[ ! ${HOST} =~ ^[a-z0-9][a-z0-9.-]*$ || ! -d hosts/${HOST} ]]; then
    die "${EXIT_WRONG_HOST}" "the cluster has no host named \"${HOST}\"" "${hints[@]}"
  fi
}

# Decides which host this machine is. Only its bundle needs the address: an enrollment may precede that, and a report
# may follow its loss.
# Globals: sets HOST, and BUNDLEGEN_HOST_CHOICE for the installer unless the address has decided.
choose_host() {
  local options="--output ${OUTPUT_DIR@Q}"
  unset BUNDLEGEN_HOST_CHOICE
  if [[ ${VERB} == report && -n ${HOST} ]]; then
    export BUNDLEGEN_HOST_CHOICE=named
    return 0
  fi
  find_local_hosts
  if ((${#LOCAL_HOSTS[@]} == 0)) && [[ ${VERB} == report ]]; then
    choose_host_without_address
  elif ((${#LOCAL_HOSTS[@]} == 0)); then
    if [[ -z ${HOST} ]]; then
      ask_for_future_host
    fi
    export BUNDLEGEN_HOST_CHOICE=future
  elif [[ -z ${HOST} ]] && ((${#LOCAL_HOSTS[@]} > 1)); then
    if ((${#COMMAND[@]} > 0)); then
      options=${COMMAND[*]@Q}
    fi
    die "${EXIT_USAGE}" "this machine has the addresses of several hosts: ${LOCAL_HOSTS[*]}" \
      "Choose one, for example: ${OWN_COMMAND} -- --host ${LOCAL_HOSTS[0]} ${options}"
  else
    HOST=${HOST:-${LOCAL_HOSTS[0]}}
  fi
}

# Tells the installer if bundlegen-apply has started this script, which it unpacks to a directory named `payload`.
# That command accepts a signed file under any name, and the operator may believe that this one is a bundle. So this
# function exits unless the file has its original name.
note_verified_start() {
  unset BUNDLEGEN_IS_APPLIED
  [[ ${PWD} == */bundlegen-unpack.*/payload ]] || return 0
  local name=${BUNDLEGEN_FILE-}
  name=${name##*/}
  # A FAT drive may change the case of a short name.
  if [[ ${name,,} != "${VERB}.run" ]]; then
    die "${EXIT_PREFLIGHT}" "${name} is a renamed copy of ${VERB}.run, so it was not run" \
      "Copy the files from the workstation again."
  fi
  export BUNDLEGEN_IS_APPLIED=yes
}

# Finds the command with which the user has started this script.
# Globals: sets OWN_COMMAND.
find_own_command() {
  local runner=sh
  if [[ -n ${BUNDLEGEN_IS_APPLIED-} ]]; then
    runner=/usr/local/sbin/bundlegen-apply
  fi
  printf -v OWN_COMMAND '%s%s %q' "${SUDO_USER:+sudo }" "${runner}" "${BUNDLEGEN_FILE:-${VERB}.run}"
}

# Completes the payload of this host and replaces this script with its installer.
# Arguments: the command line.
main() {
  local caller_dir=${USER_PWD:-${PWD}} installer=member.sh
  export PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin:/opt/bin LC_ALL=C
  cd -P -- "${BASH_SOURCE[0]%/*}"
  read -r VERB < verb
  note_verified_start
  find_own_command
  parse_arguments "${caller_dir}" "$@"
  umask 077
  choose_host
  mv -- "hosts/${HOST}" payload
  if grep -q -x "KIND='control-plane'" payload/bundle.conf; then
    if [[ ${COMMAND[0]-link} != @(health|link) ]]; then
      die "${EXIT_WRONG_HOST}" "${COMMAND[0]} is for etcd members, but ${HOST} is a control plane" \
        "If this machine has a member's data, add --host with the name of that member."
    fi
    installer=control-plane.sh
  elif [[ ${COMMAND[0]-} == link ]]; then
    die "${EXIT_WRONG_HOST}" "link is for control planes, but ${HOST} is an etcd member" "Run it on each control plane."
  fi
  cp -- "${installer}" payload/install.sh
  # The installer writes the file to the directory from which it believes it was started.
  BUNDLEGEN_SCRIPT=${VERB} USER_PWD=${OUTPUT_DIR} exec /bin/bash -p "${PWD}/payload/install.sh" \
    "${COMMAND[@]:-${VERB}}"
}
