"""Clusters and history entries for change planning tests."""

from __future__ import annotations

from typing import Any

from bundlegen.change import deciding
from bundlegen.change.plan import Plan
from bundlegen.pki.entries import Change
from bundlegen.pki.history import History
from bundlegen.spec import canonical
from bundlegen.spec.check import parse
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.model import Cluster
from tests.support import histories

HOSTS = [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)]


def cluster(**fields: Any) -> Cluster:
    return parse({"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": HOSTS, **fields})


def made(number: int, operation: str, of: Cluster, **fields: Any) -> Change:
    """A change as a build would have written it down."""
    earlier = History() if number == 1 else History((made(1, "create", cluster()),))
    first = deciding.decide(History(), of, where)
    change = histories.change(number, operation, [host.name for host in of.hosts])
    members = first.members if number == 1 else (earlier.changes[0].members)
    return change.model_copy(update={"spec": canonical.to_data(of), "members": members, **fields})


def where(path: FieldPath) -> str:
    return f"c.yaml:{path[-1]}" if path else "c.yaml"


def decide(history: History, wanted: Cluster) -> Plan:
    return deciding.decide(history, wanted, where)


CREATE = made(1, "create", cluster())
