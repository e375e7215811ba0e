"""The build says what bundlegen cannot do on a control plane, and whom else a change affects."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from bundlegen.plan.procedure import outline_plan, plan_procedure
from bundlegen.procedure.registry import build_procedure
from bundlegen.spec.rules_control_plane import check_harmful_flags
from tests.support.change_planning import HOSTS
from tests.support.histories import DIGEST
from tests.support.planned_cluster import PlannedCluster
from tests.support.specs import parse_spec

PLANES = [{"name": "cp0", "address": "10.0.0.21"}, {"name": "cp1", "address": "10.0.0.22"}]


@pytest.mark.parametrize("version", ["v1.30.2", "v1.34.3"])
@pytest.mark.parametrize(
    ("section", "name", "value", "harm"),
    [
        ("apiServer", "anonymous-auth", "false", "probes"),
        ("apiServer", "anonymous-auth", "0", "probes"),
        ("apiServer", "anonymous-auth", "true", ""),
        ("apiServer", "authorization-mode", "Node", "administrator"),
        ("apiServer", "authorization-mode", "AlwaysAllow", "probes"),
        ("apiServer", "authorization-mode", "RBAC,AlwaysAllow", "probes"),
        ("apiServer", "authorization-mode", "Node,RBAC,Webhook", ""),
        ("apiServer", "bind-address", "127.0.0.1", "probes"),
        ("apiServer", "bind-address", "10.0.0.21", "probes"),
        ("apiServer", "bind-address", "::", ""),
        ("apiServer", "client-ca-file", "/etc/site/ca.crt", "administrator"),
        ("apiServer", "client-ca-file", "/etc/kubernetes/pki/ca.crt", ""),
        ("apiServer", "secure-port", "8443", "probes"),
        ("controllerManager", "secure-port", "10257", ""),
        ("scheduler", "secure-port", "0", "probes"),
        ("scheduler", "bind-address", "::", ""),
    ],
)
def test_flag_that_breaks_the_probes_or_locks_out_the_administrator_gets_a_warning(
    version: str, section: str, name: str, value: str, harm: str
) -> None:
    arguments = {name: value} if version == "v1.30.2" else [{"name": name, "value": value}]
    planes = {"endpoint": "k8s.test", "hosts": PLANES, "clusterConfiguration": {section: {"extraArgs": arguments}}}
    cluster = parse_spec({"name": "prod", "kubernetesVersion": version, "hosts": HOSTS, "controlPlane": planes})
    findings = [(item.is_warning, name in item.message, harm in item.message) for item in check_harmful_flags(cluster)]
    assert findings == [(True, True, True)] * bool(harm)


@pytest.fixture
def cluster() -> PlannedCluster:
    planned = PlannedCluster(controlPlane={"endpoint": "k8s.test", "hosts": PLANES})
    planned.run(planned.build())
    return planned


def move_second_control_plane(cluster: PlannedCluster) -> None:
    cluster.fields["controlPlane"]["hosts"] = [PLANES[0], PLANES[1] | {"address": "10.0.0.23"}]


def list_steps_by_hand(steps: Any) -> list[tuple[str, ...]]:
    return [step.hosts for step in steps if "address" in step.description and not step.actions[0].command]


def test_new_address_of_a_control_plane_needs_kubeadm_by_hand_before_the_link(cluster: PlannedCluster) -> None:
    move_second_control_plane(cluster)
    procedure = plan_procedure(cluster.plan())
    steps = [step.bundle_verb or step.note for step in procedure.implementation if "cp1" in step.hosts]
    assert re.search(r"install .*kubeadm init phase certs apiserver.*kubeconfig.* link apply-config", " ".join(steps))
    assert list_steps_by_hand(procedure.implementation) == [("cp1",), ("cp1",)]
    assert list_steps_by_hand(procedure.rollback) == [("cp1",)]
    assert [step.kind for step in procedure.rollback if step.hosts][-1] == "apply-config"


def test_control_plane_can_follow_a_restore_onto_new_addresses(cluster: PlannedCluster) -> None:
    cluster.fields["hosts"] = [host | {"address": f"{host['address']}0"} for host in HOSTS]
    restore = cluster.build("restore", snapshot=DIGEST)
    assert list_steps_by_hand(plan_procedure(restore).implementation) == []
    cluster.run(restore, *(host["name"] for host in HOSTS))
    move_second_control_plane(cluster)
    assert cluster.plan().hosts == ("cp1",)


def test_rollback_of_an_immediate_rotation_ends_with_a_link_to_the_previous_ca(cluster: PlannedCluster) -> None:
    outline = outline_plan(cluster.plan("rotate-ca"), {})
    assert not any("install.sh link" in str(step) for step in build_procedure(outline).rollback)
    *_, last_step = (step for step in build_procedure(replace(outline, ca_round="now")).rollback if step.hosts)
    assert [action.command.split("/")[-1] for action in last_step.actions] == ["install.sh link"] * 2
