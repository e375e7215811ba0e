"""The risk of a change for every combination of effects."""

from __future__ import annotations

from itertools import combinations

from bundlegen.record.risk import RISKS, describe_risk

HIGH = {"restore", "move-in", "new-ca-at-once", "new-address", "no-quorum", "etcd-outage"}
LOW = {"test", "new-cluster", "new-member", "control-plane-restart"}
MEDIUM = {
    *("replacement", "removal", "etcd-restart", "kubelet-restart", "distrust", "api-outage"),
    *("ca-key-deletion", "no-snapshots", "no-signatures"),
}


def test_risk_is_that_of_the_most_serious_effect_and_names_each_that_is_not_low() -> None:
    assert RISKS.keys() == HIGH | MEDIUM | LOW
    # The level is a maximum, so any larger combination repeats one of these.
    for effects in (set(names) for size in (0, 1, 2, 3, len(RISKS)) for names in combinations(RISKS, size)):
        risk = describe_risk(dict.fromkeys(effects, "db1"))
        assert risk.partition(":")[0] == ("High" if effects & HIGH else "Medium" if effects & MEDIUM else "Low")
        assert all(RISKS[name][1].format("db1")[1:] in risk for name in effects - LOW)
        assert ("nothing restarts" in risk) == (not effects)
