# shellcheck shell=bash
# The preflight: every check of the task runs, and all failures are reported at once.

readonly MANDATORY_CHECKS=' root node ca data-dir member-data newcomer joining leaving gone replaceable unfinished quorum chains control-planes downtime snapshot stopped adoptable quota '

# Those that look at files alone: with --root.
readonly TREE_CHECKS=' root tools architecture hostname clock disk quota trust history configuration ca data-dir destinations node leftovers drop-ins unfinished control-planes downtime '

# Those that use the keys of the bundle.
readonly KEY_CHECKS=' openssl newcomer joining replaceable stopped '

# NAME
require_ignorable_check() {
  local kind=check
  [[ ${VERB} != hygiene ]] || kind=hygiene
  { [[ $1 != *_* ]] && declare -F "${kind}_${1//-/_}" > /dev/null; } \
    || die_usage "--ignore knows no check \"$1\"; \`${VERB/#install/preflight}\` lists them"
  [[ ${MANDATORY_CHECKS} != *" $1 "* ]] || die_usage "the check $1 protects this host from harm and cannot be ignored"
}

run_preflight() {
  local name
  clear_verdicts
  for name in ${CHECKS[${TASK}]}; do
    is_live_system || [[ ${TREE_CHECKS} == *" ${name} "* ]] || continue
    if [[ ${KEY_CHECKS} == *" ${name} "* ]] && ! has_bundle_keys; then
      record_verdict "${name}" ok "looked at once the sealed keys are open"
    else
      run_checks "${name}"
    fi
  done
}

# Sealed keys are opened when nothing objects, and then all is checked with them. Who leaves uses the host's.
require_preflight_pass() {
  run_preflight
  if ((FAILED_CHECK_COUNT == 0)) && [[ ${TASK} != leave ]] && ! has_bundle_keys; then
    unseal_keys
    select_replace_task
    run_preflight
  fi
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || refuse "the preflight failed" \
    "Correct what the errors above say, and run this again; \`--ignore NAME\` makes a check only warn."
}

do_preflight() {
  locate_image_archives
  select_task
  run_preflight
  report_preflight
}

print_preflight_json() {
  json_printf '{"format": 1, "cluster": %s, "host": %s, ' "${CONF[CLUSTER]}" "${CONF[HOST]}"
  printf '"exitCode": %d, "checks": ' "$1" && verdicts_json && printf '}\n'
}

report_preflight() {
  local code=$((FAILED_CHECK_COUNT > 0 ? EXIT_PREFLIGHT : 0))
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_preflight_json "${code}"
  else
    print_verdicts
    if ((FAILED_CHECK_COUNT > 0)); then
      log_info "This bundle would not install here. Nothing was changed."
    else
      log_info "This host is ready for this bundle. Nothing was changed."
    fi
  fi
  exit "${code}"
}

require_target_host() {
  local id why='' hint="Nothing was changed. Run this bundle on ${CONF[HOST]}, or this host's own bundle here."
  id=$(machine_id)
  if [[ -n ${CONF[MACHINE_ID]} && ${id} != "${CONF[MACHINE_ID]}" ]]; then
    why="its machine-id is ${id:-missing}, the bundle is for ${CONF[MACHINE_ID]}"
  elif is_live_system && ! has_address "${CONF[ADDRESS]}"; then
    why="no interface here has its address ${CONF[ADDRESS]} (this host is called $(host_name))"
    hint+=" If this is the right one, $(print_address_change_hint)"
  fi
  [[ -z ${why} ]] || die "${EXIT_WRONG_HOST}" "this is not ${CONF[HOST]}: ${why}" "${hint}"
}

print_address_change_hint() {
  printf 'configure that address. If the host has a new one, write that into the specification, then: bundlegen replace cluster.yaml %s' "${CONF[HOST]}"
}

# What is installed is undone by its own bundles, or by one that did something here. The host may have lost its address.
require_matching_installation() {
  local folder
  local -a folders
  [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] && ! { is_same_member_installed && is_same_cluster_lineage; } || return 0
  mapfile -t folders < <(list_undoable_journals)
  for folder in "${folders[@]}"; do
    ! is_journal_of_this_bundle "${folder}" || return 0
  done
  die "${EXIT_WRONG_HOST}" "what is installed here is not of this bundle's ${CONF[HOST]}, or its cluster was restored since" \
    "Nothing was changed. Run this bundle on its own host. To undo what is installed here: ${INSTALLED_COMMAND} ${VERB}"
}
