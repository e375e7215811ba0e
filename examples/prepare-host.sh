#!/bin/bash
# Prepare a host for a specification without `binaries`. Run it as root. The RHEL steps have not been tested.
#
#   bash prepare-host.sh debian|rhel containerd|cri-o
#
# For Debian hosts without internet access, run the first line on a connected machine with the same release. Carry
# packages/ to each host, and run the second line there. The bundles must then contain the images.
#
#   bash prepare-host.sh debian containerd|cri-o download
#   bash prepare-host.sh debian containerd|cri-o offline
#
# Afterward, remove any swap entries from /etc/fstab. A control plane also needs kubectl.
# The packages are held, because a new kubelet restarts etcd. For a planned upgrade on Debian, give apt-get the option
# --allow-change-held-packages, and hold them again.
set -euo pipefail

# Take the images from the output of `bundlegen images`.
readonly KUBERNETES=v1.36
readonly PAUSE_IMAGE=registry.k8s.io/pause:3.10.2
readonly ETCD_IMAGE=registry.k8s.io/etcd:3.6.18-0

readonly KUBERNETES_URL=https://pkgs.k8s.io/core:/stable:
readonly CRI_O_URL=https://download.opensuse.org/repositories/isv:/cri-o:/stable:/${KUBERNETES}
# All versions share one key, but the repositories of old versions may serve an expired copy. If apt later reports
# EXPKEYSIG, download the key again.
readonly KEY_URL=${KUBERNETES_URL}/v1.38

add_apt_repository() {
  local name=$1 key=$2 url=$3
  curl -fsSL "${key}" | gpg --yes --dearmor -o "/etc/apt/keyrings/${name}.gpg"
  echo "deb [signed-by=/etc/apt/keyrings/${name}.gpg] ${url}/ /" > "/etc/apt/sources.list.d/${name}.list"
}

add_apt_repositories() {
  local runtime=$1
  apt-get update
  apt-get install -y curl gpg
  add_apt_repository kubernetes "${KEY_URL}/deb/Release.key" "${KUBERNETES_URL}/${KUBERNETES}/deb"
  if [[ ${runtime} == cri-o ]]; then
    add_apt_repository cri-o "${CRI_O_URL}/deb/Release.key" "${CRI_O_URL}/deb"
  fi
  apt-get update
}

# Debian 13 has containerd 1.7, and Debian 12 has 1.6. kubelet 1.36 accepts both, but the containerd project lists only
# 2.2 and 2.3 for it. For one of those, use `binaries` or Docker's package containerd.io.
install_on_debian() {
  local runtime=$1 mode=$2
  local -a packages=("${runtime}" kubelet kubeadm)
  if [[ ${runtime} == cri-o ]]; then
    packages+=(podman)
  fi
  if [[ ${mode} == offline ]]; then
    apt-get install -y ./packages/*.deb
  else
    add_apt_repositories "${runtime}"
    if [[ ${mode} == download ]]; then
      mkdir -p packages/partial
      apt-get install -y --download-only -o Dir::State::status=/dev/null -o "Dir::Cache::archives=${PWD}/packages" \
        "${packages[@]}"
      exit 0
    fi
    apt-get install -y "${packages[@]}"
  fi
  apt-mark hold "${runtime}" kubelet kubeadm
}

install_on_rhel() {
  local runtime=$1
  printf '%s\n' '[kubernetes]' name=Kubernetes enabled=1 gpgcheck=1 "baseurl=${KUBERNETES_URL}/${KUBERNETES}/rpm/" \
    "gpgkey=${KEY_URL}/rpm/repodata/repomd.xml.key" 'exclude=kubelet kubeadm kubectl cri-tools kubernetes-cni' \
    > /etc/yum.repos.d/kubernetes.repo
  if [[ ${runtime} == cri-o ]]; then
    printf '%s\n' '[cri-o]' name=CRI-O enabled=1 gpgcheck=1 "baseurl=${CRI_O_URL}/rpm/" \
      "gpgkey=${CRI_O_URL}/rpm/repodata/repomd.xml.key" > /etc/yum.repos.d/cri-o.repo
    dnf install -y container-selinux cri-o podman
  else
    dnf install -y dnf-plugins-core
    dnf config-manager --add-repo https://download.docker.com/linux/rhel/docker-ce.repo
    dnf install -y containerd.io
  fi
  dnf install -y diffutils findutils iproute openssh openssl tar
  dnf install -y --disableexcludes=kubernetes kubelet kubeadm
  # This admits every source in the default zone. Only the members need port 2380, and only they and the control planes
  # need port 2379.
  firewall-cmd --permanent --add-port=2379-2380/tcp
  firewall-cmd --reload
}

# The runtime must use kubelet's cgroup driver. The configuration file of containerd.io would even disable CRI.
configure_containerd() {
  containerd config default \
    | sed "s/SystemdCgroup = false/SystemdCgroup = true/; s|[a-z0-9./]*/pause:[0-9.]*|${PAUSE_IMAGE}|" \
      > /etc/containerd/config.toml
  systemctl enable containerd
  systemctl restart containerd
}

# pinned_images protects the etcd image from garbage collection.
configure_cri_o() {
  printf '%s\n' '[crio.image]' "pause_image = \"${PAUSE_IMAGE}\"" "pinned_images = [\"${ETCD_IMAGE%:*}*\"]" \
    > /etc/crio/crio.conf.d/50-etcd.conf
  systemctl enable crio
  systemctl restart crio
}

main() {
  local family=${1-} runtime=${2-} mode=${3-online}
  local -a pull
  if [[ ${family} == debian && ${runtime} =~ ^(containerd|cri-o)$ && ${mode} =~ ^(online|download|offline)$ ]]; then
    install_on_debian "${runtime}" "${mode}"
  elif [[ ${family} == rhel && ${runtime} =~ ^(containerd|cri-o)$ && ${mode} == online ]]; then
    install_on_rhel "${runtime}"
  else
    echo 'usage: bash prepare-host.sh debian|rhel containerd|cri-o [download|offline]' >&2
    exit 2
  fi
  if [[ ${runtime} == cri-o ]]; then
    configure_cri_o
    pull=(podman pull)
  else
    configure_containerd
    pull=(ctr -n k8s.io images pull)
  fi
  swapoff -a
  if [[ ${mode} == online ]]; then
    "${pull[@]}" "${PAUSE_IMAGE}"
    "${pull[@]}" "${ETCD_IMAGE}"
  fi
}

main "$@"
