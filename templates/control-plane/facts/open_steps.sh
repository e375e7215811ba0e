# shellcheck shell=bash
# The steps that the installed change still needs on this host. The workstation asks for the receipt of each step in
# the change record (bundlegen/procedure/control_planes.py), even if the step has nothing to change.

# Prints the outcome of the last run of a verb for the installed bundle, or nothing if there has been none.
print_step_outcome() {
  local verb=$1 receipt text outcome='' pattern='"verb": "([a-z-]+)".*"outcome": "([a-z-]+)"'
  while IFS= read -r receipt; do
    read_text "${receipt}" text
    [[ ${text} == *"\"payloadDigest\": \"${PAYLOAD_DIGEST}\""* && ${text} =~ ${pattern} ]] || continue
    if [[ ${BASH_REMATCH[1]} == "${verb}" ]]; then
      outcome=${BASH_REMATCH[2]}
    elif [[ ${BASH_REMATCH[1]} == install && ${BASH_REMATCH[2]} == installed ]]; then
      # The change may have been rolled back in between.
      outcome=''
    fi
  done < <(list_receipts)
  printf '%s' "${outcome}"
}

# Returns 0 if this bundle's change runs `link` on this host.
has_link_step() {
  [[ ${CONF[OPERATION]} != renew && ${CONF[CA_ROUND]} != 1 ]] || return 1
  [[ -n ${CONF[AFTER_CHANGE]} || ${CONF[OPERATION]} == adopt ]]
}

# Returns 0 if `link` has to run.
is_link_due() {
  if ! has_link_flags "${API_SERVER_MANIFEST}" || is_api_server_restart_needed; then
    return 0
  fi
  has_link_step && [[ $(print_step_outcome link) != linked ]]
}

# Prints the fields of kubeadm's configuration that this bundle's change has edited, apart from the link.
list_edited_config_fields() {
  local dir wanted=${CONF[STATE_DIR]}/${WANTED_CONFIG}
  local -a journals=()
  for dir in $(list_generations); do
    is_journal_of_this_bundle "${dir}" || break
    journals+=("${dir}")
  done
  load_rollback_state "${journals[@]}"
  if [[ ${CONF[OPERATION]} != @(renew|restore) && -f ${ORIGINAL_FILES[${wanted}]-} ]]; then
    { diff -- <(list_named_fields < "${ORIGINAL_FILES[${wanted}]}") <(list_named_fields < "${wanted}") || true; } \
      | sed -nE '/^[<>] etcd\./d; s/^[<>] ([^\t]*).*/\1/p'
  fi
}

# Prints `apply-config` with the options that are due, or nothing if it does not have to run.
print_due_config_step() {
  local fields outcome
  fields=$(list_edited_config_fields) outcome=$(print_step_outcome apply-config)
  if is_upgrade_due || [[ ${fields} == *kubernetesVersion* && ${outcome} != upgraded ]]; then
    printf 'apply-config --upgrade'
  elif [[ ${outcome} != @(applied|upgraded) ]] && { [[ -n ${fields} ]] || has_unapplied_settings; }; then
    printf apply-config
  fi
}
