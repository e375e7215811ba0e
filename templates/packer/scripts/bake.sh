#!/bin/bash
# Verify the uploaded files, then bake base.run into the builder without starting etcd. Runs as root on the builder.
# The Packer template sets UPLOAD, FILES and SUMS.
set -Eeuo pipefail
: "${UPLOAD:?}" "${FILES:?}" "${SUMS:?}"

# Remove the upload after a failed build, because the null builder's machine outlives the build.
clean_up() {
  local status=$?
  ((status == 0)) || rm -rf -- "${UPLOAD}"
}

# Verify each uploaded file against its expected checksum.
check_sums() {
  local -a names digests
  local index
  read -ra names <<< "${FILES}"
  read -ra digests <<< "${SUMS}"
  for index in "${!names[@]}"; do
    printf '%s  %s\n' "${digests[index]}" "${names[index]}" | sha256sum --check --strict
  done
}

main() {
  trap clean_up EXIT
  cd -- "${UPLOAD}"
  check_sums
  sh ./base.run -- bake
}

main "$@"
