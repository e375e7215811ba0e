# shellcheck shell=bash
# The "identify" verb.

# Implements `identify`: prints which host the bundle is for, and exits with EXIT_WRONG_HOST on any other machine.
# Outputs: one "KEY VALUE" line per field.
do_identify() {
  print_output_of printf '%s %s\n' \
    kind "${CONF[KIND]}" \
    host "${CONF[HOST]}" \
    address "${CONF[ADDRESS]}" \
    cluster "${CONF[CLUSTER]}" \
    change "${CONF[CHANGE]}" \
    valid-from "${CONF[NOT_BEFORE]-}" \
    digest "${PAYLOAD_DIGEST}"
  [[ ${CONF[KIND]} != base ]] || die "${EXIT_WRONG_HOST}" "this is a base bundle for golden images, not for a host"
  require_target_host
}
