"""The recovery planner against a model of the site: each fault alone, and faults that are composed at random."""

import random
from collections import Counter
from itertools import product

import pytest

from tests.support.recovery.broken_sites import break_site
from tests.support.recovery.faults import FAULTS, PARTIAL_LOSSES
from tests.support.recovery.model import Model
from tests.support.recovery.rehearsal import SURPRISES, Rehearsal
from tests.support.site_choices import FULL_SITE, PLAIN_SITE, list_pairwise_sites

# The profile, the manifest mode and --thin change no step, so the model does not know them.
SITES = list_pairwise_sites(
    software=("packages", "binaries"),
    keys=("workstation", "host"),
    members=(1, 2, 3, 4, 5),
    control_planes=(0, 1, 2),
    profile=("cis",),
    manifest=("kubeadm",),
)


def rehearse(seed: int) -> str:
    """Compose faults, outdated and missing reports, and a change between the diagnosis and a step. Then recover."""
    chance = random.Random(seed)
    rehearsal = Rehearsal(Model(chance.choice(SITES)), seed)
    rehearsal.transcript.insert(0, f"seed {seed}")
    for fault in chance.sample(sorted(FAULTS), chance.randint(1, 4)):
        if chance.random() < 0.3:
            rehearsal.collect_reports()
        rehearsal.strike(fault)
    machines = rehearsal.model.machines
    rehearsal.collect_reports(None if chance.random() < 0.6 else [m for m in machines if chance.random() < 0.6])
    if chance.random() < 0.3:
        surprise = chance.choice(SURPRISES)
        rehearsal.surprise = lambda: rehearsal.strike(surprise)
    return rehearsal.recover()


@pytest.mark.parametrize(
    "sites",
    [
        pytest.param([PLAIN_SITE, FULL_SITE, FULL_SITE._replace(members=5), PLAIN_SITE._replace(members=1)], id="few"),
        pytest.param(SITES, id="all", marks=pytest.mark.long("the random faults strike all of these sites daily")),
    ],
)
@pytest.mark.parametrize("fault", FAULTS)
def test_each_fault_alone_is_recovered(fault, sites):
    for choices in sites:
        rehearsal = Rehearsal(Model(choices))
        rehearsal.strike(fault, f"db{min(2, choices.members)}")
        rehearsal.collect_reports()
        end = rehearsal.recover()
        assert end == "healthy" or choices.members < 3 or fault == "unknown_crash_in_the_machine", rehearsal.transcript


@pytest.mark.parametrize(
    "seeds",
    [
        *(range(start, start + 100) for start in range(0, 300, 100)),
        pytest.param(range(300, 10_000), marks=pytest.mark.long("the same test with fewer seeds runs daily")),
    ],
    ids=str,
)
def test_random_faults_end_without_harm_or_false_claims(seeds):
    ends = Counter(map(rehearse, seeds))
    assert ends["healthy"] >= 0.8 * len(seeds), ends


@pytest.mark.parametrize(
    "faults",
    [
        ("leader_stopped_with_unacknowledged_writes db1", "majority_moved_its_data_elsewhere"),
        ("old_snapshot_restored_on_one_host db2", "data_moved_elsewhere db2"),
        ("bad_change_interrupted_on_the_first_host db2", "store_lost"),
    ],
    ids=lambda faults: faults[0].split()[0],
)
def test_combination_that_few_seeds_reach_is_recovered(faults):
    assert break_site(*faults, choices=FULL_SITE).recover() == "healthy"


@pytest.mark.parametrize("first", ["member_stopped", "snapshot_taken", "database_deleted"])
def test_parts_of_the_data_that_a_majority_has_left_are_used(first):
    for second, third in product(PARTIAL_LOSSES, repeat=2):
        faults = ("snapshot_taken db2", f"{first} db1", f"{second} db2", f"{third} db3")
        assert break_site(*faults).recover() == "healthy"
