# shellcheck shell=bash
# The table of a member's verbs, and the requirements that only they have.

# verbs/requirements.sh explains the rows.
#
# Some verbs add a requirement themselves. `snapshot --scheduled` requires the right host, `snapshot`, `vote`,
# `firstboot` and `enroll` take the lock when they need it, and `identify` checks the host after its output.
declare -rA VERB_REQUIREMENTS=(
  [install]='   root  state-dir  host-bundle  right-host  payload  lock'
  [preflight]='                  host-bundle  right-host  payload'
  [plan]='      root  state-dir  host-bundle  right-host  payload'
  [health]='    root  state-dir  host-bundle                             live'
  [snapshot]='  root  state-dir  host-bundle                             live'
  [etcdctl]='   root  state-dir  host-bundle                             live'
  [maintain]='  root  state-dir  host-bundle  right-host           lock  live'
  [shutdown]='  root  state-dir  host-bundle                             live'
  [vote]='      root  state-dir  host-bundle                             live'
  [stop]='      root  state-dir  host-bundle  right-host  payload  lock  live  restore'
  ['stop --local']='root  state-dir  host-bundle                   lock  live  installed'
  [rejoin]='    root  state-dir  host-bundle                       lock  live  installed'
  [prepare]='   root  state-dir  host-bundle  right-host  payload  lock  live  restore'
  [rollback]='  root  state-dir  host-bundle                       lock'
  [uninstall]=' root  state-dir  host-bundle                       lock'
  ['uninstall --local']='root  state-dir  host-bundle              lock  live  installed'
  [enroll]='    root  state-dir  host-bundle  right-host  payload        live'
  [report]='    root  state-dir  host-bundle                             live'
  [identify]=''
  [bake]='      root  state-dir                           payload  lock        image.sh'
  [hygiene]='   root                                                           image.sh'
  [firstboot]=' root  state-dir                                          live  image.sh'
)

# Exits with a usage error if the verb needs a host's bundle and this is the base bundle.
require_suitable_bundle_kind() {
  if verb_requires host-bundle && [[ ${CONF[KIND]} != host ]]; then
    die_usage "${VERB} requires a host's bundle, but this is a base bundle for golden images (use bake or hygiene)"
  fi
}

# Loads image.sh if it implements the verb. Call verify_payload first.
load_verb_code() {
  if verb_requires image.sh; then
    source_image_script
  fi
}

# Switches to the settings of the installed bundle if the verb requires that.
select_verb_settings() {
  # The specification may have been edited since the install, and report.run is built from the specification alone.
  if verb_requires installed || { is_report_script && [[ ${VERB} != report ]]; }; then
    act_for_installed_member
  fi
}
