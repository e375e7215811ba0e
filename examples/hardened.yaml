# Five hosts pinned by machine ID, with a private registry and custom etcd flags.
name: vault-etcd
kubernetesVersion: v1.36.8
hosts:
  - name: etcd-1.example.net
    address: 192.168.40.11
    extraSANs: [etcd-1, 172.16.40.11]
    machineID: 0f4e1a5c9be64b0e8a3d3c1f7a2b4c01
  - name: etcd-2.example.net
    address: 192.168.40.12
    extraSANs: [etcd-2, 172.16.40.12]
    machineID: 0f4e1a5c9be64b0e8a3d3c1f7a2b4c02
  - name: etcd-3.example.net
    address: 192.168.40.13
    extraSANs: [etcd-3, 172.16.40.13]
    machineID: 0f4e1a5c9be64b0e8a3d3c1f7a2b4c03
  - name: etcd-4.example.net
    address: 192.168.40.14
    extraSANs: [etcd-4, 172.16.40.14]
    machineID: 0f4e1a5c9be64b0e8a3d3c1f7a2b4c04
  - name: etcd-5.example.net
    address: 192.168.40.15
    extraSANs: [etcd-5, 172.16.40.15]
    machineID: 0f4e1a5c9be64b0e8a3d3c1f7a2b4c05
pki:
  encryptionAlgorithm: RSA-3072
  certificateValidityPeriod: 4380h
kubelet:
  containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
  configFile: /etc/kubernetes/kubelet-etcd.yaml
  extraConfig:
    failSwapOn: false
    maxPods: 10
    systemReserved: {cpu: 200m, memory: 256Mi}
etcd:
  imageRepository: registry.example.net:5000/kubernetes
  imageTag: 3.6.18-0
  dataDir: /data/etcd
  extraArgs:
    quota-backend-bytes: "8589934592"
    auto-compaction-mode: periodic
    auto-compaction-retention: "8"
