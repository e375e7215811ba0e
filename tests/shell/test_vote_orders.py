"""The vote of a member without data, in every order of events. tests/support/shell/vote_model.py is the simulation."""

import pytest

from tests.support.shell.decision_tables import assert_decisions, extract_function
from tests.support.shell.vote_model import SETUP, LostWriteError, describe_response, explore, start_installer

EVERYONE = frozenset(range(1, 6))


@pytest.fixture(scope="module")
def installer():
    with start_installer() as started:
        yield started


def test_no_order_loses_a_write_while_at_most_one_of_three_members_lacks_data(installer):
    states = explore(installer, size=3, max_empty=1)
    assert {member.vote for cluster in states for member in cluster} == {
        "uninstalled",
        "withheld",
        "granted",
        "forbidden",
    }


@pytest.mark.parametrize("size", [1, 2, 3])
def test_every_order_of_visits_and_reboots_can_end_with_all_members_serving(installer, size):
    states = explore(installer, size, max_empty=0)
    finishing = {cluster for cluster in states if all(member.is_serving for member in cluster)}
    while earlier := {
        cluster
        for cluster in states.keys() - finishing
        for result in states[cluster] & finishing
        if all(old.vote == "uninstalled" or new.vote != "uninstalled" for old, new in zip(cluster, result, strict=True))
    }:
        finishing |= earlier
    assert finishing == states.keys()


def test_a_majority_without_data_can_still_lose_writes(installer):
    with pytest.raises(LostWriteError):
        explore(installer, size=3, max_empty=2)


@pytest.mark.parametrize(
    ("function", "old", "new"),
    [
        pytest.param("withhold_vote", "write_files", ":", id="the vote comes with the install, as in 0.12"),
        pytest.param("ask_members_about_vote", "new_count=1", "new_count=2", id="silence counts as new"),
        pytest.param("can_read_through_quorum", "return 1", "return 0", id="a lagging member is a witness"),
    ],
)
def test_search_finds_the_loss_if_a_rule_is_missing(function, old, new):
    definition = extract_function(function)
    assert old in definition
    with start_installer(definition.replace(old, new)) as defective, pytest.raises(LostWriteError):
        explore(defective, size=3, max_empty=1)


def test_vote_of_one_of_five_members():
    def answers(number, *published, is_serving=False):
        return describe_response(number, 5, frozenset(published), is_serving=is_serving)

    overruled = "IGNORED_CHECKS=(silence); "
    served = "m4 reports that m1 has served before"
    assert_decisions(
        'show "$(judge_vote)"',
        f"{SETUP}\nmembers m1 m2 m3 m4 m5",
        {
            ":": "undecided",
            answers(2): "undecided",
            answers(2) + answers(5): "allowed",
            answers(2) + answers(5).replace("Id: 4d", "Id: 4e"): "undecided",
            answers(2) + answers(3) + answers(4, *EVERYONE): served,
            answers(2, 2, 3, 4) + answers(3, 2, 3, 4): "undecided",
            answers(2, 2, 3, 4, is_serving=True): "allowed",
            answers(2, 2, 3, 4).replace('"id": 1,', '"id": 9,'): "m2 reports that m1 has been removed",
            overruled: "allowed",
            overruled + answers(4, *EVERYONE): served,
            # The member was still replaying its WAL when it first answered.
            f"{answers(4)}sleep() {{ {answers(4, *EVERYONE)} }}": served,
            f"grep() {{ true; }}; {answers(4, *EVERYONE)}": "allowed",
        },
    )


def test_vote_is_withheld_unless_the_host_knows_its_past():
    has_served = "grep() { true; }; "
    assert_decisions(
        "withhold_vote",
        SETUP,
        {
            ":": "write_files",
            "STARTING_DATA=keep": "write_files",
            f"{has_served}STARTING_DATA=keep": "ok",
            "STARTING_DATA=move-back": "ok",
            "CONF[INITIAL_STATE]=existing": "ok",
            "members m1": "ok",
            "STARTING_DATA=restore": "write_files",
            f"{has_served}STARTING_DATA=restore": "write_files",
            f"{has_served}STARTING_DATA=restore HOST_STATE_DIR=kept; files kept/member": "ok",
        },
    )
