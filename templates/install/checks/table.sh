# shellcheck shell=bash
# The table of checks, which says whether each check runs before an install, in bundlegen-health, or both.

# A check of the host should run in both, because hosts drift after the install. The columns are:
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
#
# The health checks that query etcd depend on each other, and are listed in run_health_checks instead.
readonly CHECK_TABLE='
files              report_installed_files
destinations       report_destinations         preflight advisory tree
expiry             report_certificate_expiry
backup             report_backup_age           preflight
kubelet            report_kubelet              preflight binaries
kubelet-flags      check_kubelet_flags         preflight advisory binaries
kubelet-files      check_kubelet_files         preflight advisory
kubelet-host       check_kubelet_host          preflight advisory
drop-ins           check_drop_ins              preflight advisory tree
runtime            check_runtime               preflight advisory
containers         report_containers
cri                check_cri                   preflight advisory binaries
cgroup-driver      check_cgroup_driver         preflight advisory
cgroup-version     check_cgroup_version        preflight advisory
swap               check_swap                  preflight advisory
tools              check_tools                 preflight advisory tree
hostname           check_hostname              preflight advisory tree
clock              report_clock                preflight advisory tree
source             check_source                preflight advisory
leftovers          report_duplicate_manifests  preflight advisory tree
boot               report_boot                 preflight
disk               report_disk_space           preflight tree
data-dir           report_data_dir             preflight mandatory tree
data-mount         report_data_mount           preflight mandatory tree
profile            report_profile              preflight advisory
trust              report_trust                preflight advisory tree
container          report_etcd_process
ports              report_ports                preflight advisory
data               health_data
root               -                           preflight mandatory tree
systemd            -                           preflight
architecture       -                           preflight tree
openssl            -                           preflight keys
host-keys          -                           preflight mandatory tree
selinux            -                           preflight
binaries           -                           preflight mandatory tree
image-store        -                           preflight
kubeadm            -                           preflight binaries
images             -                           preflight binaries
sandbox-image      -                           preflight binaries
image-file         -                           preflight
node               -                           preflight mandatory tree
edits              -                           preflight tree
certificate-names  -                           preflight tree
quota              -                           preflight mandatory tree
disk-sync          -                           preflight
member-data        -                           preflight mandatory
history            -                           preflight tree
unfinished         -                           preflight mandatory tree
configuration      -                           preflight tree
ca                 -                           preflight mandatory tree
peers              -                           preflight
quorum             -                           preflight mandatory
other-members      -                           preflight
newcomer           -                           preflight mandatory keys
joining            -                           preflight mandatory keys
replaceable        -                           preflight mandatory keys
leaving            -                           preflight mandatory
gone               -                           preflight mandatory
versions           -                           preflight
v2-requests        -                           preflight
alarms             -                           preflight
leader             -                           preflight
chains             -                           preflight mandatory
control-planes     -                           preflight mandatory tree
downtime           -                           preflight mandatory tree
adoptable          -                           preflight mandatory
restorer           -                           preflight binaries
snapshot           -                           preflight mandatory
stopped            -                           preflight mandatory keys
'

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
