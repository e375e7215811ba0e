# shellcheck shell=bash
# The wait until a restarted kubelet has admitted the member's Pod. A denied etcd keeps answering for a moment.

readonly DENIAL_SECONDS=10 # kubelet kills a denied Pod within two seconds (pkg/kubelet/kubelet.go, housekeepingPeriod).

ADMISSION_ERROR='' # Why the last wait has failed.

# Waits until kubelet has admitted the member's Pod. Call it when kubelet has come back after clear_admission_marks.
# Globals: sets ADMISSION_ERROR.
# Returns: 1 if it has not.
wait_for_admission() {
  local HEALTH_REASON='waiting for kubelet to admit the etcd Pod'
  ADMISSION_ERROR="the restarted kubelet has not admitted the etcd Pod within ${KUBELET_RETURN_SECONDS} seconds"
  retry "${KUBELET_RETURN_SECONDS}" 0.1 has_kubelet_admitted_member || return 1
  ADMISSION_ERROR=''
}

# Looks once for kubelet's decision.
# Globals: sets ADMISSION_ERROR after a denial.
# Returns: 0 if it has admitted the member's Pod, 1 to keep waiting, 2 if it has denied it.
has_kubelet_admitted_member() {
  local state error
  state=$(classify_admission)
  if [[ ${state} == admitted ]]; then
    return 0
  elif ((RETRY_ELAPSED_SECONDS == 0)); then
    # The log may still end with the previous kubelet.
    return 1
  elif error=$(find_pod_start_error etcd 100) && [[ ${error} == *'not admitted'* ]]; then
    ADMISSION_ERROR="the restarted kubelet stops etcd: ${error}"
    return 2
  elif ((RETRY_ELAPSED_SECONDS < DENIAL_SECONDS)); then
    return 1
  elif [[ -z $(list_etcd_pids) ]]; then
    ADMISSION_ERROR='the restarted kubelet has not admitted the etcd Pod, and etcd is no longer running'
    return 2
  fi
  # Without a usable mark, the only evidence is that kubelet has let etcd live.
  [[ ${state} == unknown ]] && has_kubelet_process
}
