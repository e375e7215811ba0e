"""The binaries in a change: which bundles carry them, and which of them are downgrades."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Final

from bundlegen.layout import ROLE_MEMBER, Role
from bundlegen.plan.decision import Decision
from bundlegen.plan.operations import registry
from bundlegen.plan.recorded_spec import load_recorded_cluster
from bundlegen.spec.model import Cluster
from bundlegen.spec.types import Executable
from bundlegen.system.invocation import SPEC, Command

_VERSION_VARIABLES: Final = {"containerd": "CONTAINERD_VERSION", "runc": "RUNC_VERSION"}
"""The binaries whose versions the download script takes from environment variables."""


def select_hosts_needing_binaries(decision: Decision, roles: Mapping[str, Role]) -> frozenset[str]:
    """Return the hosts that may not have the cluster's binaries yet when they run their bundle.

    These are new and re-created hosts, and hosts whose binaries have changed since the latest change that they cannot
    have skipped. The other bundles only list the checksums of the binaries.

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


def list_downgrade_warnings(previous: Cluster, cluster: Cluster) -> Iterator[str]:
    """Yield a warning if containerd or runc is older than in the previous specification.

    This happens easily, because the download script returns to its default versions. A downgrade is not an error,
    because it can be the way out of a faulty release.
    """
    previous_versions = {file.name: file.version for file in previous.list_executables(ROLE_MEMBER)}
    for file in cluster.list_executables(ROLE_MEMBER):
        old, new = previous_versions.get(file.name), file.version
        if file.name in _VERSION_VARIABLES and old and new and _parse_version(new) < _parse_version(old):
            yield (
                f"binaries.{file.name}: this change downgrades {file.name} from {old} to {new}; to keep {old}, set "
                f"{_VERSION_VARIABLES[file.name]}={old.removeprefix('v')} and run the script from: "
                f"{Command('downloads', SPEC)}"
            )


def _parse_version(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.removeprefix("v").split(".")))
