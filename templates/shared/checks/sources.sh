# shellcheck shell=bash
# The sources of facts that checks depend on. A check that gets no facts finds no problem, which is not a pass.

declare -A IS_SOURCE_AVAILABLE=() # yes or no, for each source that has been tried

# Turns each pass into "not checked" if CHECK_TABLE lists a source for that check which is not available.
# Globals: updates CHECK_STATE, CHECK_TEXT, CHECK_HINT and IS_SOURCE_AVAILABLE.
withdraw_unfounded_passes() {
  local index source pattern
  for index in "${!CHECK_NAME[@]}"; do
    pattern=$'\n'"${CHECK_NAME[index]} "$'[^\n]*'' needs:([a-z,-]+)'
    [[ ${CHECK_VERDICT[index]} == ok && ${CHECK_STATE[index]} == checked && ${CHECK_TABLE} =~ ${pattern} ]] || continue
    for source in ${BASH_REMATCH[1]//,/ }; do
      if [[ -z ${IS_SOURCE_AVAILABLE[${source}]-} ]]; then
        IS_SOURCE_AVAILABLE[${source}]=yes
        (has_source "${source}") > /dev/null 2>&1 || IS_SOURCE_AVAILABLE[${source}]=no
      fi
      if [[ ${IS_SOURCE_AVAILABLE[${source}]} == no ]]; then
        withdraw_pass "${index}" "${source}"
        break
      fi
    done
  done
}

# Tests whether a source of facts answers a question that any host can answer.
# Arguments: the source.
has_source() {
  local source=$1
  if [[ ${source} == root ]]; then
    ((EUID == 0))
    return "$?"
  fi
  # The checks of a directory tree do not ask the running system.
  is_live_system || [[ ${source} == openssl ]] || return 0
  case ${source} in
    dd) dd if=/dev/null count=0 ;;
    findmnt) findmnt --target / ;;
    ip) ip -oneline address show to 127.0.0.1 ;;
    kubelet) get_kubelet_minor_version _ || will_bundle_bring_kubelet ;;
    openssl) openssl version ;;
    ss) ss -H -l -t -n ;;
    systemctl) systemctl show -p LoadState kubelet.service ;;
    tr) tr a b < /dev/null ;;
    *) return 1 ;;
  esac
}

# Tests whether this is an enrollment for a bundle with binaries, whose kubelet has the specification's version.
will_bundle_bring_kubelet() {
  [[ ${VERB} == @(enroll|report) && ! -e ${HOST_STATE_DIR}/bundle/bundle.conf ]] && has_managed_binaries
}

# Turns one pass into "not checked".
# Arguments: the index of the verdict; the source that is not available.
withdraw_pass() {
  local index source=$2 reason="$2 is missing or does not work" remedy="Install or repair $2."
  parse_number index "$1"
  if [[ ${source} == root ]]; then
    reason='only root can see everything that this check looks at' remedy=${NEEDS_ROOT_REMEDY}
  fi
  CHECK_STATE[index]=not-checked
  CHECK_TEXT[index]="not checked: ${reason}"
  CHECK_HINT[index]=${remedy}
}
