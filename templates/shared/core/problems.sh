# shellcheck shell=bash
# The classification of problems. `bundlegen diagnose` decides on these words, and only quotes the messages.

# A caller sets these for the one command that records a verdict or an error.
PROBLEM_CODE=''         # what is wrong; a verdict without it has the name of its check
PROBLEM_PATHS=''        # the affected paths, separated by spaces
PROBLEM_EDITED_PATHS='' # those among them that someone has edited

DEFAULT_PROBLEM_KIND=note # the kind of a code that is not in PROBLEM_KINDS
FAILURE_CODE=''           # why this run has failed

# The kind of each code of a health check. Codes are part of the public interface, so never rename one.
#
#   obstacle    A person must act before etcd can start. The advisory checks in CHECK_TABLE have this kind by default.
#   repairable  The bundle repairs it.
#   data        The member's data is missing, damaged or inconsistent.
#   symptom     It has many possible causes, and names none.
#   note        It does not keep etcd from working.
declare -rA PROBLEM_KINDS=(
  ['containers']=obstacle
  ['diagnosis']=obstacle
  ['disk-full']=obstacle
  ['expiry']=obstacle
  ['noexec']=obstacle
  ['runtime-error']=obstacle
  ['slow-start']=obstacle
  ['unreached']=obstacle
  ['unusable-data-dir']=obstacle

  ['damaged-binaries']=repairable
  ['damaged-image-store']=repairable
  ['files']=repairable
  ['runtime']=repairable

  ['data']=data
  ['data-error']=data
  ['data-mount']=data
  ['diverged']=data
  ['must-not-vote']=data
  ['replaced-data']=data

  ['alarms']=symptom
  ['api-server']=symptom
  ['container']=symptom
  ['etcd']=symptom
  ['kubelet']=symptom
  ['member']=symptom
  ['members']=symptom
  ['network']=symptom
  ['not-responding']=symptom
  ['peer-error']=symptom
  ['tls-error']=symptom
  ['unexplained']=symptom

  ['expires-soon']=note
  ['missing-find']=note
  ['profile']=note
  ['reissued-certificates']=note
  ['unfinished-install']=note
  ['unfinished-rollback']=note
)

# Records why this run fails, unless it has reported an error already.
# Arguments: the code, which is that of a check, etcd-crashed, unreadable-data or interrupted. It may be empty.
# Globals: sets FAILURE_CODE.
note_failure_code() {
  local code=$1
  if [[ -z ${FIRST_ERROR} && -n ${code} ]]; then
    FAILURE_CODE=${code}
  fi
}

# Prints the code tls-error if OpenSSL's messages show a failed handshake, and otherwise nothing.
# Arguments: a text that quotes those messages.
classify_connection_failure() {
  local messages=$1
  if [[ ${messages} == *@('verify error:'|'SSL alert number ')* ]]; then
    printf tls-error
  fi
}
