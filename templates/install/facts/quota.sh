# shellcheck shell=bash
# The size limit of etcd's database, and the thresholds that bundlegen-health and bundlegen-maintain share.

readonly DEFAULT_QUOTA_BYTES=2147483648    # etcd server/storage/quota.go, DefaultQuotaBytes
readonly NO_QUOTA_BYTES=999999999999999999 # Stands for a negative quota-backend-bytes, which turns the limit off.
readonly NEARLY_FULL_PERCENT=80

# OpenShift defragments at the same thresholds.
readonly RECLAIMABLE_PERCENT=45 RECLAIMABLE_BYTES=104857600

LOWERS_QUOTA=no # Whether check_quota has found that this bundle sets a smaller quota than the installed one.

# Prints a member's quota in bytes, as its running etcd reports it. Failing that, prints the quota that the Pod manifest
# on this host sets, or else that of the bundle. The three differ after a manual edit and while a change is rolled out.
# Arguments: the member's address, or nothing to read only the files on this host.
read_quota() {
  local address=${1-} quota='' manifest flag_pattern=$'\n'" *- [\"']?--quota-backend-bytes=([-0-9A-Za-z_]+)"
  if [[ -n ${address} ]]; then
    # The response is too large for bash to read quickly, and has numbers such as 2.147483648e+09.
    quota=$(send_tls_request "${address}" "${CONF[CLIENT_PORT]}" GET /metrics \
      | awk '$1 == "etcd_server_quota_backend_bytes" { printf "%.0f", $2 }') || true
  fi
  if [[ -z ${quota} && -f ${ROOT}${POD_MANIFEST} ]]; then
    read_text "${ROOT}${POD_MANIFEST}" manifest
    quota=0
    if [[ ${manifest} =~ ${flag_pattern} ]]; then
      quota=${BASH_REMATCH[1]}
    fi
  fi
  case ${quota} in
    0) quota=${DEFAULT_QUOTA_BYTES} ;;
    -[1-9]*) quota=${NO_QUOTA_BYTES} ;;
    # bundlegen has already converted other notations, such as hexadecimal.
    *) is_number "${quota}" || quota=${CONF[QUOTA_BYTES]} ;;
  esac
  printf '%s' "${quota}"
}

# Prints a quota for use in messages.
# Arguments: the quota in bytes.
describe_quota() {
  local quota
  parse_number quota "$1" || true
  if ((quota == NO_QUOTA_BYTES)); then
    printf unlimited
  else
    printf '%d MiB' "$((quota / 1048576))"
  fi
}

# Tests whether a size has reached NEARLY_FULL_PERCENT of a quota.
# Arguments: the size and the quota, in bytes.
is_nearly_full() {
  local size quota
  parse_number size "$1" || return 1
  parse_number quota "$2" || return 1
  ((size / NEARLY_FULL_PERCENT >= quota / 100))
}

# Tests whether defragmenting would free a large part of a database.
# Arguments: the size of the database and the part of it that is in use, in bytes.
is_fragmented() {
  local size in_use
  parse_number size "$1" || return 1
  parse_number in_use "$2" || return 1
  ((size - in_use >= RECLAIMABLE_BYTES && (size - in_use) / RECLAIMABLE_PERCENT >= size / 100))
}
