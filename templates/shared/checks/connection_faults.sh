# shellcheck shell=bash
# The causes of failed connections that a host can observe, with their remedies. Health suspects the network only
# without one of them.

# The TLS alerts about a certificate (RFC 8446, section 6).
readonly CERTIFICATE_ALERT_PATTERN='SSL alert number (4[2-68]|116)([^0-9]|$)'

# Prints the cause and the remedy if OpenSSL's messages show that one side has refused the other's certificate.
# Arguments: a text that quotes those messages.
# Returns: 1 if they show no such refusal.
print_certificate_refusal_hint() {
  local messages=$1
  if [[ ${messages} =~ ${CERTIFICATE_ALERT_PATTERN} ]]; then
    printf "etcd can be reached, but refuses this host's certificate.\n"
  elif [[ ${messages} == *'verify error:'* ]]; then
    printf "etcd can be reached, but this host does not accept etcd's certificate.\n"
  else
    return 1
  fi
  if [[ ${messages} == *'IP address mismatch'* ]]; then
    printf 'That certificate is for another address, so a second machine may be using the address of the member.'
  else
    printf 'One of the hosts may have a wrong clock, or have missed a renewal or a round of a CA rotation. '
    printf 'Check the clocks, and that each host has run the bundles of all changes.'
  fi
}

# Prints the cause and the remedy for has_duplicate_address.
print_duplicate_address_hint() {
  printf "Another machine has this host's address, %s, so the kernel does not use it here (dadfailed).\n" \
    "${CONF[ADDRESS]}"
  printf 'Power off that machine or change its address. Then remove the address here and add it again, or reboot.'
}

# Prints the consequence and the remedy of a container runtime that does not respond. Containers outlive it, but block
# once the pipe for their log is full (etcd-io/etcd#22326, containerd/containerd#11511).
print_stopped_runtime_hint() {
  printf 'While the container runtime does not respond, a running Pod can hang when it writes to its log.\n'
  printf 'Start it: %ssystemctl restart %s' "${SUDO}" "$(print_runtime_unit)"
}
