# shellcheck shell=bash
# The trial Pod: a copy of the member's Pod that kubelet starts while the member still serves.
#
# Its etcd is the only member of a cluster of its own, with empty scratch data, and listens on the loopback interface.
# The manifest is a file in /run, to which the manifest directory has a symbolic link. So no boot starts the Pod again.
# The Pod, its etcd, the link and the directory in /run all have the name bundlegen-trial-pod-PID-PORT.

readonly TRIAL_POD_PREFIX=bundlegen-trial-pod
readonly TRIAL_DATA_DIR=/bundlegen-trial # The path in the container.
readonly TRIAL_MEMORY_KIB=524288         # Four times the two WAL files that etcd allocates.

# How the flags start that name the member, its addresses or the files that it writes. The trial Pod has its own.
readonly MEMBER_FLAGS='name|wal-dir|initial-(cluster|adv)|listen-|advertise-|discovery|log-outputs='

# The files that a run replaces before etcd starts again. Each key is an installed path. Its value is the file with the
# new content, or `absent`. A caller of the gate declares this as a local variable.
declare -A NEXT_FILES=()

# Prints the first of two consecutive ports that no socket uses. They are below the usual range of source ports.
choose_trial_port() {
  local port sockets
  sockets=$(ss -H -a -t -n 2> /dev/null) || true
  while true; do
    parse_number port "${RANDOM}"
    port=$((20000 + port % 10000))
    [[ ${sockets} == *:@("${port}"|"$((port + 1))")' '* ]] || break
  done
  printf '%d' "${port}"
}

