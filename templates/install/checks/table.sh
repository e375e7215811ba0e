# shellcheck shell=bash
# The table of checks, which says whether each check runs before an install, in bundlegen-health, or both.

# checks/properties.sh explains the columns.
#
# The health checks that query etcd depend on each other, and are listed in run_health_checks instead.
readonly CHECK_TABLE='
unfinished         report_unfinished_work      preflight mandatory tree needs:root,systemctl
files              report_member_files
destinations       report_destinations         preflight advisory tree
expiry             report_certificate_expiry
backup             report_backup_age           preflight
timers             report_timers               needs:systemctl
kubelet            report_kubelet              preflight binaries
kubelet-flags      check_kubelet_flags         preflight advisory binaries
kubelet-files      check_kubelet_files         preflight advisory
kubelet-host       check_kubelet_host          preflight advisory needs:root,systemctl
drop-ins           check_drop_ins              preflight advisory tree
runtime            check_runtime               preflight advisory
containers         report_containers            needs:systemctl,ss
cri                check_cri                   preflight advisory binaries needs:kubelet,ss,systemctl
cgroup-driver      check_cgroup_driver         preflight advisory needs:kubelet,ss,systemctl
cgroup-version     check_cgroup_version        preflight advisory needs:kubelet
swap               check_swap                  preflight advisory
tools              check_tools                 preflight advisory tree
hostname           check_hostname              preflight advisory tree
clock              report_clock                preflight advisory tree
source             check_source                preflight advisory needs:ip,openssl
leftovers          report_duplicate_manifests  preflight advisory tree needs:root
boot               report_boot                 preflight needs:findmnt,ip,systemctl,ss
disk               report_disk_space           preflight tree
data-dir           report_data_dir             preflight mandatory tree needs:root,findmnt
data-mount         report_data_mount           preflight mandatory tree needs:root
profile            report_profile              preflight advisory
trust              report_trust                preflight advisory tree
container          report_etcd_process
ports              report_ports                preflight advisory needs:root,ss
data               health_data                 needs:dd,tr
root               -                           preflight mandatory tree
systemd            -                           preflight
architecture       -                           preflight tree
openssl            -                           preflight keys needs:root,openssl
host-keys          -                           preflight mandatory tree
selinux            -                           preflight
binaries           -                           preflight mandatory tree
image-store        -                           preflight
kubeadm            -                           preflight binaries
images             -                           preflight binaries
sandbox-image      -                           preflight binaries needs:ss
image-file         -                           preflight
node               -                           preflight mandatory tree
edits              -                           preflight tree
certificate-names  -                           preflight tree needs:root,openssl
quota              -                           preflight mandatory tree needs:root
disk-sync          -                           preflight
volatile-data      -                           preflight needs:findmnt
member-data        -                           preflight mandatory
history            -                           preflight tree needs:root
release            -                           preflight tree needs:root
configuration      -                           preflight tree needs:root
ca                 -                           preflight mandatory tree needs:root
restart            -                           preflight
peers              -                           preflight
quorum             -                           preflight mandatory needs:root,openssl,ss
other-members      -                           preflight
newcomer           -                           preflight mandatory keys needs:root,openssl
joining            -                           preflight mandatory keys
replaceable        -                           preflight mandatory keys
leaving            -                           preflight mandatory
gone               -                           preflight mandatory needs:openssl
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
stopped            -                           preflight mandatory keys needs:root,openssl
'
