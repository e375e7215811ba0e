# shellcheck shell=bash
# The report about a machine: one text file without secrets, to be carried out of an air gap.
#
# Each installer provides print_role_facts, print_role_sections and has_role_images for its kind of host.

readonly REPORT_LOG_LINES=300 REPORT_RECEIPT_COUNT=10 REPORT_MAX_TEXT_BYTES=4194304

# Prints the heading of a section of the report.
# Arguments: the title.
print_report_heading() {
  printf '\n===== %s =====\n' "$1"
}

# Prints the report. It is called in a condition, so a command that fails only adds its error message.
# Arguments: the host that the machine is taken for, or an empty string; the output of the health check, which is JSON
#   unless this process has recorded the verdicts itself; the output of print_machine_facts.
print_support_report() {
  local host=$1 health=$2 machine_facts=$3 JSON_OUTPUT=no now document
  if document=$(grep -a -m 1 '^{"format": ' <<< "${health}") && load_verdicts "${document}"; then
    health=${health/"${document}"/}$(print_verdicts)
    health+=$'\n'"The health check exited with status ${JSON_FIELDS[exitcode]-}."
  fi
  get_epoch_seconds now
  printf '%s\n' "${SUPPORT_REPORT_TITLE}"
  printf 'Host %s of the cluster %s, at %s\n' "${host:-unknown}" "${CONF[CLUSTER]}" "$(iso_time "${now}")"
  # Cutting off a line would damage the JSON, so the facts redact each text that they quote instead.
  print_report_heading Facts
  print_report_facts "${machine_facts}" 2> /dev/null
  {
    print_report_heading Health
    printf '%s\n' "${health}"
    print_report_versions
    print_report_host_state
    print_role_sections
    print_report_logs
    print_report_receipts
  } 2>&1 | redact_support_report
  print_report_heading 'End of report'
}

# Prints the versions of the software on this host.
print_report_versions() {
  local version
  print_report_heading Versions
  printf 'bundlegen: %s\n' "${CONF[BUNDLEGEN_VERSION]}"
  printf 'Kubernetes version in the specification: %s\n' "${CONF[KUBERNETES_VERSION]}"
  kubelet_version version
  printf 'kubelet: %s\n' "${version:-not installed}"
  kubeadm_version version
  printf 'kubeadm: %s\n' "${version:-not installed}"
  if is_runtime crio; then
    read_tool_version version crio --version
  else
    read_tool_version version containerd --version
  fi
  printf 'container runtime: %s\n' "${version:-not installed}"
  capture_first_line version systemctl --version
  printf '%s\n' "${version}"
  openssl version
  uname -srvm
  grep -s '^PRETTY_NAME=' /etc/os-release
}

# Prints the systemd units, mounts, disk space, memory and listening ports of this host.
print_report_host_state() {
  print_report_heading Units
  # Environment is left out, because it may contain credentials.
  systemctl show -p Id -p LoadState -p ActiveState -p SubState -p UnitFileState -p Result -p NRestarts \
    -p ActiveEnterTimestamp -p DropInPaths -- kubelet.service containerd.service crio.service \
    bundlegen-health.timer bundlegen-snapshot.timer bundlegen-snapshot.service \
    bundlegen-maintain.timer bundlegen-maintain.service
  print_report_heading Mounts
  findmnt --list --output TARGET,SOURCE,FSTYPE,VFS-OPTIONS
  print_report_heading 'Disk space'
  run_detached "${PATH_READ_TIME_LIMIT}" print_local_disk_space || printf 'df has failed or is blocked\n'
  print_report_heading 'Memory and load'
  grep -E '^(MemTotal|MemAvailable|SwapTotal):' /proc/meminfo
  cat /proc/loadavg
  print_report_heading 'Listening ports'
  ss -l -t -n -p
}

# Prints the space on the local file systems. df takes some FUSE mounts for local ones.
print_local_disk_space() {
  local type
  local -a options=(--local)
  while read -r _ _ type _; do
    if is_remote_file_system "${type}"; then
      options+=("--exclude-type=${type}")
    fi
  done < /proc/self/mounts
  df "${options[@]}" --human-readable --output=target,size,used,avail,pcent,ipcent
}

# Prints the most recent lines of the logs of kubelet and the container runtime.
print_report_logs() {
  print_report_heading 'kubelet log'
  if has_command journalctl; then
    # The Kubernetes guide keeps kubelet.conf among the drop-ins, so systemd complains about each line at every reload.
    journalctl --unit kubelet.service --lines "$((REPORT_LOG_LINES * 10))" --no-pager --output short-iso \
      | grep -vE 'systemd\[1\]: .*/kubelet\.conf:[0-9]+: ' | tail -n "${REPORT_LOG_LINES}"
    print_report_heading 'Container runtime log'
    # The frames of a stack trace would displace the panic before them.
    journalctl --unit containerd.service --unit crio.service --lines "$((REPORT_LOG_LINES * 10))" --no-pager \
      --output short-iso | grep -vE '\]: +(/|goroutine [0-9]|created by |[A-Za-z][^ ]*[(].*[)]$|[^ ]+[.](go|s):[0-9])' \
      | tail -n "${REPORT_LOG_LINES}"
  fi
}

# Prints the most recent receipts.
print_report_receipts() {
  local receipt
  while IFS= read -r receipt; do
    print_report_heading "Receipt ${receipt##*/}"
    cat -- "${receipt}"
  done < <(list_receipts | tail -n "${REPORT_RECEIPT_COUNT}")
}

# Copies standard input to standard output without secrets, etcd's keys and values, or control characters, and
# up to a limit on the size.
# etcd quotes slow and failed requests in its log, in formats that vary between versions. So a line is cut off at the
# first sign of a request, rather than parsed. The brackets in the PEM marker keep key scanners from matching this file.
redact_support_report() {
  tr -c '[:print:]\t\n' '?' | awk -v bytes_left="${REPORT_MAX_TEXT_BYTES}" '
    BEGIN {
      request = "\"(request|request content|response|detail|steps|key|keys|value|range-end|range_end)\":"
      request = request "|(request|range|trace[[][0-9]+[]]) [\"\047]|(key|value|range_begin|range_end):[^ ]"
      request = request "|[(]hex[)]|/registry/"
    }
    /-----BEGIN .*PRIVATE[ ]KEY/ { print "[private key removed]"; in_key = $0 !~ /-----END /; next }
    in_key && /-----END |^===== / { in_key = 0; if ($0 !~ /^===== /) next }
    in_key { next }
    {
      gsub(/:\/\/[^\/@ "]+@/, "://[removed]@")
      if (match($0, request))
        $0 = substr($0, 1, RSTART - 1) "[rest of line removed]"
      if (match(tolower($0), /(password|passwd|secret|auth-token|bearer)["=: ]+[^"=: ]/))
        $0 = substr($0, 1, RSTART - 1) "[rest of line removed]"
      $0 = substr($0, 1, 2000)
      if ((bytes_left -= length($0) + 1) >= 0) print
    }'
}
