# shellcheck shell=bash
# The trial Pod: a copy of the member's Pod that kubelet starts while the member still serves.
#
# Its etcd is the only member of a cluster of its own, with empty scratch data, and listens on the loopback interface.
# The manifest is a file in /run, to which the manifest directory has a symbolic link. So no boot starts the Pod again.
# The Pod, its etcd, the link and the directory in /run all have the name bundlegen-trial-pod-PID-PORT.

readonly TRIAL_POD_PREFIX=bundlegen-trial-pod
readonly TRIAL_DATA_DIR=/bundlegen-trial # The path in the container.
readonly TRIAL_MEMORY_KIB=524288         # Four times the two WAL files that etcd allocates.

# How the flags start that name the member, its data, its addresses or its log files. The trial Pod does not copy them.
readonly MEMBER_FLAGS='name|wal-dir|initial-(cluster|adv)|listen-|advertise-|discovery|log-output|(enable-)?log-rot'

# The files that a run replaces before etcd starts again: the new content's file, or `absent`, by the installed path.
# A caller of the gate declares this as a local variable.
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
# It has no resource requests and no priority, so kubelet admits it on a full host and evicts nothing for it, and the
# kernel prefers the member. It is never restarted.
# Arguments: the member's manifest; the name of the trial; its client port; the directory with etcd's certificates.
# Returns: 1 if the manifest does not start etcd with a list of flags in block style.
render_trial_manifest() {
  local manifest=$1 name=$2 port certificate_dir=$4 index overrides peer_url
  local -a mounts
  parse_number port "$3" || return 1
  peer_url=https://127.0.0.1:$((port + 1))
  overrides="--name=${name} --data-dir=${TRIAL_DATA_DIR} --initial-cluster=${name}=${peer_url}"
  overrides+=" --initial-cluster-token=${name} --listen-peer-urls=${peer_url} --initial-advertise-peer-urls=${peer_url}"
  overrides+=" --listen-client-urls=https://127.0.0.1:${port} --advertise-client-urls=https://127.0.0.1:${port}"
  overrides+=$(print_failing_log_flag "${manifest}")
  mapfile -t mounts < <(list_trial_mounts "${manifest}" "${certificate_dir}")

  printf 'apiVersion: v1\nkind: Pod\nmetadata:\n  name: %s\n  namespace: kube-system\n' "${name}"
  KEEPS_YAML_QUOTES=yes flatten_yaml < "${manifest}" | print_trial_container "${overrides}" || return 1
  printf '      name: trial\n      volumeMounts:\n      - {name: scratch, mountPath: %s}\n' "${TRIAL_DATA_DIR}"
  for index in "${!mounts[@]}"; do
    printf "      - {name: host-%d, readOnly: true, mountPath: '%s'}\n" "${index}" "${mounts[index]%$'\t'*}"
  done
  printf '  hostNetwork: true\n  restartPolicy: Never\n  terminationGracePeriodSeconds: 1\n'
  printf '  volumes:\n  - {name: scratch, emptyDir: {medium: "%s"}}\n' "$(print_scratch_medium)"
  for index in "${!mounts[@]}"; do
    printf "  - {name: host-%d, hostPath: {path: '%s'}}\n" "${index}" "${mounts[index]#*$'\t'}"
  done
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
    texts[NR] ~ /^--data-dir=/ && match($1, /^spec\.containers\.[0-9]+\./) {
      container = substr($1, 1, RLENGTH)
      data_dir = substr(texts[NR], length("--data-dir=") + 1)
    }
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
        } else if (texts[row] !~ member_flags && !(texts[row] ~ /^--/ && index(texts[row], data_dir "/"))) {
          emit(paths[row], values[row])
        }
      }
    }'
}

# Prints a space and a --log-outputs flag if the member logs to a file whose directory does not exist, so that the
# trial's etcd fails over it too. Any other log file is the member's own.
# Arguments: the member's manifest.
print_failing_log_flag() {
  local manifest=$1 file
  local -a files
  grep -q -F -e --log-outputs= -- "${manifest}" || return 0
  IFS=, read -r -a files <<< "$(list_pod_flags "${manifest}" | select_flag_value log-outputs)"
  for file in "${files[@]}"; do
    if [[ ${file} =~ ^${PATH_SHAPE}$ && -n ${file%/*} && ! -d $(print_host_path "${manifest}" "${file%/*}") ]]; then
      printf ' --log-outputs=%s' "${file}"
      return 0
    fi
  done
}

# Prints the host's directories that a trial Pod mounts, one per line: the path in the container, a tab, and the path on
# the host. These are the certificates, and the member's other volumes that hold none of its data.
# Arguments: the member's manifest; the directory with etcd's certificates.
list_trial_mounts() {
  local manifest=$1 certificate_dir=$2 mount_path host_path data_path
  local -a data_paths=("${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}")
  printf '%s\t%s\n' "${CONF[PKI_DIR]}/etcd" "${certificate_dir}"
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
  local -A names=()
  for path in "${POD_MANIFEST%/*}/${TRIAL_POD_PREFIX}"-*.yaml "/run/${TRIAL_POD_PREFIX}"-*; do
    name=${path##*/}
    name=${name%.yaml}
    [[ ${name} =~ ^${TRIAL_POD_PREFIX}-([0-9]+)-[0-9]+$ ]] || continue
    # After a boot, another process may have the ID of the run.
    if [[ ! -d /proc/${BASH_REMATCH[1]} || ! -d /run/${name} ]]; then
      names[${name}]=yes
    fi
  done
  if ((${#names[@]} > 0)); then
    printf '%s\n' "${!names[@]}"
  fi
}
