"""What a host advises when a bundle requires a change that was canceled, and how it leaves an upgrade."""

from tests.support.shell.decision_tables import assert_decisions

# Shows each of these words that a text contains.
SHOW_ADVICE = """
advice() {
  local word
  for word in "${@:2}"; do if [[ $1 == *"${word}"* ]]; then show "${word// /-}"; fi; done
}
"""


def test_restore_that_was_canceled_is_withdrawn_instead_of_run():
    setup = f"""{SHOW_ADVICE}
    files state/receipts/; real_programs grep; given is_same_host_installed; without is_local_member_serving
    rolled_back() {{ echo "  \\"undone\\": [\\"$1\\"]," > state/receipts/1-m1-rollback.json; }}
    """
    setup += """
    stub print_steps_to_drop_change 'echo withdraw'
    ask_hint() { advice "$(describe_missing_change_remedy "$1" create)" 'Run m1.run' withdraw; }
    """
    table = {
        "rolled_back 2-restore; ask_hint 2-restore": "withdraw",
        "rolled_back 12-restore; given is_local_member_serving; ask_hint 2-restore": "withdraw",
        "rolled_back 12-restore; ask_hint 2-restore": "Run-m1.run withdraw",
        "rolled_back 2-upgrade; ask_hint 2-upgrade": "Run-m1.run withdraw",
        "rolled_back 1-adopt; ask_hint 2-upgrade": "Run-m1.run",
    }
    assert_decisions("", setup, table)


def test_data_that_the_host_uses_is_never_to_be_moved_away():
    setup = f"""{SHOW_ADVICE}
    stub select_starting_data STARTING_DATA=foreign; TASK=renew
    without has_missing_mount is_enrolling is_same_member_installed is_same_host_installed; prints list_etcd_pids ''
    """
    table = {"": "move-it", "given is_same_host_installed": "Leave-it", "prints list_etcd_pids 100": "Leave-it"}
    assert_decisions("run_checks data-dir; advice \"${CHECK_HINT[0]}\" 'move it' 'Leave it'", setup, table)


def test_health_names_a_downgrade_that_is_enabled():
    setup = 'downgrade() { parse_json "{\\"downgradeInfo\\":{$1}}"; }'
    table = {"downgrade ''": "ok", """downgrade '"enabled":true,"targetVersion":"3.5.0"'""": "warning"}
    assert_decisions('report_downgrade; show "${CHECK_VERDICT[@]}"', setup, table)


def test_health_advises_finishing_a_downgrade_only_if_every_member_answers():
    setup = "advises_rollback() { [[ ${CHECK_HINT[0]} == *'rolled back'* ]]; }"
    table = {"HEALTH_LEVEL=cluster": "yes", "HEALTH_LEVEL=member": "no"}
    assert_decisions("JSON_FIELDS[downgradeinfo.enabled]=true; report_downgrade; ask advises_rollback", setup, table)
