# shellcheck shell=bash
# Temporary containers.

# Stops and deletes the named container. Errors are ignored.
remove_container() {
  local name=$1
  if is_runtime crio; then
    # `rm` alone would allow ten seconds for a graceful stop, and it has no --time option before podman 4.0.
    run_podman 30 kill "${name}" > /dev/null 2>&1 || true
    run_podman 30 rm --force "${name}" > /dev/null 2>&1 || true
  else
    kube_ctr tasks delete --force "${name}" > /dev/null 2>&1 || true
    if ! kube_ctr containers delete "${name}" > /dev/null 2>&1; then
      # A run that was killed before the container was created leaves only its file system snapshot.
      kube_ctr snapshots remove "${name}" > /dev/null 2>&1 || true
    fi
  fi
}

# Prints the IDs of all containers in containerd, one per line.
# Returns: 1 if containerd does not respond.
list_containers() {
  kube_ctr containers list --quiet 2> /dev/null
}
