"""The diagnosis of a member that was installed without its data, and has no vote."""

from tests.support.recovery.broken_sites import break_site, edit_report, list_commands, make_check


def test_member_that_must_not_vote_rejoins():
    rehearsal = break_site("member_cut_off db2")
    edit_report(rehearsal, "db2", checks=(make_check(name="vote", verdict="failed", code="must-not-vote"),))
    steps = [step for step in rehearsal.diagnose().steps if " rejoin " in (step.command or "")]
    assert [step.target.name for step in steps] == ["db2"]


def test_cluster_is_restored_if_its_quorum_needs_a_member_that_can_get_no_vote():
    rehearsal = break_site("member_cut_off db2", "host_switched_off db3", lost=["db3"])
    edit_report(rehearsal, "db2", checks=(make_check(name="vote", verdict="warning"),))
    assert any(command.startswith("bundlegen restore ") for command in list_commands(rehearsal.diagnose()))
