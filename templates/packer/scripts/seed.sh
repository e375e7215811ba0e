#!/bin/bash
# Usage: bash scripts/seed.sh DIRECTORY
# Create DIRECTORY with a new SSH key for the builder (builder, builder.pub) and the cloud-init files that authorize it
# (user-data, meta-data). The key is meant for one build, and is removed from the finished image.
set -Eeuo pipefail

main() {
  if (($# != 1)) || [[ $1 == -* ]]; then
    printf 'usage: bash seed.sh DIRECTORY\n' >&2
    exit 2
  fi
  umask 077
  mkdir -- "$1"
  cd -- "$1"
  # OpenSSH in FIPS mode neither generates nor accepts Ed25519 keys.
  ssh-keygen -q -t ecdsa -b 384 -N '' -C 'builder of a bundlegen image' -f builder
  local key
  key=$(< builder.pub)
  printf '#cloud-config\nssh_authorized_keys:\n  - %s\n' "${key}" > user-data
  printf 'instance-id: bundlegen-builder\n' > meta-data
}

main "$@"
