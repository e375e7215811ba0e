# shellcheck shell=bash
# A copy of a member's data, and the temporary etcd that runs on it. That etcd has its own network namespace, so it can
# reach neither the cluster nor any client.

readonly COPY_MEMBER_NAME=bundlegen-copy-$$
readonly COPY_PEER_PORT=2380 COPY_METRICS_PORT=2381

# Copies a member's data, which a running etcd may be changing.
# Arguments: the `member` directory; its WAL directory; the data directory to create.
# Returns: 1 if there is no consistent copy.
copy_member_data() {
  require_effect snapshots
  local source=$1 wal_dir=$2 target=$3/member file
  mkdir -p -- "${target}"/{snap,wal} || return 1
  # In this order, each part is at least as new as the one before it, which is what etcd requires after a crash.
  for file in "${source}"/snap/*.snap{,.db}; do
    if [[ -f ${file} ]]; then
      cp -- "${file}" "${target}/snap/" || return 1
    fi
  done
  copy_consistent_database "${source}/snap/db" "${target}/snap/db" || return 1
  cp -- "${wal_dir}"/*.wal "${target}/wal/"
}

# Copies a member's WAL, with a snapshot of the cluster in place of its database.
# etcd replays the WAL from the newest .snap file, and exits if its database is older than that, so later ones are left
# out. It also exits if the WAL does not go back far enough (etcd server/etcdserver/bootstrap.go, recoverSnapshot).
# etcd 3.7 ignores the .snap files, and always starts at the last snapshot record in the WAL.
# Arguments: the `member` directory; its WAL directory; the data directory to create; the snapshot.
copy_wal_onto_snapshot() {
  require_effect snapshots
  local source=$1 wal_dir=$2 target=$3/member snapshot=$4 file last_index size
  mkdir -p -- "${target}"/{snap,wal} || return 1
  printf -v last_index '%016x' "$(print_database_index "${snapshot}")"
  for file in "${source}"/snap/*.snap; do
    if [[ -f ${file} && ! ${file##*-} > ${last_index}.snap ]]; then
      cp -- "${file}" "${target}/snap/" || return 1
    fi
  done
  size=$(print_database_size "${snapshot}") || return 1
  cp -- "${snapshot}" "${target}/snap/db" && truncate --size "<${size}" -- "${target}/snap/db" || return 1
  cp -- "${wal_dir}"/*.wal "${target}/wal/"
}

# Copies a database file that a running etcd may be changing, and creates the target's directory.
# Arguments: source, target.
copy_consistent_database() {
  require_effect snapshots
  local source=$1 target=$2
  mkdir -p -- "${target%/*}" || return 1
  copy_database "${source}" "${target}" || copy_database_while_paused "${source}" "${target}"
}

# Copies etcd's database file.
# Arguments: source, target.
# Returns: 1 if the copy fails, or if a transaction was committed meanwhile.
copy_database() {
  require_effect snapshots
  local source=$1 target=$2 commit_mark
  commit_mark=$(print_database_commit_mark "${source}") || return 1
  cp -- "${source}" "${target}" || return 1
  [[ $(print_database_commit_mark "${source}") == "${commit_mark}" ]]
}

# Copies the database of an etcd that keeps writing to it, as it does for clients that connected before its
# certificates expired. etcd is suspended for the duration of the copy.
# Arguments: the same as for copy_database.
copy_database_while_paused() {
  require_effect pause-etcd
  find_etcd_processes
  ((${#ETCD_PIDS[@]} > 0)) || return 1
  # The subshell resumes etcd even if the installer itself is killed.
  (
    trap 'kill -CONT "${ETCD_PIDS[@]}" 2> /dev/null' EXIT
    kill -STOP "${ETCD_PIDS[@]}" 2> /dev/null || exit 1
    # A write that had begun is still completed, and may spoil the first attempt.
    copy_database "$@" || copy_database "$@"
  )
}

# Creates the copy from the snapshot that lies next to it, with etcdutl or, up to etcd 3.4, etcdctl.
# Arguments: the same as for start_etcd_on_copy.
# Returns: 1 if that fails. The file `log` in the work directory then has the reason.
restore_snapshot_as_copy() {
  require_effect temporary-etcd
  local work_dir=$1 image=$2 data_dir=/${COPY_MEMBER_NAME} tool url=http://127.0.0.1:${COPY_PEER_PORT}
  local -a runner=(run_in_unpacked_image "${work_dir}/root")
  if [[ -n ${image} ]]; then
    remove_helper_container
    runner=(run_in_image "${image}" none "${work_dir}/root:rw")
    data_dir=${work_dir}/root${data_dir}
  fi
  for tool in etcdutl etcdctl; do
    rm -rf -- "${work_dir}/root/${COPY_MEMBER_NAME}"
    if "${runner[@]}" "${tool}" snapshot restore "${data_dir}.db" --data-dir "${data_dir}" \
      --name "${COPY_MEMBER_NAME}" --initial-cluster "${COPY_MEMBER_NAME}=${url}" \
      --initial-advertise-peer-urls "${url}" 9>&- < /dev/null > "${work_dir}/log" 2>&1; then
      return 0
    fi
    grep -q -E "${tool}.*(not found|No such file)" -- "${work_dir}/log" || return 1
  done
  return 1
}

# Starts etcd on a copy, in the background.
# Arguments: the work directory; the image in the container runtime, or an empty string to use the unpacked image.
start_etcd_on_copy() {
  require_effect temporary-etcd
  local work_dir=$1 image=$2 data_dir=$1/root/${COPY_MEMBER_NAME}
  local -a etcd_command=(run_in_unpacked_image "${work_dir}/root" etcd "--data-dir=/${COPY_MEMBER_NAME}")
  if [[ -n ${image} ]]; then
    remove_helper_container
    etcd_command=(run_in_image "${image}" none "${data_dir}:rw" etcd "--data-dir=${data_dir}")
  fi
  at_exit stop_etcd_on_copy
  : > "${work_dir}/log"
  # With a batch limit of 1, whatever etcd reports as applied is in the database file.
  # Descriptor 9 holds the installer's lock. Close it, because etcd may outlive this run.
  "${etcd_command[@]}" "--name=${COPY_MEMBER_NAME}" --logger=zap --backend-batch-limit=1 \
    "--quota-backend-bytes=${CONF[QUOTA_BYTES]}" "--listen-peer-urls=http://127.0.0.1:${COPY_PEER_PORT}" \
    "--listen-metrics-urls=http://127.0.0.1:${COPY_METRICS_PORT}" --listen-client-urls=http://127.0.0.1:2379 \
    --advertise-client-urls=http://127.0.0.1:2379 9>&- < /dev/null > "${work_dir}/log" 2>&1 &
}

# Prints the process ID of the etcd that runs on the copy.
# Returns: 1 if it is not running.
find_copy_pid() {
  local proc_dir
  local -a argv
  for proc_dir in /proc/[0-9]*; do
    mapfile -d '' -t argv 2> /dev/null < "${proc_dir}/cmdline" || continue
    if [[ -O ${proc_dir} && ${argv[0]-} == ?(*/)etcd && ${argv[2]-} == "--name=${COPY_MEMBER_NAME}" ]]; then
      printf '%s' "${proc_dir#/proc/}"
      return 0
    fi
  done
  return 1
}

