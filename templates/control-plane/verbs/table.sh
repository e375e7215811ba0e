# shellcheck shell=bash
# The table of a control plane's verbs.

# verbs/requirements.sh explains the rows. `enroll` takes the lock itself, and `identify` checks the host after it has
# printed its output.
declare -rA VERB_REQUIREMENTS=(
  [install]='       root  state-dir  right-host  payload  lock'
  [preflight]='                      right-host  payload'
  [plan]='                           right-host  payload'
  [health]='        root  state-dir'
  [link]='          root  state-dir                       lock'
  ['apply-config']='root  state-dir                       lock'
  [join]='          root  state-dir'
  [snapshot]='      root  state-dir  right-host'
  [stop]='          root  state-dir  right-host           lock'
  [rollback]='      root  state-dir                       lock'
  [uninstall]='     root  state-dir                       lock'
  [enroll]='        root  state-dir  right-host  payload'
  [report]='        root  state-dir'
  [identify]=''
)