# Prints the manifest of a trial Pod.
#
# It has no resource requests, so it takes none from the member, and the kernel prefers the member. Every static Pod is
# critical, and kubelet preempts one only if both have a priority (kubernetes pkg/kubelet/types/pod_update.go,
# Preemptable). So it has a low one, and gives way if the two ever compete for the last place. It is never restarted.
# Arguments: the member's manifest; the name of the trial; its client port; the directory with etcd's certificates.
# Returns: 1 if the manifest does not start etcd with a list of flags in block style.
render_trial_manifest() {
  local manifest=$1 name=$2 port certificate_dir=$4 index overrides peer_url path
  local -a mounts
  parse_number port "$3" || return 1
  peer_url=https://127.0.0.1:$((port + 1))
  overrides="--name=${name} --data-dir=${TRIAL_DATA_DIR} --initial-cluster=${name}=${peer_url}"
  overrides+=" --initial-cluster-token=${name} --listen-peer-urls=${peer_url} --initial-advertise-peer-urls=${peer_url}"
  overrides+=" --listen-client-urls=https://127.0.0.1:${port} --advertise-client-urls=https://127.0.0.1:${port}"
  overrides+=$(print_trial_log_flag "${manifest}")
  mapfile -t mounts < <(list_trial_mounts "${manifest}" "${certificate_dir}")

  printf 'apiVersion: v1\nkind: Pod\nmetadata:\n  name: %s\n  namespace: kube-system\n' "${name}"
  KEEPS_YAML_QUOTES=yes flatten_yaml < "${manifest}" | print_trial_container "${overrides}" || return 1
  printf '      name: trial\n      volumeMounts:\n      - {name: scratch, mountPath: %s}\n' "${TRIAL_DATA_DIR}"
  for index in "${!mounts[@]}"; do
    printf "      - {name: host-%d, readOnly: true, mountPath: '%s'}\n" "${index}" "${mounts[index]%$'\t'*}"
  done
  printf '  hostNetwork: true\n  priority: -1\n  restartPolicy: Never\n  terminationGracePeriodSeconds: 1\n'
  printf '  volumes:\n  - {name: scratch, emptyDir: {medium: "%s"}}\n' "$(print_scratch_medium)"
  for index in "${!mounts[@]}"; do
    path=${mounts[index]#*$'\t'}
    printf "  - {name: host-%d, hostPath: {path: '%s', type: '%s'}}\n" "${index}" "${path}" \
      "$(print_host_path_type "${manifest}" "${path}")"
  done
}

# Prints the type that a manifest requires of a path on the host, or nothing if it requires none.
# Arguments: the manifest; the path.
print_host_path_type() {
  local manifest=$1 path=$2
  flatten_yaml < "${manifest}" | awk -F '\t' -v path="${path}" '
    sub(/\.hostPath\.type$/, "", $1) && $2 ~ /^[A-Za-z]+$/ { types[$1] = $2 }
    sub(/\.hostPath\.path$/, "", $1) && $2 == path { volume = $1 }
    END { printf "%s", types[volume] }'
}

# Reads a flattened Pod manifest, and prints the start of the trial Pod's `spec`, up to the fields of its container.
# Arguments: the flags that replace --data-dir, separated by spaces.
# Returns: 1 if no container has that flag.
print_trial_container() {
  local overrides=$1
  awk -F '\t' -v overrides="${overrides}" -v member_flags="^--(${MEMBER_FLAGS})" '
    function emit(path, value, count, keys, level, is_new, line) {
      count = split(path, keys, ".")
      for (level = 1; level <= count; level++) {
        if (is_new || keys[level] != open_keys[level]) {
          is_new = 1
          line = sprintf("%" (2 * level) "s", "") (keys[level] ~ /^[0-9]+$/ ? "-" : keys[level] ":")
          print substr(line, 3) (level == count ? " " value : "")
        }
        open_keys[level] = keys[level]
      }
    }
    { paths[NR] = $1; values[NR] = $2; texts[NR] = $2; gsub(/^["\047]|["\047]$/, "", texts[NR]) }
    texts[NR] ~ /^--data-dir=/ && match($1, /^spec\.containers\.[0-9]+\./) { container = substr($1, 1, RLENGTH) }
    $1 ~ /^spec\.(securityContext\.|runtimeClassName$)/ { emit($1, $2) }
    END {
      if (container == "") exit 1
      for (row = 1; row <= NR; row++) {
        field = substr(paths[row], length(container) + 1)
        if (index(paths[row], container) != 1) continue
        if (field !~ /^(command|args|env|image|imagePullPolicy|securityContext)(\.|$)/) continue
        if (texts[row] ~ /^--data-dir=/) {
          flag_count = split(overrides, flags, " ")
          for (number = 1; number <= flag_count; number++) emit(paths[row] "000" number, flags[number])
        } else if (texts[row] !~ member_flags) {
          emit(paths[row], values[row])
        }
      }
    }'
}

# Prints a space and the member's --log-outputs flag, if it has one, with its files moved to the scratch space. A file
# whose directory is missing stays in a missing directory, so that the trial's etcd fails over it too.
# Arguments: the member's manifest.
print_trial_log_flag() {
  local manifest=$1 index file has_file=no IFS=,
  local -a outputs
  grep -q -F -e --log-outputs= -- "${manifest}" || return 0
  read -r -a outputs <<< "$(list_pod_flags "${manifest}" | select_flag_value log-outputs)"
  for index in "${!outputs[@]}"; do
    file=${outputs[index]}
    [[ ${file} == /* && ${file} != /dev/* ]] || continue
    has_file=yes
    if [[ -z ${file%/*} || -d $(print_host_path "${manifest}" "${file%/*}") ]]; then
      outputs[index]=${TRIAL_DATA_DIR}/${index}.log
    else
      outputs[index]=${TRIAL_DATA_DIR}${file// /_}
    fi
  done
  # The verdict quotes the container's log.
  if [[ ${has_file} == yes && ",${outputs[*]}," != *,std@(err|out),* ]]; then
    outputs+=(stderr)
  fi
  printf ' --log-outputs=%s' "${outputs[*]}"
}

# Prints the files in the data directory that the member's flags tell it to read, as list_trial_mounts does.
# Arguments: the member's manifest.
list_inputs_in_data_dir() {
  local manifest=$1 path host_path
  grep -q -F -e "=${CONF[DATA_DIR]}/" -- "${manifest}" || return 0
  for path in $(list_pod_flags "${manifest}" | grep -v -E -e "^--(${MEMBER_FLAGS})" | tr ',=' '\n' | sort -u \
    | grep -x -E -e "${PATH_SHAPE}"); do
    [[ ${path} == "${CONF[DATA_DIR]}"/* && ${path} != "${CONF[DATA_DIR]}"/member/* ]] || continue
    host_path=$(print_host_path "${manifest}" "${path}")
    if [[ -f ${host_path} ]]; then
      printf '%s\t%s\n' "${path}" "${host_path}"
    fi
  done
}

# Prints what a trial Pod mounts, one per line: the path in the container, a tab, and the path on the host. These are
# the certificates, the other files that the flags name, and the member's other volumes that hold none of its data.
# Arguments: the member's manifest; the directory with etcd's certificates.
list_trial_mounts() {
  local manifest=$1 certificate_dir=$2 mount_path host_path data_path
  local -a data_paths=("${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}")
  printf '%s\t%s\n' "${CONF[PKI_DIR]}/etcd" "${certificate_dir}"
  list_inputs_in_data_dir "${manifest}"
  while IFS=$'\t' read -r _ mount_path host_path; do
    [[ ${mount_path} =~ ^${PATH_SHAPE}$ && ${host_path} =~ ^${PATH_SHAPE}$ ]] || continue
    [[ ${mount_path} != "${CONF[PKI_DIR]}/etcd" ]] || continue
    for data_path in "${data_paths[@]}"; do
      if do_paths_overlap "${mount_path}" "${data_path}" \
        || do_paths_overlap "$(readlink -m -- "${host_path}")" "$(readlink -m -- "${data_path}")"; then
        continue 2
      fi
    done
    printf '%s\t%s\n' "${mount_path}" "${host_path}"
  done < <(list_pod_mounts "${manifest}")
}

# Tests whether two paths are the same, or one of them contains the other.
do_paths_overlap() {
  local first=${1%/}/ second=${2%/}/
  [[ ${first} == "${second}"* || ${second} == "${first}"* ]]
}

# Prints `Memory` if the host can spare that for the scratch data, whose flushes then cannot delay the member's.
print_scratch_medium() {
  awk -v needed="${TRIAL_MEMORY_KIB}" '$1 == "MemAvailable:" && $2 >= needed { printf "Memory" }' /proc/meminfo
}

# Prints the path of a trial Pod's link in the manifest directory.
# Arguments: the name of the trial.
print_trial_link() {
  local name=$1
  printf '%s/%s.yaml' "${POD_MANIFEST%/*}" "${name}"
}

# Prints the names of the trials that killed runs have left behind, one per line.
list_stale_trials() {
  local path name
  local -A stale_trials=()
  for path in "${POD_MANIFEST%/*}/${TRIAL_POD_PREFIX}"-*.yaml "/run/${TRIAL_POD_PREFIX}"-*; do
    name=${path##*/}
    name=${name%.yaml}
    [[ ${name} =~ ^${TRIAL_POD_PREFIX}-([0-9]+)-[0-9]+$ ]] || continue
    # After a boot, another process may have the ID of the run.
    if [[ ! -d /proc/${BASH_REMATCH[1]} || ! -d /run/${name} ]]; then
      stale_trials[${name}]=yes
    fi
  done
  if ((${#stale_trials[@]} > 0)); then
    printf '%s\n' "${!stale_trials[@]}"
  fi
}
