# shellcheck shell=bash
# What must restart when a file changes. EFFECTS is generated from the declarations in bundlegen/bundle/file_table.py,
# which `bundlegen plan` and the change record also read. The effects are:
#
#   none     Nothing restarts.
#   kubelet  kubelet restarts, and etcd keeps running.
#   etcd     etcd restarts in its Pod.
#   pod      The file is the static Pod manifest or an input from which kubeadm generates it.
#   runtime  containerd and kubelet restart, and etcd restarts in a new Pod sandbox.

readonly ETCD_RESTART_EFFECTS='etcd pod runtime'

# Looks up what must restart when the file at the given path changes. The first matching row of EFFECTS applies.
# Globals: sets RESTART_EFFECT.
lookup_restart_effect() {
  local path=$1 row pattern condition
  for row in "${EFFECTS[@]}"; do
    # A row is "PATTERN EFFECT CONDITION". The pattern @KEY is that key's value; the condition is KEY=VALUE or "-".
    pattern=${row%% *}
    condition=${row##* }
    RESTART_EFFECT=${row#* }
    RESTART_EFFECT=${RESTART_EFFECT%% *}
    # A control plane's bundle.conf lacks some of the keys.
    if [[ ${pattern} == @* ]]; then
      pattern=${CONF[${pattern#@}]-}
    fi
    # shellcheck disable=SC2053 # The right-hand side is a pattern.
    [[ ${path} == ${pattern} ]] || continue
    if [[ ${condition} == - || ${CONF[${condition%%=*}]-} == "${condition#*=}" ]]; then
      return 0
    fi
  done
}

# Tests whether any of the given files has one of the given restart effects.
# Arguments: the effects, separated by spaces; the files' paths.
has_restart_effect() {
  local effects=$1 path RESTART_EFFECT
  for path in "${@:2}"; do
    lookup_restart_effect "${path}"
    if [[ " ${effects} " == *" ${RESTART_EFFECT} "* ]]; then
      return 0
    fi
  done
  return 1
}

# Prints the paths of the bundle's files that kubeadm reads to generate the static Pod manifest, one per line.
list_kubeadm_inputs() {
  local path
  for path in "${ENTRY_PATH[@]}"; do
    # kubeadm's inputs are all in this directory (see run_kubeadm), which spares most of the lookups.
    if [[ ${path} == /etc/kubernetes/* && ${path} != "${CONF[PKI_DIR]}"/* ]] && has_restart_effect pod "${path}"; then
      printf '%s\n' "${path}"
    fi
  done
}
