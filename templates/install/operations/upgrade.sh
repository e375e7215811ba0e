# shellcheck shell=bash
# upgrade: another version of etcd. It can be undone until the cluster itself has reached the new version.

# etcd 3.6 does not start if its log holds requests of the old API that 3.4 wrote, and 3.7 not with any, such as those of 3.5
# (etcd server/etcdserver/apply_v2.go, server/etcdserver/server.go).
check_v2_requests() {
  local file asked kept=0 wanted requests=$'\x12\x04QGET'
  is_starting_upgrade && [[ -n ${ETCD_CLUSTER_VERSION} ]] || return 0
  wanted=$(get_image_version "${CONF[ETCD_IMAGE]}") && wanted=$(get_etcd_minor "${wanted}") \
    && ((wanted >= 6 && $(get_etcd_minor "${ETCD_CLUSTER_VERSION}") < wanted)) || return 0
  ((wanted == 6)) || requests=$'\x12(\x03PUT|\x04(QGET|POST|SYNC)|\x06DELETE)'
  for file in "${CONF[DATA_DIR]}"/member/snap/*.snap; do
    [[ ! ${file##*/} =~ ^[0-9a-f]{16}-([0-9a-f]{16})\.snap$ ]] || ((16#${BASH_REMATCH[1]} <= kept)) || kept=$((16#${BASH_REMATCH[1]}))
  done
  if find_last_v2_request asked "${requests}" && ((asked > kept)); then
    fail_check "etcd's log still has requests that etcd 3.$((wanted == 6 ? 4 : 5)) wrote, and etcd 3.${wanted} does not start on them" \
      "They go after 10000 writes. To have that at once, set etcd.extraArgs snapshot-count to \"10\" in a change of its own."
  fi
  pass_check_by_default v2-requests "etcd's log has nothing that etcd 3.${wanted} does not start on"
}

# VARIABLE PATTERN: Sets it to the index of the last such entry (raftpb.Entry: type, term, index, data).
find_last_v2_request() {
  local number='( [89a-f][0-9a-f]){0,9} [0-7][0-9a-f]' file place text found=''
  local -a bytes
  for file in "${LOCAL_WAL_DIR}"/*.wal; do
    while IFS=: read -r place _; do
      parse_number place "${place}" || true
      ((place >= 48)) || continue
      read -r -d '' -a bytes < <(od -An -v -tx1 -j "$((place - 48))" -N 48 -- "${file}") || true
      text=" ${bytes[*]}"
      [[ ! ${text} =~ \ 08\ 00\ 10${number}\ 18(${number})\ 22( [0-9a-f]{2}){1,2}\ 08${number}$ ]] || found=$(decode_varint "${BASH_REMATCH[2]}")
    done < <(LC_ALL=C grep -aboE "$2" "${file}" 2> /dev/null | tail -n 9)
  done
  [[ -n ${found} ]] && printf -v "$1" '%s' "${found}"
}

record_previous_etcd_version() {
  [[ -z ${MEMBER_VERSIONS[${CONF[HOST]}]-} ]] || has_journal_entry "${JOURNAL_DIR}" version || journal_append version "${MEMBER_VERSIONS[${CONF[HOST]}]}"
}

# FOLDER...: Prints why the etcd that comes back if these are undone could not start; fails if it could.
explain_rollback_version_conflict() {
  local folder before member version
  is_live_system || return 1
  for folder in "$@"; do
    before=$(read_journal_entry "${folder}" version) || continue
    [[ ${before} =~ ^${ETCD_VERSION_PATTERN}$ ]] || continue
    # this member may say it where it takes no certificate, and may be behind the others
    for member in '' "${MEMBERS[@]}"; do
      if [[ -z ${member} ]]; then read_cluster_version; else query_etcd_version "${member#*=}" version; fi || continue
      if (($(get_etcd_minor "${ETCD_CLUSTER_VERSION}") > $(get_etcd_minor "${before}"))); then
        printf 'the cluster has gone up to etcd %s, and etcd %s, which would come back here, does not start with it' "${ETCD_CLUSTER_VERSION}" "${before}"
        return 0
      fi
      [[ -z ${member} ]] || break
    done
  done
  return 1
}

# Sets ETCD_CLUSTER_VERSION without a certificate (etcd server/etcdserver/api/membership/metrics.go).
read_cluster_version() {
  local MAX_RESPONSE_BYTES=1048576 line='etcd_cluster_version\{cluster_version="(3\.(0|[1-9][0-9]{0,2}))"\} 1'
  request_metrics_port /metrics && [[ ${HTTP_BODY} =~ ${line} ]] || return 1
  ETCD_CLUSTER_VERSION=${BASH_REMATCH[1]}.0
}
