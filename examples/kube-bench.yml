# A kube-bench configuration for an etcd host with `profile: cis`.
# For the command, see: bundlegen help cis-stig-assessment
#
# It differs from kube-bench's own configuration in two ways. It does not expect an API server, without which kube-bench
# cannot find etcd's data directory. And it names kubelet's client CA file, which kube-bench does not read from kubelet's
# configuration.
target_mapping:
  cis-1.12: [master, etcd, node]

master:
  components: [etcd]
  etcd: &etcd
    bins: [etcd]
    defaultconf: /etc/kubernetes/manifests/etcd.yaml

etcd:
  components: [etcd]
  etcd: *etcd

node:
  components: [kubelet]
  kubelet:
    bins: [kubelet]
    defaultconf: /etc/kubernetes/kubelet-config.yaml  # kubelet.configFile
    defaultcafile: /etc/kubernetes/pki/etcd/ca.crt
    svc:
      - /etc/systemd/system/kubelet.service
      - /usr/lib/systemd/system/kubelet.service
      - /lib/systemd/system/kubelet.service
