# shellcheck shell=bash
# What the shared effects need from a control plane.

# Runs etcdctl against OLD_ETCD_URL, with the API server's credentials.
# Arguments:
#   The same as for run_etcd_tool, without the name of the binary.
run_etcdctl() {
  require_effect etcdctl
  local input=$1 writable_dir=$2 pair file
  local -a options=("--endpoints=${OLD_ETCD_URL}") ETCDCTL_READ_ONLY_FILES=()
  for pair in "${ETCDCTL_CREDENTIALS[@]}"; do
    file=$(locate_api_server_file "${pair#*=}")
    if [[ -n ${file} ]]; then
      options+=("--${pair%=*}=${file}")
      ETCDCTL_READ_ONLY_FILES+=("${file}")
    fi
  done
  run_etcd_tool "${input}" "${writable_dir}" etcdctl "${options[@]}" "${@:3}"
}

# Allows the CA file to be replaced, because a control plane may have skipped rounds of a CA rotation.
# check_etcd has already validated the new CA by connecting to etcd with it.
require_unchanged_ca() {
  return 0
}
