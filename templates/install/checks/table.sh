# shellcheck shell=bash
# The table of checks, which says whether each check runs before an install, in bundlegen-health, or both.

# checks/properties.sh explains the columns.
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
