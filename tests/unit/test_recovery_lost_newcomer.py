"""A new machine that is lost in the middle of its addition."""

import pytest

from bundlegen.recovery.result import NoPlanError
from bundlegen.store.entries import Request
from tests.support.recovery.broken_sites import break_site, list_commands
from tests.support.recovery.model import Machine
from tests.support.site_choices import FULL_SITE, PLAIN_SITE


def lose_new_machine(choices=PLAIN_SITE):
    """Return a site whose etcd lists db4 as a learner. No receipt shows that."""
    rehearsal = break_site(choices=choices)
    model = rehearsal.model
    model.spec["db4"] = "10.0.0.4"
    model.enroll("db4", model.generate_keys(Machine("10.0.0.4")))
    model.build(Request())
    model.listed["10.0.0.4"] = model.new_id()
    model.learners.add("10.0.0.4")
    rehearsal.collect_reports()
    return rehearsal


@pytest.mark.parametrize("choices", [PLAIN_SITE, FULL_SITE], ids=["plain", "full"])
@pytest.mark.parametrize("has_successor", [False, True])
def test_diagnosis_removes_the_learner_without_asking_for_a_machine_at_its_address(choices, has_successor):
    rehearsal = lose_new_machine(choices)
    model = rehearsal.model
    if has_successor:
        model.spec["db5"], model.commented_out = "10.0.0.5", {"db4"}
    assert rehearsal.recover() == "healthy"
    recovery = next(recovery for recovery in rehearsal.diagnoses if recovery.outcome == "recoverable")
    assert {step.run.file.parent.name for step in recovery.steps if step.run} == {"3-remove"}
    assert [command for command in list_commands(recovery) if "--ignore" in command] == []
    assert (sorted(model.listed), list(model.members)) == (["10.0.0.1", "10.0.0.2", "10.0.0.3"], ["db1", "db2", "db3"])


def test_build_advises_the_removal_first_which_needs_no_receipt():
    model = lose_new_machine().model
    model.spec["db5"], model.commented_out = "10.0.0.5", {"db4"}
    with pytest.raises(NoPlanError, match=r"remove it first: .*bundlegen build SPEC --by db1"):
        model.build(Request())
    model.commented_out.add("db5")
    with pytest.raises(NoPlanError, match="bundlegen build SPEC --by db1"):
        model.build(Request())
    assert model.build(Request(by="db1")).name == "3-remove"
    model.commented_out.remove("db5")
    assert model.build(Request()).name == "4-add"
