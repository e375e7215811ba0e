# shellcheck shell=bash
# The end of a transaction.

# Marks the open transaction as complete, so that it is no longer rolled back on exit.
# Signals are ignored from here on, because the remaining steps take only a moment.
# Globals: TRANSACTION_STATE
commit_transaction() {
  trap '' HUP INT TERM
  journal_append commit
  TRANSACTION_STATE=committed
}

# Archives the committed journal as the next generation. On failure, prints a warning; the next run tries again.
# Globals: TRANSACTION_STATE
close_transaction() {
  local newest number generation_dir
  newest=$(list_generations)
  newest=${newest%%$'\n'*}
  parse_padded_number number "${newest##*/}" || true
  printf -v generation_dir '%s/generations/%04d' "${HOST_STATE_DIR}" "$((number + 1))"
  TRANSACTION_STATE=none
  if ! archive_journal "${generation_dir}"; then
    warn "cannot rename ${HOST_STATE_DIR}/transaction" "Make its file system writable, then run this bundle again."
  fi
}
