# shellcheck shell=bash
# The error with which etcd has exited, and its meaning.

# Lines that etcd, its Go runtime or etcd 3.4's logger print just before the process exits. A removed member and
# invalid flags cause only a warning.
readonly FATAL_LOG_PATTERNS=(
  -e '"level":"(fatal|panic)"' -e '^panic:' -e '^fatal error:' -e ' C \| '
  -e '^flag provided but not defined' -e '^invalid value' -e 'permanently removed' -e 'failed to verify flags'
)

# Prints the first fatal message near the end of a container log. Later ones are usually consequences of it.
# Arguments: the log file.
# Returns: 1 if there is none.
print_fatal_log_message() {
  local log_file=$1 message
  # The stack traces after a panic can be long. grep closes the pipe early, which the other commands would report.
  message=$(
    exec 2> /dev/null
    tail -c 1048576 -- "${log_file}" | tr -d '\0' | sed -E 's/^[^ ]+ (stdout|stderr) [FP] //' \
      | grep -a -m 1 -E "${FATAL_LOG_PATTERNS[@]}"
  ) || true
  [[ -n ${message} ]] || return 1
  print_log_line_message "${message}"
}

# Prints the most likely reason why etcd exited: its fatal message, or else the last one of the highest severity.
# Arguments: log file.
# Returns: 1 if the log is unreadable or empty.
last_etcd_error() {
  local log_file=$1 log_tail message pattern
  if print_fatal_log_message "${log_file}"; then
    return 0
  fi
  # Strip the time and stream that the runtime puts before each line, and the usage text that follows an invalid flag.
  log_tail=$(tail -c 65536 -- "${log_file}" 2> /dev/null \
    | sed -E 's/^[^ ]+ (stdout|stderr) [FP] //; /^Usage:/,$d') || return 1
  for pattern in '"level":"error"| E \| ' '"error":"' .; do
    if message=$(grep -a -E -e "${pattern}" <<< "${log_tail}" | tail -n 1); then
      print_log_line_message "${message}"
      return 0
    fi
  done
  return 1
}

# Prints the class of an error of etcd, or `unknown`. The classes are part of a report, so never rename one.
# Each phrase is from etcd, bbolt, Raft or Go, and has several words, so that no name or path can match it. Causes
# outside the data come first, because their messages also name the WAL or the database.
# Arguments: the error message.
classify_etcd_error() {
  case ${1,,} in
    *'no space left'* | *'disk quota exceeded'*) printf full-disk ;;
    *'read-only file system'* | *'input/output error'* | *'no such device'* | *'no locks available'*) printf disk ;;
    *'stale file handle'* | *'stale nfs file handle'* | *'structure needs cleaning'*) printf disk ;;
    *'permission denied'* | *'operation not permitted'*) printf access ;;
    *'directory not empty'* | *': is a directory'* | *': not a directory'*) printf path ;;
    *'levels of symbolic links'* | *': file exists'* | *'or resource busy'*) printf path ;;
    *'file descriptor limit'* | *'too many open files'* | *'file too large'* | *'out of memory'*) printf limit ;;
    *'cannot allocate memory'* | *'fatal error: newosproc'* | *'pthread_create failed'*) printf limit ;;
    *'address already in use'*) printf port ;;
    *'file already locked'*) printf lock ;;
    *'flag provided but not defined'* | *'invalid value "'* | *'failed to verify flags'*) printf flag ;;
    *'unexpected tls cipher suite'*) printf flag ;;
    *'cannot assign requested address'*) printf address ;;
    *'mmap too large'* | *'function not implemented'* | *'operation not supported'*) printf unknown ;;
    *'invalid downgrade'* | *'cannot be downgraded'*) printf unknown ;;
    *'permanently removed'*) printf removed ;;
    *'cluster id mismatch'*) printf foreign ;;
    *'data inconsistency'*) printf inconsistent ;;
    *'is out of range [lastindex'* | *'was the raft log corrupted'*) printf outdated ;;
    *'has already been bootstrapped'*) printf bootstrapped ;;
    *'cannot fetch cluster info'*) printf no-peers ;;
    *'wal: crc mismatch'* | *'walpb: crc mismatch'* | *'wal: file not found'*) printf wal ;;
    *'wal: file sequence numbers'* | *'wal: conflicting metadata'* | *'wal: snapshot mismatch'*) printf wal ;;
    *'wal: snapshot not found'* | *'wal: slice bounds out of range'* | *'wal: max entry size limit'*) printf wal ;;
    *'failed to open wal'* | *'failed to read wal'* | *'failed to repair wal'* | *'open wal error'*) printf wal ;;
    *'read wal error'* | *') cannot be repaired'* | *'[wal] max entry size limit'*) printf wal ;;
    *'cannot use none as id'*) printf wal ;;
    *'failed to open database'* | *'cannot open database at'* | *'invalid database'*) printf database ;;
    *'freepages: failed'* | *'invalid freelist page'* | *'invalid page type'*) printf database ;;
    *'page expected to be'* | *' already freed'* | *'unexpected type/flags'*) printf database ;;
    *'above high water mark'* | *'fatal error: fault'* | *'checksum error'*) printf database ;;
    *'failed to recover v3 backend'* | *'recovering backend from snapshot'*) printf database ;;
    *'failed to find database snapshot'* | *'of the backend is missing'*) printf database ;;
    *'does not match with snapshot'* | *'snap: crc mismatch'*) printf database ;;
    *) printf unknown ;;
  esac
}

# Tests whether a class of errors means that etcd cannot use its data again.
is_data_error_class() {
  [[ $1 == @(wal|database|removed|foreign|inconsistent|outdated) ]]
}
