"""The ``replace`` operation."""

from __future__ import annotations

from collections.abc import Sequence

from bundlegen.bundle.metadata import ChangePosition
from bundlegen.errors import UsageError
from bundlegen.plan.facts import StoreFacts
from bundlegen.plan.operations.operation import Operation, is_member_identity
from bundlegen.plan.transition import Transition
from bundlegen.spec.differences import SpecDifference
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import Request
from bundlegen.system.invocation import SPEC, Command


class Replace(Operation):
    """The re-creation of one lost member, or its move to another address."""

    name = "replace"
    triggered_by = "member moved"
    is_explicit = True
    replaces_member = True

    def check_host_count(self, request: Request) -> None:
        """Require exactly one host."""
        if len(request.hosts) != 1:
            raise UsageError("replace takes exactly one host", hint=f"run: {Command('replace', SPEC, 'HOST')}")

    def check_hosts(self, request: Request, cluster: Cluster) -> None:
        """Require a member, and at least one other member from which it can copy the data."""
        [name] = request.hosts
        if any(host.name == name for host in cluster.control_planes):
            raise UsageError(
                f"{name} is a control plane, not a member of {cluster.name}",
                hint=f"run its latest bundle on the host again; for new keys, run: {Command('renew', SPEC, name)}",
            )
        super().check_hosts(request, cluster)
        if len(cluster.hosts) == 1:
            raise UsageError(
                f"replace copies the data from other members, but {cluster.name} has only one member",
                hint=f"to find out how to recover it, run: {Command('diagnose', SPEC)}",
            )

    def list_rejected_differences(self, transition: Transition) -> Sequence[SpecDifference]:
        """Accept a new address or machine ID for the replaced host. If anything else differs, report every edit."""
        differences = transition.differences
        if all(edit.host in transition.new_members and is_member_identity(edit) for edit in differences):
            return ()
        return differences

    def suggest_remedy(self, difference: SpecDifference) -> str:
        """Suggest ``replace`` for a changed address. A member cannot be renamed."""
        if difference.host:
            return f"if the host has moved to this address, run: {Command('replace', SPEC, difference.host)}"
        return "a member cannot be renamed: revert the edit, or remove the host and add it again in two changes"

    def is_repeat(self, recent: Transition, hosts: Sequence[str], facts: StoreFacts) -> bool:
        """Return whether the recent change replaces the same member."""
        return _find_replaced_members(recent) == set(hosts)

    def select_recreated_members(self, request: Request, cluster: Cluster) -> frozenset[str]:
        """Return the requested host."""
        return frozenset(request.hosts)

    def recall_recreated_members(self, rebuild: Transition) -> frozenset[str]:
        """Return the replaced host."""
        return _find_replaced_members(rebuild)

    def list_eligible_hosts(self, transition: Transition) -> tuple[str, ...]:
        """Return the members."""
        return transition.member_names

    def list_first_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the requested host."""
        return requested

    def list_rekeyed_hosts(self, transition: Transition, requested: tuple[str, ...]) -> tuple[str, ...]:
        """Return the requested host."""
        return requested

    def adjust_position(
        self, position: ChangePosition, transition: Transition, host: str, hosts: Sequence[str]
    ) -> ChangePosition:
        """Name the replaced host. It needs no earlier change, because it may be a new machine."""
        replaced = _find_replaced_members(transition)
        required = "" if host in replaced else position.required
        return position._replace(replaced=next(iter(replaced), ""), required=required)


def _find_replaced_members(transition: Transition) -> frozenset[str]:
    """Return the existing members that the change re-creates.

    For a rebuild, they are the members whose certificate generation changed.
    """
    previous_change = transition.prior_history.latest
    if previous_change is None:
        return frozenset()
    if transition.existing_entry is None:
        return transition.new_members.intersection(previous_change.members_by_name)
    generations = transition.existing_entry.cert_generations
    return frozenset(
        name
        for name in previous_change.members_by_name
        if name in generations and generations[name] != previous_change.cert_generations.get(name)
    )
