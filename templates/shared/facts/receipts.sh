# shellcheck shell=bash
# The receipts on this host. steps/receipt.sh writes them.

# Prints the paths of this host's receipts, one per line, oldest first.
# Each receipt contains the checksum of the previous one. The order follows that chain, because the clock may be wrong.
list_receipts() {
  local file checksum text current=''
  local -a files=("${HOST_STATE_DIR}"/receipts/*.json) chain=()
  local -A file_by_checksum=() previous_checksum=() has_successor=()
  cache_file_attributes "${files[@]}"
  for file in "${files[@]}"; do
    get_file_attribute "${file}" sha256 checksum
    [[ -n ${checksum} ]] || continue
    file_by_checksum[${checksum}]=${file}
    read_text "${file}" text
    if [[ ${text} =~ \"previousReceiptDigest\":\ \"([0-9a-f]{64})\" ]]; then
      previous_checksum[${file}]=${BASH_REMATCH[1]}
      has_successor[${BASH_REMATCH[1]}]=yes
    fi
  done
  # The newest receipt is the one that no other receipt refers to.
  for file in "${files[@]}"; do
    get_file_attribute "${file}" sha256 checksum
    if [[ -n ${checksum} && -z ${has_successor[${checksum}]-} ]]; then
      current=${file}
    fi
  done
  while [[ -n ${current} ]]; do
    chain=("${current}" "${chain[@]}")
    checksum=${previous_checksum[${current}]-none}
    current=${file_by_checksum[${checksum}]-}
  done
  if ((${#chain[@]} > 0)); then
    printf '%s\n' "${chain[@]}"
  fi
}

# Prints the path of this host's newest receipt, or nothing if there is none.
newest_receipt() {
  local -a files
  mapfile -t files < <(list_receipts)
  if ((${#files[@]} > 0)); then
    printf '%s' "${files[-1]}"
  fi
}

# Prints the path of the newest receipt of a successful run, or nothing if there is none.
newest_successful_receipt() {
  local receipt newest=''
  while IFS= read -r receipt; do
    if grep -q -F '"exitCode": 0,' -- "${receipt}"; then
      newest=${receipt}
    fi
  done < <(list_receipts)
  printf '%s' "${newest}"
}
