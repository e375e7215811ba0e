#!/bin/bash
# Usage: bash scripts/seed.sh DIRECTORY
# Create DIRECTORY with a new SSH key for the builder (builder, builder.pub) and the cloud-init files that authorize it
# (user-data, meta-data). Files that exist are kept. The key is removed from the finished image.
set -Eeuo pipefail

main() {
  if (($# != 1)) || [[ $1 == -* ]]; then
    printf 'usage: bash seed.sh DIRECTORY\n' >&2
    exit 2
  fi
  umask 077
  mkdir -p -- "$1"
  cd -- "$1"
  if [[ ! -e builder ]]; then
    if [[ -e user-data ]]; then
      printf 'seed: the key that %s/user-data authorizes is missing; move that file away, and try again\n' "$1" >&2
      exit 1
    fi
    # OpenSSH in FIPS mode neither generates nor accepts Ed25519 keys.
    ssh-keygen -q -t ecdsa -b 384 -N '' -C 'builder of a bundlegen image' -f builder
  fi
  if [[ ! -e user-data ]]; then
    local key
    key=$(< builder.pub)
    printf '#cloud-config\nssh_authorized_keys:\n  - %s\n' "${key}" > user-data
  fi
  if [[ ! -e meta-data ]]; then
    printf 'instance-id: bundlegen-builder\n' > meta-data
  fi
}

main "$@"
