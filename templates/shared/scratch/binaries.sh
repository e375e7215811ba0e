# shellcheck shell=bash
# Trial runs of binaries that are about to be installed.

# Runs the given binary with the arguments that make it print its version.
run_binary_version() {
  local file=$1
  case ${file##*/} in
    kubeadm) run_with_time_limit "${COMMAND_TIME_LIMIT}" "${file}" version -o short ;;
    kubectl) run_with_time_limit "${COMMAND_TIME_LIMIT}" "${file}" version --client ;;
    containerd-shim-*) run_with_time_limit "${COMMAND_TIME_LIMIT}" "${file}" -v ;;
    *) run_with_time_limit "${COMMAND_TIME_LIMIT}" "${file}" --version ;;
  esac
}
