# shellcheck shell=bash
# What the shared checks need from a control plane.

# Does nothing. check_edits calls it, but a control plane has no etcd Pod manifest.
compare_pod_manifest() {
  return 0
}

# Fails, because a control plane has no member to repair.
needs_repair() {
  return 1
}

# Prints what to do if this host no longer has the bundle's address, as the end of a sentence.
print_address_change_hint() {
  printf 'configure that address, or set the new address in controlPlane.hosts and build again.\n'
  print_correction_hint
}

# Prints how to get a certificate for the key that this host has just enrolled.
print_new_keys_hint() {
  printf 'If no host has run this change, withdraw it and build again. '
  printf 'Otherwise, run: bundlegen renew cluster.yaml %s%s' "${CONF[HOST]}" "$(print_embed_option)"
}
