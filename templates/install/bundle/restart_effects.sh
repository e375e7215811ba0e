# shellcheck shell=bash
# What must restart when a file on a member's host changes.

# Looks up what must restart when the file at the given path changes. The first matching row of EFFECTS applies.
# Globals: RESTART_EFFECT (none, kubelet, etcd or pod)
lookup_restart_effect() {
  local path=$1 row pattern condition
  for row in "${EFFECTS[@]}"; do
    # A row is "PATTERN EFFECT CONDITION". The pattern @KEY stands for CONF[KEY]; the condition is KEY=VALUE or "-".
    pattern=${row%% *}
    condition=${row##* }
    RESTART_EFFECT=${row#* }
    RESTART_EFFECT=${RESTART_EFFECT%% *}
    if [[ ${pattern} == @* ]]; then
      pattern=${CONF[${pattern#@}]}
    fi
    # shellcheck disable=SC2053 # The right-hand side is a pattern.
    [[ ${path} == ${pattern} ]] || continue
    if [[ ${condition} == - || ${CONF[${condition%%=*}]} == "${condition#*=}" ]]; then
      return 0
    fi
  done
}
