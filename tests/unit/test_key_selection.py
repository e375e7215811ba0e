"""Which public keys a change certifies if hosts generate their own."""

from __future__ import annotations

import pytest

from bundlegen.errors import ConflictError
from bundlegen.pki.catalog import KeySet
from bundlegen.plan.host_keys import list_key_warnings
from bundlegen.plan.model import Plan
from tests.support.change_planning import HOSTS
from tests.support.histories import DIGEST
from tests.support.planned_cluster import PlannedCluster, generate_public_keys

NAMES = [host["name"] for host in HOSTS]
HOST_KEYS = {"keys": "host", "encryptionAlgorithm": "ECDSA-P256"}


@pytest.fixture
def cluster() -> PlannedCluster:
    planned = PlannedCluster(kubernetesVersion="v1.34.1", pki=HOST_KEYS)
    for name in NAMES:
        planned.offer_keys(name)
    planned.run(planned.build())
    return planned


def get_keys(plan: Plan, host: str = "infra1") -> KeySet:
    return plan.required_certificates.public_keys[host]


def get_current_keys(cluster: PlannedCluster, host: str = "infra1") -> KeySet:
    return cluster.history.changes[-1].public_keys[host]


def test_renewal_prefers_an_enrollment_to_the_newest_keys_that_the_current_key_signed(cluster: PlannedCluster) -> None:
    current = get_current_keys(cluster)
    cluster.offer_keys("infra1", signer=get_current_keys(cluster, "infra2"))
    assert get_keys(cluster.plan("renew")) == current
    cluster.offer_keys("infra1", signer=current)
    newest = cluster.offer_keys("infra1", signer=current)
    assert get_keys(cluster.plan("renew")) == newest
    cluster.offer_keys("infra1")
    enrolled = cluster.offer_keys("infra1")
    assert get_keys(cluster.plan("renew")) == enrolled
    assert get_keys(cluster.plan("renew", "infra0")) == current


def test_keys_that_a_change_has_replaced_never_return(cluster: PlannedCluster) -> None:
    renewed = cluster.offer_keys("infra1", signer=get_current_keys(cluster))
    cluster.run(cluster.build("renew"))
    assert get_keys(cluster.plan("renew")) == renewed


def test_rebuild_keeps_its_keys_unless_it_is_replaced(cluster: PlannedCluster) -> None:
    current = get_current_keys(cluster)
    cluster.build("renew")
    offered = cluster.offer_keys("infra1", signer=current)
    assert get_keys(cluster.plan("renew")) == current
    assert get_keys(cluster.plan("renew", replace=True)) == offered


@pytest.mark.parametrize("operation", ["renew", "rotate-ca", "restore"])
def test_stolen_keys_and_keys_that_they_signed_are_not_certified(cluster: PlannedCluster, operation: str) -> None:
    stolen = get_current_keys(cluster)
    cluster.report_stolen(stolen)
    cluster.offer_keys("infra1", signer=stolen)
    with pytest.raises(ConflictError, match="infra1, which were reported as stolen"):
        cluster.plan(operation)
    enrolled = cluster.offer_keys("infra1")
    assert get_keys(cluster.plan(operation)) == enrolled


def test_stolen_enrollment_is_not_certified(cluster: PlannedCluster) -> None:
    cluster.report_stolen(cluster.offer_keys("infra1"))
    assert get_keys(cluster.plan("renew")) == get_current_keys(cluster)


def test_theft_does_not_block_a_change_that_certifies_nothing_new(cluster: PlannedCluster) -> None:
    cluster.report_stolen(get_current_keys(cluster))
    cluster.fields["etcd"] = {"extraArgs": {"heartbeat-interval": "200"}}
    plan = cluster.plan()
    assert get_keys(plan) == get_current_keys(cluster)
    [warning] = list_key_warnings(plan, cluster.history)
    assert "stolen keys of infra1." in warning


def test_host_that_returns_must_enroll_after_its_removal(cluster: PlannedCluster) -> None:
    cluster.offer_keys("infra2")
    cluster.fields["hosts"] = HOSTS[:2]
    cluster.run(cluster.build())
    cluster.fields["hosts"] = HOSTS
    with pytest.raises(ConflictError, match="keys from infra2"):
        cluster.plan()
    enrolled = cluster.offer_keys("infra2")
    assert get_keys(cluster.plan(), "infra2") == enrolled


def test_replacement_needs_an_enrollment_from_after_the_last_bundle_of_its_host(cluster: PlannedCluster) -> None:
    cluster.offer_keys("infra1")
    cluster.fields["etcd"] = {"extraArgs": {"heartbeat-interval": "200"}}
    cluster.run(cluster.build())
    cluster.offer_keys("infra1", signer=get_current_keys(cluster))
    with pytest.raises(ConflictError, match="keys from infra1"):
        cluster.plan("replace", "infra1")
    enrolled = cluster.offer_keys("infra1")
    cluster.run(cluster.build("renew", "infra0"))
    # A move gives the other members a bundle too.
    cluster.offer_keys("infra2")
    cluster.fields["hosts"] = [*HOSTS[:2], HOSTS[2] | {"address": "10.0.0.20"}]
    cluster.run(cluster.build("replace", "infra2"))
    assert get_keys(cluster.plan("replace", "infra1")) == enrolled


def test_keys_of_another_algorithm_are_not_certified(cluster: PlannedCluster) -> None:
    cluster.fields["pki"] = HOST_KEYS | {"encryptionAlgorithm": "ECDSA-P384"}
    enrolled = {name: cluster.offer_keys(name, algorithm="ECDSA-P384") for name in NAMES[:2]}
    with pytest.raises(ConflictError, match="keys from infra2,"):
        cluster.plan()
    enrolled["infra2"] = cluster.offer_keys("infra2", algorithm="ECDSA-P384")
    assert cluster.plan().required_certificates.public_keys == enrolled


@pytest.mark.parametrize("now", [False, True])
def test_new_ca_does_not_certify_keys_from_the_workstation(now: bool) -> None:
    cluster = PlannedCluster(pki={"encryptionAlgorithm": "ECDSA-P256"})
    cluster.run(cluster.build())
    cluster.fields["pki"] = HOST_KEYS
    cluster.facts["workstation_keys"] = {name: generate_public_keys(name) for name in NAMES}
    cluster.run(cluster.build())
    for name in NAMES[:2]:
        cluster.offer_keys(name, signer=get_current_keys(cluster, name))
    with pytest.raises(ConflictError, match="current keys of infra2, which were generated on the workstation"):
        cluster.plan("rotate-ca", now=now)
    offered = cluster.offer_keys("infra2", signer=get_current_keys(cluster, "infra2"))
    assert get_keys(cluster.plan("rotate-ca", now=now), "infra2") == offered


def test_restore_keeps_the_current_keys_of_a_host_that_has_not_enrolled(cluster: PlannedCluster) -> None:
    cluster.offer_keys("infra1", signer=get_current_keys(cluster))
    assert get_keys(cluster.plan("restore", snapshot=DIGEST)) == get_current_keys(cluster)
