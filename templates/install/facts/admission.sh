# shellcheck shell=bash
# kubelet's admission of Pods. A restarted kubelet admits every Pod again, and kills the running ones that it denies.

# Prints what the admission marks say since kubelet's last start: `admitted`, `pending`, or `unknown` if a mark is older
# than that start, as for a Pod whose volumes keep files in it.
classify_admission() {
  local mark state=pending
  for mark in $(list_admission_marks etcd); do
    if [[ -d ${mark} && ! ${mark} -ot ${KUBELET_PLUGIN_SOCKET} ]]; then
      state=admitted
      break
    elif [[ -d ${mark} ]]; then
      state=unknown
    fi
  done
  printf '%s' "${state}"
}

# Prints how many CPUs kubelet finds.
count_cpus() {
  grep -c '^processor' /proc/cpuinfo
}

# Tests whether the installed configuration lets kubelet run one more Pod than the manifest directory defines.
has_room_for_another_pod() {
  local path limit_text per_core_text limit per_core cpus count=0
  for path in "${POD_MANIFEST%/*}"/*; do
    if [[ -f ${path} ]]; then
      count=$((count + 1))
    fi
  done
  FILES_IN_PLACE=yes get_kubelet_setting maxPods 0 limit_text
  FILES_IN_PLACE=yes get_kubelet_setting podsPerCore 0 per_core_text
  parse_number limit "${limit_text%% *}" || true
  parse_number per_core "${per_core_text%% *}" || true
  if ((per_core > 0)) && parse_number cpus "$(count_cpus)" && ((count >= per_core * cpus)); then
    return 1
  fi
  ((count < (limit > 0 ? limit : 110)))
}

# Prints the resource of which a configuration of kubelet leaves less than kubeadm requests for etcd.
# Arguments: the configuration file; the host's number of CPUs; its memory in KiB.
# Returns: 1 if there is none.
describe_excessive_reservation() {
  local config=$1 cpus=$2 memory_kib=$3
  flatten_yaml < "${config}" | awk -F '\t' -v cpus="${cpus}" -v memory_kib="${memory_kib}" '
    function to_number(quantity, unit) {
      unit = quantity
      sub(/^[-+0-9.]+([eE][-+]?[0-9]+)?/, "", unit)
      if (unit == "%") return quantity * memory_kib * 1024 / 100
      if (unit == "m") return quantity / 1000
      if (unit == "") return quantity + 0
      return quantity * (unit ~ /i$/ ? 1024 : 1000) ^ index("KMGTPE", toupper(substr(unit, 1, 1)))
    }
    BEGIN { eviction = to_number("100Mi") }
    $1 ~ /^(system|kube)Reserved\.cpu$/ { cpu += to_number($2) }
    $1 ~ /^(system|kube)Reserved\.memory$/ { memory += to_number($2) }
    $1 ~ /^evictionHard\./ && !has_thresholds++ { eviction = 0 }
    $1 == "evictionHard.memory.available" && $2 != "100%" { eviction = to_number($2) }
    $1 == "reservedSystemCPUs" {
      for (range = split($2, ranges, ","); range > 0; range--) {
        listed_cpus += split(ranges[range], ends, "-") == 2 ? ends[2] - ends[1] + 1 : 1
      }
    }
    END {
      if (listed_cpus > 0) cpu = listed_cpus
      memory_mib = (memory + eviction) / 1048576
      if (cpus > 0 && (cpus - cpu) * 1000 < 99.5) {
        printf "%g of the %d CPUs of this host, and etcd requests 0.1", cpu, cpus
      } else if (memory_kib / 1024 - memory_mib < 100) {
        printf "%d of the %d MiB of memory of this host, and etcd requests 100 MiB", memory_mib, memory_kib / 1024
      } else {
        exit 1
      }
    }'
}

# Prints how to get the member's Pod admitted.
print_admission_remedy() {
  printf 'Lower systemReserved, kubeReserved, reservedSystemCPUs or evictionHard, or raise maxPods, in %s.\n' \
    "${KUBELET_SETTINGS_PLACE}"
  printf 'If instead this host has become smaller, or %s has other Pods, undo that, and run: %s' \
    "${POD_MANIFEST%/*}" "${SUDO}systemctl restart kubelet"
  if [[ ${VERB} == health ]]; then
    printf '\nIf the last change has set one of these fields, roll it back first: %s' "${INSTALLED_COMMAND} rollback"
  fi
}
