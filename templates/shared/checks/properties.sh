# shellcheck shell=bash
# The properties of checks, as each installer's CHECK_TABLE lists them.
#
# A check of the host should run before an install and in bundlegen-health, because hosts drift. The columns are:
#
#   NAME        The name in reports and for --ignore.
#   HEALTH      The function that bundlegen-health calls, in the order of the rows, or `-` if it skips the check. This
#               is check_NAME unless the preflight check depends on the change that is being installed.
#   PROPERTIES  Any of these words:
#     preflight   check_NAME runs before an install, for the tasks that list it in operations/tasks.sh.
#     mandatory   It protects data or the cluster, so --ignore does not accept it.
#     tree        It needs only a directory tree, not a running system. With --root, only these checks run.
#     keys        It uses the bundle's private keys, so it is skipped while they are sealed.
#     binaries    It runs kubelet, kubeadm or ctr, so it is skipped if the bundle's binaries cannot be used.
#     advisory    bundlegen-health reports a failure as a warning, because the problem does not affect a running etcd.
#                 With --before-reboot, it stays a failure. For `bundlegen diagnose`, it is an obstacle.
#     needs:A,B   It finds no problem if one of these sources of facts is not available, so it then does not count as
#                 passed. checks/sources.sh lists the sources.

# Tests whether CHECK_TABLE lists a property for a check.
# Arguments: the name of the check; the property.
has_check_property() {
  local name=$1 property=$2 row_pattern
  row_pattern=$'\n'"${name} "$'[^\n]*'
  [[ ${CHECK_TABLE} =~ ${row_pattern} && "${BASH_REMATCH[0]} " == *" ${property} "* ]]
}

# Records a warning that is worth reading once, before an install, but that would be noise in every health report.
# Arguments: message, optional hint.
warn_before_install() {
  if [[ ${VERB} != health ]]; then
    warn_check "$@"
  fi
}
