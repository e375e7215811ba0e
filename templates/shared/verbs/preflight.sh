# shellcheck shell=bash
# The "preflight" verb.

# Implements the `preflight` verb: runs the checks, prints every verdict and exits without changing the host.
do_preflight() {
  select_task
  run_preflight
  report_preflight
}
