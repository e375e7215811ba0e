"""The rules for upgrading etcd."""

from __future__ import annotations

import pytest

from bundlegen.errors import SpecError
from bundlegen.plan.operations import upgrade_path
from bundlegen.spec.model import Cluster
from bundlegen.store.history import History
from tests.support.change_planning import CREATE_ENTRY, make_decision_cluster, plan_next_change
from tests.support.specs import parse_spec

HOSTS = [{"name": "infra0", "address": "10.0.0.6"}]


def make_cluster(version: str, tag: str | None = None) -> Cluster:
    etcd = {"etcd": {"imageTag": tag}} if tag else {}
    return parse_spec({"name": "prod", "kubernetesVersion": version, "hosts": HOSTS, **etcd})


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (make_cluster("v1.31.4"), make_cluster("v1.31.14")),  # 3.5.15 to 3.5.24
        (make_cluster("v1.31.4"), make_cluster("v1.32.0")),
        (make_cluster("v1.33.0", "3.5.26-0"), make_cluster("v1.34.0")),  # to 3.6.4
        (make_cluster("v1.33.0", "v3.5.26"), make_cluster("v1.33.0", "v3.6.0")),
        (make_cluster("v1.36.0", "3.6.11-0"), make_cluster("v1.37.0")),
        (make_cluster("v1.31.4"), make_cluster("v1.31.5")),  # the same image
        (make_cluster("v1.31.4", "mirrored"), make_cluster("v1.31.5", "mirrored")),
    ],
)
def test_supported_upgrade_has_no_blockers(before: Cluster, after: Cluster) -> None:
    assert list(upgrade_path.find_upgrade_blockers(before, after)) == []


@pytest.mark.parametrize(
    ("before", "after", "reason", "hint"),
    [
        (
            make_cluster("v1.33.6"),
            make_cluster("v1.34.0"),
            "requires 3.5.26 or later (3.5.24-0 -> 3.6.4-0)",
            "upgrade to 3.5.26 or",
        ),
        (
            make_cluster("v1.36.0"),
            make_cluster("v1.37.0"),
            "requires 3.6.11 or later (3.6.8-0 -> 3.7.0-0)",
            "upgrade to 3.6.11 or",
        ),
        (
            make_cluster("v1.33.6"),
            make_cluster("v1.37.0"),
            "would skip a minor version (3.5.24-0 -> 3.7.0-0)",
            "first upgrade to 3.6",
        ),
        (make_cluster("v1.31.14"), make_cluster("v1.31.4"), "downgraded (3.5.24-0 -> 3.5.15-0)", "bundlegen withdraw"),
        (
            make_cluster("v1.34.0"),
            make_cluster("v1.33.6"),
            "downgraded (3.6.4-0 -> 3.5.24-0)",
            "keep etcd.imageTag: 3.6.4-0",
        ),
        (
            make_cluster("v1.31.4"),
            make_cluster("v1.31.4", "newest"),
            "(3.5.15-0 -> newest), but one of the tags",
            "3.5.26-0",
        ),
    ],
)
def test_unsupported_upgrade_is_blocked_with_a_remedy(before: Cluster, after: Cluster, reason: str, hint: str) -> None:
    ((message, remedy),) = upgrade_path.find_upgrade_blockers(before, after, "bundlegen withdraw SPEC")
    assert reason in message
    assert hint in remedy


def test_new_kubernetes_version_plans_upgrade() -> None:
    plan = plan_next_change(History((CREATE_ENTRY,)), make_decision_cluster(kubernetesVersion="v1.32.0"))
    assert (plan.name, plan.operation.name) == ("2-upgrade", "upgrade")
    assert plan.members == CREATE_ENTRY.members


def test_blocked_upgrade_error_names_the_current_versions() -> None:
    with pytest.raises(SpecError) as caught:
        plan_next_change(History((CREATE_ENTRY,)), make_decision_cluster(kubernetesVersion="v1.34.2"))
    first, last = caught.value.lines()
    assert "v1.31.4" in first
    assert "3.5.15-0" in last
