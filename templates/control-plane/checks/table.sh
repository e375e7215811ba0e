# shellcheck shell=bash
# The table of a control plane's checks.

# checks/properties.sh explains the columns. These properties exist only here:
#
#   setup        It predicts whether kubeadm can set up a control plane, so it is a warning on an existing one.
#   runtime      It asks the container runtime, so it is skipped if the runtime check has found a problem.
#   later-step   It predicts the refusal of a step after the install, so only the `preflight` verb fails for it.
#   before-stop  It is slow, so the switch does not repeat it during the downtime if `stop` has just run it.
readonly CHECK_TABLE='
unfinished        report_unfinished_work
files             report_installed_files
expiry            report_certificate_expiry
timers            report_timers                needs:systemctl
kubelet           report_kubelet               preflight binaries setup before-stop
containers        report_managed_containers    needs:systemctl
etcd              report_etcd_connectivity     preflight keys
api-server        report_api_server_readiness  preflight mandatory
proxy             check_proxy                  preflight
components        report_components
member-list       report_member_list
old-etcd          report_local_etcd            preflight
runtime           report_runtime_failure       preflight
diagnosis         report_api_server_error
static-pods       check_static_pods            preflight mandatory
kubernetes-certs  check_kubernetes_certs       preflight before-stop
kubelet-files     check_kubelet_files          preflight advisory setup
swap              check_swap                   preflight advisory
root              -                            preflight mandatory
tools             -                            preflight
architecture      -                            preflight
systemd           -                            preflight
clock             -                            preflight
hostname          -                            preflight
member            -                            preflight mandatory
history           -                            preflight
release           -                            preflight needs:root
trust             -                            preflight
binaries          -                            preflight mandatory
kubeadm           -                            preflight binaries setup before-stop
image-store       -                            preflight
cri               -                            preflight binaries setup runtime before-stop needs:kubelet,ss,systemctl
cgroup-driver     -                            preflight binaries setup runtime before-stop needs:kubelet,ss,systemctl
system            -                            preflight
forwarding        -                            preflight setup
endpoint          -                            preflight
images            -                            preflight binaries runtime
image-file        -                            preflight
host-keys         -                            preflight mandatory
destinations      -                            preflight
edits             -                            preflight
kubernetes-data   -                            preflight keys
link              -                            preflight later-step
settings          -                            preflight binaries later-step before-stop
etcd-settings     -                            preflight before-stop
snapshot          -                            preflight
revisions         -                            preflight mandatory keys
'
