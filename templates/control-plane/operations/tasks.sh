# shellcheck shell=bash
# The tasks of a control plane, with the preflight checks of each.
#
#   install  Install the files that connect Kubernetes to etcd. This restarts nothing.
#   switch   Do that for a stopped API server that has used another etcd cluster, and start it again.

readonly HOST_CHECKS='root tools architecture systemd clock hostname member history release api-server static-pods
  kubernetes-certs trust binaries kubeadm kubelet kubelet-files runtime image-store cri cgroup-driver system swap
  forwarding endpoint images image-file host-keys etcd proxy destinations edits'

# The preflight checks of each task, in order. The check `a-b` is implemented by the function check_a_b.
declare -rA CHECKS=(
  [install]="${HOST_CHECKS} kubernetes-data link settings revisions"
  [switch]="${HOST_CHECKS} settings old-etcd etcd-settings snapshot revisions"
)

# The `enroll` verb runs the same checks, except those that need the certificates or the payload, a host on which
# nothing is installed, or the bundle's binaries.
readonly FIRST_INSTALL_CHECKS=${HOST_CHECKS}
readonly CHECKS_NEEDING_BUNDLE='release image-file host-keys etcd proxy'
readonly CHECKS_NEEDING_NEW_HOST='history api-server edits'
readonly CHECKS_NEEDING_BINARIES='kubeadm kubelet cri cgroup-driver images'

# Returns 0 if the last run on this host was a `stop` of this bundle that ran a given check.
# Arguments:
#   The check name.
was_checked_by_stop() {
  local check=$1 receipt text
  receipt=$(newest_receipt)
  [[ -f ${receipt} ]] || return 1
  read_text "${receipt}" text
  [[ ${text} == *"\"payloadDigest\": \"${PAYLOAD_DIGEST}\""*'"outcome": "stopped"'*"{\"name\": \"${check}\""* ]]
}
