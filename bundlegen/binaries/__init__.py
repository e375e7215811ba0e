"""The kubelet, kubeadm, kubectl, containerd and runc binaries that bundles can carry."""
