# The three hosts from the Kubernetes guide "Set up a High Availability etcd Cluster with kubeadm".
# All other fields have their default values. To list them, run: bundlegen help fields
name: demo-etcd
kubernetesVersion: v1.36.8
hosts:
  - name: infra0
    address: 10.0.0.6
  - name: infra1
    address: 10.0.0.7
  - name: infra2
    address: 10.0.0.8
