# shellcheck shell=bash
# The enforcement of ALLOWED_EFFECTS.
#
# It guards against mistakes. Code that is written to evade it could choose another row, or run a command directly.

EFFECT_ROW='' # The row of ALLOWED_EFFECTS that applies now. `main` selects the first one.

# Exits with EXIT_FAILED, which rolls back an open transaction, unless the current row allows one of the given groups.
# A rollback is never refused, because a mistake in the table must not leave a host half changed.
# Arguments: the groups of the calling function.
require_effect() {
  local _group
  if [[ -z ${EFFECT_ROW} || ${EFFECT_ROW} == rollback ]]; then
    return 0
  fi
  for _group in "$@"; do
    if [[ " ${ALLOWED_EFFECTS[${EFFECT_ROW}]} " == *" ${_group} "* ]]; then
      return 0
    fi
  done
  fail "refusing to ${EFFECT_GROUPS[$1]} (${FUNCNAME[1]}), because \"${EFFECT_ROW}\" is not allowed to do that" \
    "This is a bug in the installer. Please report it."
}
