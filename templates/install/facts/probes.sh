# shellcheck shell=bash
# The time that kubelet's probes allow etcd.
#
# etcd passes no startup probe until it has loaded or received its database. kubeadm's manifest allows four minutes,
# which a large database exceeds, so the installer raises that threshold. The liveness probe stays as it is, because it
# is what restarts a hung etcd. etcd does not answer it while it defragments either (etcd
# server/etcdserver/api/etcdhttp/health.go), so a defragmentation must fit into it, or suspend kubelet.

readonly PROBE_FAILURE_THRESHOLD=100 # kubelet probes every 10 seconds.

# Copies a Pod manifest from standard input, with PROBE_FAILURE_THRESHOLD in place of kubeadm's thresholds.
# Arguments: the probes to lengthen, as a regular expression.
lengthen_probes() {
  awk -v threshold="${PROBE_FAILURE_THRESHOLD}" -v probes="^($1)Probe:$" '
    /^ *[a-z]+Probe:$/ { probe = $1 }
    probe ~ probes && probe $1 $2 ~ /^(livenessProbe:failureThreshold:8|startupProbe:failureThreshold:24)$/ {
      sub(/[0-9]+/, threshold)
    }
    { print }'
}

# Prints for how many seconds etcd can certainly fail its liveness probe before kubelet ends it, or nothing if it has no
# such probe. kubelet may run the Pod from any file in its directory that defines it, so the shortest one counts.
print_liveness_limit() {
  local pod_file
  for pod_file in "${POD_MANIFEST%/*}"/*; do
    [[ -f ${pod_file} ]] || continue
    # The first failure can come at once. The defaults are those of the Kubernetes API.
    flatten_yaml < "${pod_file}" | awk -F '\t' -v threshold=3 -v period=10 '
      $1 == "metadata.name" { name = $2 }
      $1 ~ /[.]livenessProbe[.]/ { has_probe = 1 }
      $1 ~ /[.]livenessProbe[.]failureThreshold$/ { threshold = $2 }
      $1 ~ /[.]livenessProbe[.]periodSeconds$/ { period = $2 }
      END { if (name == "etcd" && has_probe) printf "%d\n", (threshold - 1) * period }'
  done | sort -rn | tail -n 1
}

# Prints the ID of kubelet's process.
# Returns: 1 if kubelet is not running.
print_kubelet_pid() {
  local pid
  parse_number pid "$(kubelet_unit_property MainPID)" && ((pid > 0)) && printf '%d' "${pid}"
}

# Tests whether kubelet's process is suspended, so that it neither probes nor restarts etcd.
is_kubelet_suspended() {
  local pid
  pid=$(print_kubelet_pid) && grep -q -s '^State:.T' "/proc/${pid}/status"
}
