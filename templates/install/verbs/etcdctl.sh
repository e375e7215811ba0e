# shellcheck shell=bash
# The "etcdctl" verb, which is installed as bundlegen-etcdctl.

ETCDCTL_ARGUMENTS=() # everything on the command line after the verb

# Implements the "etcdctl" verb: runs the etcdctl of the etcd image, and exits with its status.
do_etcdctl() {
  local input=none snapshot_dir='' status=0 tool
  tool=$(get_image_tool)
  has_command "${tool}" || refuse "${tool} is not installed, but it is needed to run etcdctl" "Install ${tool}."
  if [[ ! -f ${CONF[PKI_DIR]}/etcd/healthcheck-client.key ]]; then
    refuse "this host has no etcd client certificate" "Run this command on a host that is a member of the cluster."
  fi
  if needs_standard_input "${ETCDCTL_ARGUMENTS[@]}"; then
    input=pipe
    if [[ -t 0 && -t 1 ]]; then
      input=terminal
    fi
  fi
  resolve_snapshot_argument snapshot_dir
  run_etcdctl "${input}" "${snapshot_dir}" "${ETCDCTL_ARGUMENTS[@]}" || status=$?
  exit "${status}"
}

# Tests whether etcdctl may read standard input. A container consumes all input that it is given, which would end a
# caller's `while read` loop early.
# Arguments: the arguments for etcdctl.
needs_standard_input() {
  while (($# > 0)); do
    case $1 in
      txn | user | -i | --interactive* | --user | --user=*) return 0 ;;
      put)
        # Without a value, `put` reads it from standard input.
        if (($# < 3)) || [[ $2 == -* || $3 == -* ]]; then
          return 0
        fi
        ;;
      *) ;;
    esac
    shift
  done
  return 1
}

# Makes the file argument of `snapshot save` or `snapshot status` absolute, so that the container can use it.
# Exits with a usage error if its directory cannot be mounted.
# Arguments: the variable that receives the directory. It is left unchanged for any other command.
# Globals: modifies ETCDCTL_ARGUMENTS.
resolve_snapshot_argument() {
  local _result=$1 _index _word _words='' _dir
  for _index in "${!ETCDCTL_ARGUMENTS[@]}"; do
    _word=${ETCDCTL_ARGUMENTS[_index]}
    if [[ ${_word} == -* ]]; then
      continue
    elif [[ ${_words} != *' snapshot '@(save|status) ]]; then
      _words+=" ${_word}"
      continue
    fi
    if [[ ${_word} != /* ]]; then
      _word=${CALLER_PWD}/${_word}
    fi
    _dir=$(readlink -e -- "${_word%/*}/") || die "${EXIT_USAGE}" "the directory ${_word%/*} does not exist"
    if [[ ${_dir} == / || ${_dir} == *[,:\"]* ]]; then
      die "${EXIT_USAGE}" "etcdctl runs in a container, which cannot mount the directory ${_dir}" \
        "Choose a directory other than / whose path contains no comma, colon or quotation mark."
    fi
    ETCDCTL_ARGUMENTS[_index]=${_dir}/${_word##*/}
    printf -v "${_result}" '%s' "${_dir}"
    return 0
  done
}