# Kills the etcd that runs on the copy. It would not shut down cleanly without a leader, and its database is intact
# at every moment.
stop_etcd_on_copy() {
  require_effect temporary-etcd
  local pid
  if pid=$(find_copy_pid); then
    kill -KILL "${pid}" 2> /dev/null || true
  fi
}

# Sends an HTTP request to the etcd that runs on the copy.
# Arguments: port; the request, with backslash escapes.
# Outputs: the raw HTTP response.
request_copy() {
  require_effect temporary-etcd
  local port=$1 request=$2 pid
  pid=$(find_copy_pid) || return 1
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  timeout "${REQUEST_TIMEOUT_SECONDS}" nsenter --net --target "${pid}" bash -c \
    'exec 3<> "/dev/tcp/127.0.0.1/$1" && printf %b "$2" >&3 && exec cat <&3' _ "${port}" "${request}" 2> /dev/null 9>&-
}

# Tells the etcd that runs on the copy that all entries in its WAL are committed, so that it applies them.
#
# etcd saves its commit index late, so after a crash the last acknowledged writes lie beyond it. --force-new-cluster
# would discard them. Only a leader can raise the index, so this sends the heartbeat of one with a later term
# (etcd-io/raft, raftpb/raft.proto; etcd server/etcdserver/api/rafthttp/http.go).
# Arguments: etcd's version; the cluster ID in hexadecimal; the member ID; the new term; the WAL's last index.
commit_wal_of_copy() {
  require_effect temporary-etcd
  local version=$1 cluster_id=$2 member_id=$3 term=$4 index=$5 message request
  # The fields are: type (8 is a heartbeat), recipient, sender, term and commit index.
  printf -v message '%s' '\x08\x08' '\x10' "$(encode_varint "${member_id}")" '\x18\x01' \
    '\x20' "$(encode_varint "${term}")" '\x40' "$(encode_varint "${index}")"
  printf -v request '%s\\r\\n' 'POST /raft HTTP/1.0' "X-Etcd-Cluster-ID: ${cluster_id}" "X-Server-Version: ${version}" \
    'X-Min-Cluster-Version: 3.0.0' "Content-Length: $((${#message} / 4))" ''
  read -r _ < <(request_copy "${COPY_PEER_PORT}" "${request}${message}") || true
}

