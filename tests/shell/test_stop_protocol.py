"""Every interleaving of runs that stop members, with one fault. tests/support/shell/stop_model.py is the simulation."""

import random
from itertools import combinations_with_replacement

import pytest

from tests.support.shell.decision_tables import extract_function
from tests.support.shell.stop_model import FAULTS, ViolationError, explore, sample, start_installer

KINDS = ("restart", "stop", "maintenance", "reboot")
# Each fault and each kind of stop is in CI. A search includes the interleavings in which its fault never happens.
SEARCHES_IN_CI = {
    ("restart", "stop", "killed"),
    ("stop", "stop", "fails"),
    ("stop", "stop", "hangs"),
    ("stop", "stop", "cannot-ask"),
    ("maintenance", "reboot", "full"),
    ("reboot", "reboot", "clock"),
}
OTHER_PAIRS = pytest.mark.long("CI has each fault with one pair of runs, and all runs use the same lock and gate")
SEARCHES = [
    pytest.param(*pair, fault, marks=() if (*pair, fault) in SEARCHES_IN_CI else OTHER_PAIRS)
    for pair in combinations_with_replacement(KINDS, 2)
    for fault in FAULTS
]


@pytest.fixture(scope="module")
def installer():
    with start_installer() as started:
        yield started


@pytest.mark.parametrize(("first", "second", "fault"), SEARCHES)
def test_no_interleaving_of_two_runs_overlaps_their_stops_or_costs_the_quorum(installer, first, second, fault):
    steps = explore(installer, (first, second), fault)
    assert {"m1: stop -> yes", "m2: stop -> yes", "m1: exit 0", "m2: exit 0"} <= steps
    assert any(fault in step for step in steps)


@pytest.mark.parametrize("size", [3, 5])
def test_sampled_interleavings_of_three_runs_keep_the_promises(installer, size):
    generator = random.Random(size)
    traces = [
        sample(installer, generator.choices(KINDS, k=3), size, generator.choice(FAULTS), generator) for _ in range(40)
    ]
    assert any(sum(step.endswith("stop -> yes") for step in trace) > 1 for trace in traces)


def edit(function, old, new):
    """Return the definition of a function of the installer, with the last occurrence of ``old`` replaced."""
    before, found, after = extract_function(function).rpartition(old)
    assert found, f"{function} no longer has: {old}"
    return f"{before}{new}{after}"


# The function, its line and what replaces that; the runs; the fault.
DEFECTS = {
    "no lock": (("ask_for_turn", "wait_for_cluster_lock || return 0", ":"), "stop", ""),
    "goes on after the wait, as 0.11 did": (("take_cluster_lock", "      return 1\n", "return 0\n"), "stop", ""),
    "no lock on a full database, as in 0.11": (
        ("ask_for_turn", "wait_for_cluster_lock ||", "[[ -n ${ETCD_REPORTED_FAULT} ]] || wait_for_cluster_lock ||"),
        "stop",
        "full",
    ),
    "no renewal, as in 0.11": (("claim_cluster_lock", "|| start_lock_keeper", "|| LOCK_KEEPER_PID=1"), "stop", ""),
    "no look after the claim": (("claim_cluster_lock", "-n ${LOCK_HOLDER} || ", ""), "stop", ""),
    "expiry by the clock": (
        ("delete_ended_claims", "if ((now - W", "if ! is_claim_recent || ((now - W"),
        "reboot",
        "clock",
    ),
    "a reboot keeps no claim": (
        ("release_cluster_lock_at_exit", "stop_lock_keeper", "release_cluster_lock"),
        "reboot",
        "",
    ),
    "no first question": (("can_stop_member", "|| ! passes ask_for_turn", ""), "stop", ""),
    "no last question": (("can_stop_member", "passes ask_for_turn", ":"), "stop", "fails"),
    "no quorum": (("ask_for_turn", "report_quorum_without_member", ":"), "stop", "fails"),
    "silence means down, as in 0.11": (("may_local_member_vote", "|| has_peer_connection", ""), "stop", "cannot-ask"),
}


@pytest.mark.parametrize("defect", DEFECTS)
def test_search_finds_each_missing_question(defect):
    change, kind, fault = DEFECTS[defect]
    with start_installer(edit(*change)) as defective, pytest.raises(ViolationError):
        explore(defective, (kind, kind), fault)
