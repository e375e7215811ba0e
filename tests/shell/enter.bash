#!/bin/bash
# Creates one sandbox, with its own namespaces, a root of tmpfs and bind mounts, and the stubs first on PATH.
# Runs until it is killed.
# Arguments: root directory, stub directory, Python prefix, Python executable, hostname, address.
set -eu
# Reading /proc/net/tcp takes time proportional to the kernel's hash table, so give child namespaces a small table.
if [[ -z ${IN_NETWORK_NAMESPACE-} ]]; then
  { echo 512 > /proc/sys/net/ipv4/tcp_child_ehash_entries; } 2> /dev/null || : 'requires Linux 6.1'
  IN_NETWORK_NAMESPACE=yes exec unshare --net /bin/bash "$0" "$@"
fi
root=$1 stubs=$2 prefix=$3 python=$4 name=$5 address=$6
links=() mounts=() lib_links=()
for dir in bin sbin lib lib32 lib64 libx32; do
  if [[ -L /$dir ]]; then
    links+=("/$dir")
  elif [[ -d /$dir ]]; then
    mounts+=("/$dir $root/$dir none X-mount.mkdir,bind")
  fi
done
# Mount the Python installation unless it is part of /usr.
[[ $prefix == /usr ]] || mounts+=("$prefix $root$prefix none X-mount.mkdir,bind")
# The installer writes to /usr/local/lib, so it gets a tmpfs. The machine's own entries stay visible in it.
for entry in /usr/local/lib/*; do
  if [[ -L $entry ]]; then
    lib_links+=("$entry")
  elif [[ -d $entry ]]; then
    mounts+=("$entry $root$entry none X-mount.mkdir,rbind")
  fi
done
# /var/stub has its own tmpfs, so that the stubs keep working when a test fills the host's disk.
# glibc reads /sys/kernel/mm to find out whether it can use huge pages.
# A single mount command handles the whole table, because one process per mount would dominate the startup time.
table=${root%/*}/fstab
cat > "$table" << EOF
tmpfs $root tmpfs mode=0755
/usr $root/usr none X-mount.mkdir,rbind
tmpfs $root/etc tmpfs X-mount.mkdir,mode=0755,size=512m
tmpfs $root/var tmpfs X-mount.mkdir,mode=0755,size=512m
tmpfs $root/run tmpfs X-mount.mkdir,mode=0755,size=512m
tmpfs $root/tmp tmpfs X-mount.mkdir,mode=1777,size=512m
tmpfs $root/media tmpfs X-mount.mkdir,mode=0755,size=512m
proc $root/proc proc X-mount.mkdir
/dev $root/dev none X-mount.mkdir,rbind
shm $root/dev/shm tmpfs defaults
tmpfs $root/sys tmpfs X-mount.mkdir
/sys/kernel/mm $root/sys/kernel/mm none X-mount.mkdir,bind,ro,nofail
tmpfs $root/var/stub tmpfs X-mount.mkdir
tmpfs $root/usr/local/bin tmpfs defaults
tmpfs $root/usr/local/lib tmpfs defaults
$(printf '%s\n' "${mounts[@]}")
EOF
mount --all --fstab "$table"
((${#links[@]} == 0)) || cp -a "${links[@]}" "$root"
((${#lib_links[@]} == 0)) || cp -a "${lib_links[@]}" "$root/usr/local/lib"
# Copy the stubs, so that a test can remove one.
mkdir -p "$root"/{etc/alternatives,root,sys/fs/cgroup,var/stub/bin}
cp -rp "$stubs"/* "$root/var/stub/bin/"
cp -a /etc/passwd /etc/group /etc/ld.so.cache "$root/etc/"
# The installer needs only awk. A machine can have hundreds of other alternatives, and the tests walk /etc often.
[[ ! -L /etc/alternatives/awk ]] || cp -a /etc/alternatives/awk "$root/etc/alternatives/"
mkdir -p "$root"/etc/{kubernetes,containerd,network,systemd/system} "$root"/var/lib "$root"/run/{systemd/system,containerd}
: > "$root/etc/resolv.conf"
echo "address $address" > "$root/etc/network/interfaces"
echo 0123456789abcdef0123456789abcdef > "$root/etc/machine-id"
printf '%s\n' 'version = 2' 'disabled_plugins = []' '[plugins."io.containerd.grpc.v1.cri"]' \
  '  sandbox_image = "registry.k8s.io/pause:3.10"' \
  '[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]' '  SystemdCgroup = true' \
  > "$root/etc/containerd/config.toml"
printf '%s\n' registry.k8s.io/etcd:3.5.15-0 registry.k8s.io/pause:3.10 > "$root/var/stub/images"
echo disabled > "$root/var/stub/enabled"
echo activating > "$root/var/stub/active"
echo /usr/local/sbin/kubelet > "$root/var/stub/exec-start"
echo "$python" > "$root/var/stub/python"
echo "$prefix" > "$root/var/stub/prefix"
echo "Filename Type Size Used Priority" > "$root/var/stub/swaps"
cat > "$table" << EOF
$root/var/stub/bin $root/usr/local/sbin none bind
$root/var/stub/swaps $root/proc/swaps none bind
EOF
# The installer sets these parameters for `profile: cis`. They must not reach this machine's kernel.
for setting in vm/overcommit_memory=0 vm/panic_on_oom=0 kernel/panic=0 kernel/panic_on_oops=0 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  parameter=${setting%=*}
  echo "${setting#*=}" > "${root%/*}/${parameter##*/}"
  echo "${root%/*}/${parameter##*/} $root/proc/sys/$parameter none bind,nofail" >> "$table"
done
mount --all --fstab "$table"
echo "$name" > /proc/sys/kernel/hostname
prefix_length=24 address_flags=''
if [[ $address == *:* ]]; then
  prefix_length=64 address_flags=nodad
fi
ip -batch - << EOF
link set lo up
address add $address/$prefix_length dev lo $address_flags
EOF
exec chroot "$root" /bin/bash -c 'echo ready; while read -r _; do :; done'
