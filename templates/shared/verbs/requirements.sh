# shellcheck shell=bash
# The enforcement of what each verb requires.
#
# Each installer's VERB_REQUIREMENTS lists what must hold before a verb's do_VERB function is called:
#
#   root         The user is root.
#   state-dir    The state directory passes require_secure_state_dir.
#   host-bundle  The bundle is for a specific host, so it is not the base bundle.
#   restore      The bundle belongs to a restore.
#   right-host   This machine is the host that the bundle is for.
#   payload      The files to install are present. The installer's copy on the host does not have them.
#   lock         No other run is in progress on this host. The lock is held until the run ends.
#   live         The target is the running system, so --root is not allowed.
#   image.sh     The bundle contains image.sh, which implements the verb.
#   installed    The run uses the settings of the installed bundle, if there is one, instead of its own.
#
# A row `VERB --local` applies instead of the verb's own if that option is given.

ACTS_LOCALLY=no # --local

# Tests whether a word from the command line is a verb.
# Arguments: word.
is_verb() {
  local word=$1
  [[ ${word} =~ ^[a-z][a-z-]*$ && -n ${VERB_REQUIREMENTS[${word}]+x} ]]
}

# Tests whether the table lists a requirement for the verb of this run.
# Arguments: requirement.
verb_requires() {
  local requirement=$1 row=${VERB}
  if [[ ${ACTS_LOCALLY} == yes && -n ${VERB_REQUIREMENTS["${VERB} --local"]+x} ]]; then
    row+=' --local'
  fi
  [[ " ${VERB_REQUIREMENTS[${row}]} " == *" ${requirement} "* ]]
}

# Exits unless the user, the host and the bundle meet the verb's remaining requirements. Takes the lock if required.
enforce_verb_requirements() {
  if verb_requires root && ((EUID != 0)); then
    refuse "${VERB} must be run as root" "Run the same command with sudo."
  fi
  require_paths_inside_root
  if verb_requires state-dir; then
    require_secure_state_dir
  fi
  if verb_requires payload && is_installed_copy; then
    die_usage \
      "${VERB} requires the bundle itself; the installer copy on this host does not include the files to install"
  fi
  if verb_requires right-host; then
    require_target_host
  fi
  if verb_requires restore && [[ ${CONF[OPERATION]} != restore ]]; then
    die_usage "${VERB} requires a bundle that was built for a restore"
  fi
  if verb_requires lock; then
    take_lock
  fi
}
