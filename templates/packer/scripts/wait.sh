#!/bin/bash
# Wait for cloud-init to finish, so that it cannot interfere with later steps. Runs first, as root on the builder.
set -Eeuo pipefail

main() {
  local status=0
  command -v cloud-init > /dev/null || return 0
  cloud-init status --wait || status=$?
  # Newer cloud-init versions exit with status 2 when they finished with recoverable errors.
  if ((status != 0 && status != 2)); then
    printf 'wait: cloud-init failed; see /var/log/cloud-init-output.log on the builder\n' >&2
    exit 1
  fi
}

main "$@"
