"""The recovery planner against a model: every situation, alone and in pairs, with every pair of site choices."""

from itertools import product

import pytest

from bundlegen.recovery.planner import plan_recovery
from bundlegen.recovery.result import Recovery
from tests.support.recovery.model import ACKNOWLEDGED, Model
from tests.support.recovery.operator import carry_out
from tests.support.recovery.situations import SITUATIONS
from tests.support.site_choices import list_pairwise_sites

# The profile, the manifest mode and --thin change no step, so the model does not know them.
SITES = list_pairwise_sites(
    software=("packages", "binaries"),
    members=(1, 3, 5),
    control_planes=(0, 1, 2),
    profile=("cis",),
    manifest=("kubeadm",),
)


def diagnose(model: Model) -> Recovery:
    reports = [model.write_report(machine) for machine in model.machines]
    return plan_recovery(model.describe_site(), reports, model.lost)


def follow(model: Model, recovery: Recovery) -> None:
    for number, step in enumerate(recovery.steps):
        try:
            carry_out(model, step)
        except (AssertionError, KeyError, IndexError) as error:
            done = (
                f"{step.target or step.place}: {step.command or step.description}"[-170:] for step in recovery.steps
            )
            error.add_note("\n".join([*map(str, recovery.findings), *list(done)[: number + 1]]))
            raise
    model.lost.clear()


def recover(model: Model) -> None:
    """Follow the diagnosis, and check the promises about restores and lost writes."""
    has_data = any(machine.data for machine in model.machines)
    diverged = next((machine for machine in model.machines if machine.data and machine.data.is_diverged), None)
    recovery = diagnose(model)
    if any(finding.kind == "disputed-data" for finding in recovery.findings):
        assert not recovery.steps
        model.lost.add(diverged.host)
        recovery = diagnose(model)
    if recovery.outcome == "no-data":
        assert not has_data or diverged
        return
    assert recovery.outcome == ("recoverable" if model.list_faults() else "healthy"), recovery
    assert recovery.strategy != "restore" or not model.can_start_majority()
    must_keep_writes = model.can_start_majority() or recovery.loss is None
    follow(model, recovery)
    # Only running members can compare their data, so a divergence may show only after the first recovery.
    if diverged and diverged.data and diverged.data.is_diverged:
        follow(model, diagnose(model))
    assert model.list_faults() == [], [step.command for step in recovery.steps]
    assert not must_keep_writes or max(machine.data.index for machine in model.list_serving()) == ACKNOWLEDGED
    final = diagnose(model)
    assert (final.outcome, final.steps) == ("healthy", ()), final


@pytest.mark.parametrize("choices", SITES, ids=str)
def test_healthy_cluster_gets_no_steps(choices):
    recovery = diagnose(Model(choices))
    assert (recovery.outcome, recovery.findings, recovery.steps) == ("healthy", (), ())


@pytest.mark.parametrize("first", SITUATIONS)
def test_steps_lead_to_a_healthy_cluster(first):
    for choices, second in product(SITES, (None, *SITUATIONS)):
        # The second failure strikes the same member as the first, or the last one.
        for second_host in {f"db{choices.members}", f"db{min(2, choices.members)}"}:
            model = Model(choices)
            SITUATIONS[first](model, f"db{min(2, choices.members)}")
            if second is not None:
                SITUATIONS[second](model, second_host)
            try:
                recover(model)
            except Exception as error:
                error.add_note(f"{first}, then {second} on {second_host}, at {choices}")
                raise
