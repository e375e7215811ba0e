# shellcheck shell=bash
# Receipts: what a run did to this host. Hashes and names, never secrets.

RUN_STARTED_AT=0              # seconds since 1970
declare -A CHECKSUM_BEFORE=() # path: SHA-256 before this run, `link`, or empty: there was no file
PHASE='' PHASE_START=0        # what this run is doing, and since when
TIMINGS=''                    # of the phases that have ended, as JSON

begin_phase() {
  local moment
  get_epoch_seconds moment
  [[ -z ${PHASE} ]] || TIMINGS+="\"${PHASE}\": $((moment - PHASE_START)), "
  PHASE=$1 PHASE_START=${moment}
}

record_checksums_before() {
  local path sum
  cache_file_attributes "${@/#/"${ROOT}"}"
  for path in "$@"; do
    get_file_attribute "${ROOT}${path}" sha256 sum
    CHECKSUM_BEFORE[${path}]=${sum}
  done
}

changed_json() {
  local path comma='' mode after text
  local -a paths=()
  ((${#CHECKSUM_BEFORE[@]} == 0)) || mapfile -t paths < <(printf '%s\n' "${!CHECKSUM_BEFORE[@]}" | sort)
  cache_file_attributes "${paths[@]/#/"${ROOT}"}"
  printf '['
  for path in "${paths[@]}"; do
    get_file_attribute "${ROOT}${path}" sha256 after
    get_file_attribute "${ROOT}${path}" mode mode
    text=$(json_printf '{"path": %s, "before": %s, "after": %s, "mode": %s}' "${path}" "${CHECKSUM_BEFORE[${path}]}" "${after}" "${mode}")
    printf '%s\n    %s' "${comma}" "${text//: \"\"/: null}"
    comma=','
  done
  printf ']'
}

tools_json() {
  local name comma=''
  local -A tool=([bash]=${BASH_VERSION})
  capture_first_line 'tool[openssl]' openssl version
  if is_live_system; then
    capture_first_line 'tool[systemd]' systemctl --version
    capture_first_line 'tool[containerd]' containerd --version
    kubelet_version 'tool[kubelet]'
    [[ ${CONF[MANIFEST_MODE]-kubeadm} != kubeadm ]] || kubeadm_version 'tool[kubeadm]'
  fi
  printf '{'
  for name in bash openssl systemd kubelet kubeadm containerd; do
    [[ -n ${tool[${name}]-} ]] || continue
    json_printf "${comma}\"${name}\": %s" "${tool[${name}]}"
    comma=', '
  done
  printf '}'
}

# The oldest first. Each names the one before it, whatever the clock says.
list_receipts() {
  local file sum text newest=''
  local -a files=("${HOST_STATE_DIR}"/receipts/*.json) order=()
  local -A of=() before=() is_named=()
  cache_file_attributes "${files[@]}"
  for file in "${files[@]}"; do
    get_file_attribute "${file}" sha256 sum
    [[ -n ${sum} ]] || continue
    of[${sum}]=${file}
    read_text "${file}" text
    [[ ! ${text} =~ \"previousReceiptDigest\":\ \"([0-9a-f]{64})\" ]] || before[${file}]=${BASH_REMATCH[1]} is_named[${BASH_REMATCH[1]}]=yes
  done
  for file in "${files[@]}"; do
    get_file_attribute "${file}" sha256 sum
    [[ -z ${sum} || -n ${is_named[${sum}]-} ]] || newest=${file}
  done
  while [[ -n ${newest} ]]; do
    order=("${newest}" "${order[@]}")
    newest=${of[${before[${newest}]-none}]-}
  done
  ((${#order[@]} == 0)) || printf '%s\n' "${order[@]}"
}

newest_receipt() {
  local -a files
  mapfile -t files < <(list_receipts)
  ((${#files[@]} == 0)) || printf '%s' "${files[-1]}"
}

receipt_json() {
  local ended previous
  begin_phase end
  get_epoch_seconds ended
  previous=$(newest_receipt)
  [[ -z ${previous} ]] || previous=$(sha256 "${previous}")
  json_printf '{\n  "format": 1,\n  "bundlegenVersion": %s,\n  "cluster": %s,\n  "change": %s,\n' \
    "${CONF[BUNDLEGEN_VERSION]}" "${CONF[CLUSTER]}" "${CONF[CHANGE]}"
  json_printf '  "host": %s,\n  "address": %s,\n  "payloadDigest": %s,\n  "verb": %s,\n' \
    "${CONF[HOST]}" "${CONF[ADDRESS]}" "${PAYLOAD_DIGEST}" "${VERB}"
  json_printf '  "startedAt": %s,\n  "endedAt": %s,\n' "$(iso_time "${RUN_STARTED_AT}")" "$(iso_time "${ended}")"
  json_printf "  \"exitCode\": $1,"'\n  "outcome": %s,\n  "error": %s,\n' "$2" "${FIRST_ERROR}"
  json_printf '  "machineId": %s,\n  "hostname": %s,\n' "$(machine_id)" "$(host_name)"
  printf '  "undone": ' && json_list "${ROLLED_BACK_CHANGES[@]}"
  printf ',\n  "changed": ' && changed_json
  printf ',\n  "effects": ' && json_list "${EFFECTS_DONE[@]}"
  printf ',\n  "movedAside": ' && json_list "${MOVED_ASIDE[@]}"
  printf ',\n  "checks": ' && verdicts_json
  printf ',\n  "ignored": ' && json_list "${IGNORED_CHECKS[@]}"
  printf ',\n  "timings": {%s"end": 0},\n  "tools": ' "${TIMINGS}" && tools_json
  previous=$(json_printf '"previousReceiptDigest": %s' "${previous}")
  printf ',\n  %s,\n' "${previous/%\"\"/null}"
}

write_receipt() {
  local name text digest
  name=${HOST_STATE_DIR}/receipts/$(timestamp)-${CONF[HOST]}-${VERB}.json
  # two runs within a second
  while [[ -e ${name} ]]; do name=${name%.json}+.json; done
  if text=$(receipt_json "$1" "$2")$'\n' && digest=$(printf '%s' "${text}" | sha256sum) \
    && write_state_file "${name}" "${text}  \"receiptDigest\": \"${digest%% *}\""$'\n}\n'; then
    log_info "Receipt: ${name}"
  else
    warn "the receipt ${name} could not be written"
  fi
}
