"""Selection of the bundles that carry the binaries. The others only list their checksums."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

from bundlegen.layout import Role
from bundlegen.plan.decision import Decision
from bundlegen.plan.operations import registry
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.types import Executable


def select_hosts_needing_binaries(decision: Decision, roles: Mapping[str, Role]) -> frozenset[str]:
    """Return the hosts that may not have the cluster's binaries yet when they run their bundle.

    These are new and re-created hosts, and hosts whose binaries have changed since the latest change that they cannot
    have skipped.

    Args:
        decision: The operation and its transition.
        roles: The role of each host that gets a bundle and stays in the cluster.
    """
    operation, transition = decision
    history = transition.prior_history
    if not operation.installs_binaries:
        return frozenset()
    if operation.restores_cluster:
        return frozenset(roles)
    changes = {change.number: change for change in history.changes}

    @cache
    def list_recorded_executables(number: int, role: Role) -> tuple[Executable, ...]:
        return load_recorded_cluster(changes[number], transition.cluster).list_executables(role)

    def needs_binaries(host: str, role: Role) -> bool:
        if host in transition.new_members or history.latest_change_for(host) is None:
            return True
        required = history.required_change_for(host, lambda name: registry.get_operation(name).can_be_skipped)
        first = 0 if required is None else required.number
        wanted = set(transition.cluster.list_executables(role))
        return any(
            not wanted.issubset(list_recorded_executables(number, role))
            for number, change in changes.items()
            if number >= first and host in change.hosts
        )

    return frozenset(host for host, role in roles.items() if needs_binaries(host, role))
