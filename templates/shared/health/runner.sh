# shellcheck shell=bash
# The runner of the health checks in CHECK_TABLE.

# Runs the checks that CHECK_TABLE selects for bundlegen-health.
# Globals: sets CURRENT_CHECK.
run_host_health_checks() {
  local row handler FAILURE_VERDICT DEFAULT_PROBLEM_KIND
  local -a rows columns
  # The checks must judge the files on this host, not those in a bundle, and no images are about to be imported.
  local FILES_IN_PLACE=yes
  local -a IMAGE_ARCHIVES=()
  mapfile -t rows <<< "${CHECK_TABLE}"
  for row in "${rows[@]}"; do
    [[ -n ${row} && ${row} != *' - '* ]] || continue
    read -r -a columns <<< "${row}"
    CURRENT_CHECK=${columns[0]}
    handler=${columns[1]}
    FAILURE_VERDICT=failed DEFAULT_PROBLEM_KIND=note
    if [[ "${row} " == *' advisory '* ]]; then
      FAILURE_VERDICT=${NEXT_START_VERDICT} DEFAULT_PROBLEM_KIND=obstacle
    fi
    "${handler}"
  done
  withdraw_unfounded_passes
}
