"""Clusters and history entries for change planning tests."""

from __future__ import annotations

from typing import Any

from bundlegen.plan.model import Plan
from bundlegen.plan.planner import plan_change
from bundlegen.spec import canonical
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from tests.support import histories
from tests.support.specs import parse_spec

HOSTS = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)]


def make_decision_cluster(**fields: Any) -> Cluster:
    return parse_spec({"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": HOSTS, **fields})


def make_recorded_change(number: int, operation: str, cluster: Cluster, **fields: Any) -> HistoryEntry:
    """Return the history entry that a build of ``cluster`` would have recorded."""
    earlier = History() if number == 1 else History((make_recorded_change(1, "create", make_decision_cluster()),))
    first = plan_next_change(History(), cluster)
    change = histories.make_history_entry(number, operation, [host.name for host in cluster.hosts])
    members = first.members if number == 1 else (earlier.changes[0].members)
    return change.model_copy(update={"spec": canonical.spec_to_dict(first.cluster), "members": members, **fields})


def locate_field(path: FieldPath) -> str:
    return f"c.yaml:{path[-1]}" if path else "c.yaml"


def plan_next_change(history: History, spec: Cluster, request: Request | None = None, **options: Any) -> Plan:
    """Call the planner with a fixed time and token."""
    return plan_change(
        spec, request or Request(), history, locate=locate_field, now=histories.START, random_token="5eed", **options
    )


CREATE_ENTRY = make_recorded_change(1, "create", make_decision_cluster())
