# shellcheck shell=bash
# A trial start of kubelet, which ends as soon as kubelet has validated its settings.

# Prints the error with which kubelet rejects its flags or its configuration file.
#
# kubelet has no dry run. After the validation, it creates a certificate and takes its lock, before it opens a port or
# contacts the runtime (kubernetes cmd/kubelet/app/server.go). Paths below /dev/null make it exit there.
# Arguments: the kubelet binary; its flags.
# Returns: 1 if it has reported no such error.
find_kubelet_settings_error() {
  local output error
  output=$(run_with_time_limit "${VERSION_TIME_LIMIT}" "$@" --{cert-dir,lock-file,root-dir}=/dev/null/trial \
    2>&1 < /dev/null 9>&-) || true
  error=$(grep -a -E '^(panic|Error): |^[EF][0-9]{4} |^[{].*"err":' <<< "${output}" | tail -n 1) || return 1
  # The client CA may be a file that the bundle has yet to install. The kubelet-files check covers it.
  if [[ ${error} == *@(/dev/null|'client CA file')* ]]; then
    return 1
  fi
  # In JSON, kubelet's key for the error differs from etcd's.
  error=${error/'"err":'/'"error":'}
  print_log_line_message "${error#* err=}"
}
