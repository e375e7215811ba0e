# shellcheck shell=bash
# The receipts of `link` and `apply-config`, without which the workstation does not call a change complete.

STEP_OUTCOME=failed   # The outcome for the receipt. A verb sets it when it has finished.
IS_STEP_CONFIRMED=yes # Whether this run has seen everything that its outcome stands for.

# Warns that the result of this run could not be observed, and keeps its receipt from claiming it.
# Arguments:
#   The message; the hint.
# Globals:
#   Sets IS_STEP_CONFIRMED.
warn_unconfirmed() {
  IS_STEP_CONFIRMED=no
  warn "$@"
}

# Sets the outcome of a run that has finished, and prints its result.
# Arguments:
#   The outcome and the result if everything was observed.
# Globals:
#   Sets STEP_OUTCOME.
finish_step() {
  local outcome=$1 result=$2
  if [[ ${IS_STEP_CONFIRMED} == no ]]; then
    outcome=unconfirmed result='The result is NOT confirmed. See the warnings above.'
  fi
  STEP_OUTCOME=${outcome}
  log_info "${result}"
}

# Writes the receipt when the run ends, unless it was refused or has only repeated the previous run. These verbs act for
# the installed change, whichever copy of the installer runs them, so the receipt names that change.
# Globals:
#   Changes PAYLOAD_DIGEST, CONF[CHANGE] and CONF[CHANGE_ID].
write_step_receipt() {
  local receipt text=''
  is_same_host_installed || return 0
  PAYLOAD_DIGEST=$(sha256 "${HOST_STATE_DIR}/bundle/MANIFEST")
  CONF[CHANGE]=$(installed_conf_value CHANGE) CONF[CHANGE_ID]=$(installed_conf_value CHANGE_ID)
  receipt=$(newest_receipt)
  if [[ -f ${receipt} ]]; then
    read_text "${receipt}" text
  fi
  if ((${#EFFECTS_DONE[@]} == 0)); then
    ((RUN_EXIT_STATUS != EXIT_PREFLIGHT)) || return 0
    [[ ${text} != *"\"${PAYLOAD_DIGEST}\""*"\"verb\": \"${VERB}\""*"\"outcome\": \"${STEP_OUTCOME}\""* ]] || return 0
  fi
  write_receipt "${RUN_EXIT_STATUS}" "${STEP_OUTCOME}"
}
