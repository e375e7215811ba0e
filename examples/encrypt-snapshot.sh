#!/bin/sh
# A program for backup.afterSnapshot that encrypts each snapshot onto a network mount, with https://age-encryption.org.
# The hosts have only the public key, in /etc/etcd-backup-recipients. Keep the private key away from them and the mount.
#
# To get a snapshot back:
#
#   age --decrypt --identity backup-key.txt --output "$name" "$name.age"
#   sha256sum --check "$name.sha256"
set -eu

snapshot=$1 checksum=$2 name=${1##*/}
mountpoint /mnt/offsite
cd /mnt/offsite
age --encrypt --recipients-file /etc/etcd-backup-recipients --output "${name}.part" "${snapshot}"
printf '%s  %s\n' "${checksum}" "${name}" > "${name}.sha256"
sync "${name}.part" "${name}.sha256"
mv "${name}.part" "${name}.age"
