# An IPv6-only cluster with custom ports and ECDSA keys. The hosts do not need kubeadm.
name: lab-etcd
kubernetesVersion: v1.36.8
hosts:
  - name: node-a
    address: "fd00:10::a"
    extraSANs: [node-a.example.net]
  - name: node-b
    address: "fd00:10::b"
    extraSANs: [node-b.example.net]
  - name: node-c
    address: "fd00:10::c"
    extraSANs: [node-c.example.net]
ports:
  client: 12379
  peer: 12380
  metrics: 12381
pki:
  encryptionAlgorithm: ECDSA-P256
etcd:
  imageTag: 3.6.18-0
manifest: rendered