# Prints a number as a Protocol Buffers varint, with each byte as a backslash escape.
# Arguments: an unsigned 64-bit number.
encode_varint() {
  local number=$1 value
  is_uint64 "${number}" || return 1
  printf -v value '%u' "${number}"
  # Bash's integers are signed. The mask clears the copies of the sign bit that the shift brings in.
  while ((value < 0 || value > 127)); do
    printf '\\x%02x' "$((value & 127 | 128))"
    value=$((value >> 7 & (1 << 57) - 1))
  done
  printf '\\x%02x' "${value}"
}

# Turns the database of a copy into a snapshot, by cutting off the preallocated space and appending its checksum.
# Arguments: the database file.
append_database_checksum() {
  require_effect snapshots
  local file=$1 size checksum
  size=$(print_database_size "${file}") && truncate --size "<${size}" -- "${file}" || return 1
  checksum=$(print_stream_checksum < "${file}" | sed -E 's/../\\x&/g') || return 1
  printf '%b' "${checksum}" >> "${file}" || return 1
  # A share with fixed modes refuses chmod.
  chmod 0600 -- "${file}" 2> /dev/null || true
}

# Saves a database that a running etcd may be changing as a snapshot.
# Arguments: the database file; the path of the new snapshot.
# Globals: those of publish_snapshot
# Returns: 1 if the snapshot was not saved.
write_database_as_snapshot() {
  require_effect snapshots
  local database=$1 file=$2
  name_partial_snapshot "${file}"
  if copy_consistent_database "${database}" "${PARTIAL_SNAPSHOT}" && append_database_checksum "${PARTIAL_SNAPSHOT}" \
    && publish_snapshot "${PARTIAL_SNAPSHOT}" "${file}"; then
    return 0
  fi
  remove_partial_snapshot
  return 1
}

# Atomically replaces a snapshot that this run has saved with a later state of the same database.
# Arguments: the same as for write_database_as_snapshot.
replace_snapshot_with_database() {
  require_effect snapshots
  local database=$1 file=$2 update=${2%.db}-later.db
  write_database_as_snapshot "${database}" "${update}" && mv -fT -- "${update}" "${file}" && flush_paths "${file%/*}/"
}
