# shellcheck shell=bash
# etcdctl with a member's credentials.

# Runs etcdctl with this host's client certificate, and with the local member as the default endpoint.
# Arguments: `none`, `pipe` or `terminal` for etcdctl's standard input; a directory that etcdctl may write to, or an
#   empty string; the arguments for etcdctl.
# Returns: etcdctl's exit status, or that of the container runtime if it cannot start etcdctl.
run_etcdctl() {
  require_effect etcdctl
  local input=$1 writable_dir=$2 pki_dir=${CONF[PKI_DIR]}/etcd endpoint word has_endpoints=no
  local -a defaults=(
    "--cacert=${pki_dir}/ca.crt" "--cert=${pki_dir}/healthcheck-client.crt" "--key=${pki_dir}/healthcheck-client.key"
  )
  shift 2
  # etcdctl combines repeated --endpoints options instead of using the last one.
  for word in "$@"; do
    case ${word} in
      --endpoints | --endpoints=*) has_endpoints=yes ;;
      --) break ;;
      *) ;;
    esac
  done
  if [[ ${has_endpoints} == no ]]; then
    format_host_port "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" endpoint
    defaults+=("--endpoints=https://${endpoint}")
  fi
  run_etcd_tool "${input}" "${writable_dir}" etcdctl "${defaults[@]}" "$@"
}
