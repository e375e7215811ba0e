"""The choice of each host's unlock code, and of the hosts that will ask for it.

A machine remembers its code, so whoever takes its disk has the code too. A host therefore keeps one code only as long
as it is the same machine, and nothing suggests a theft. A code is identified by the number of the change that brought
it, except that a host's first code has the number 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise

from bundlegen.plan.model import Plan
from bundlegen.store.entries import FIRST_CODE, HistoryEntry
from bundlegen.store.history import History


def list_hosts_with_code(plan: Plan) -> tuple[str, ...]:
    """Return the hosts for which the change seals anything."""
    if plan.request.seal:
        return plan.hosts
    return plan.member_names if plan.seals_snapshot else ()


def choose_code_numbers(plan: Plan) -> dict[str, int]:
    """Return the number of the code of each host that has one in the change. A rebuild keeps the recorded numbers."""
    recorded = {} if plan.existing_entry is None else plan.existing_entry.code_numbers
    numbers = {}
    for host in list_hosts_with_code(plan):
        number = recorded[host] if host in recorded else _find_reusable_code(plan, host)
        if number is None or (plan.outcome.may_issue and _is_unusable(plan, host, number)):
            number = plan.number
        numbers[host] = number
    return numbers


def list_asking_hosts(plan: Plan) -> tuple[str, ...]:
    """Return the hosts that are not expected to remember their code when they run their bundle."""
    return tuple(host for host, number in choose_code_numbers(plan).items() if not _remembers(plan, host, number))


def _is_unusable(plan: Plan, host: str, number: int) -> bool:
    return host in plan.hosts_with_lost_code or plan.prior_history.thefts.get(host, -1) >= number


def _find_reusable_code(plan: Plan, host: str) -> int | None:
    """Return the number of the code that ``host`` keeps, or None if it gets a new one."""
    history = plan.prior_history
    last_use = next(
        (change for change in reversed(history.list_changes_for(host)) if host in change.code_numbers), None
    )
    if last_use is None:
        # A former host of this name, or one that ran a withdrawn change, may know the first code.
        return None if any(host in build.code_numbers for build in history.builds) else FIRST_CODE
    is_replaced = plan.host_plans[host].position.replaced == host or _is_other_machine(plan, host, last_use)
    has_new_ca_key = plan.ca_round in ("1", "now") and len(plan.previous_cas) == 1
    if is_replaced or has_new_ca_key or _was_retired_after(history, host, last_use):
        return None
    return last_use.code_numbers[host]


def _is_other_machine(plan: Plan, name: str, change: HistoryEntry) -> bool:
    """Return whether the host has another address or machine ID than it had in ``change``."""
    host = plan.host_plans[name].host
    earlier_hosts = (*change.spec["hosts"], *change.spec.get("controlPlane", {}).get("hosts", ()))
    earlier: Mapping[str, str] = next(item for item in earlier_hosts if item["name"] == name)
    machine_ids = {host.machine_id, earlier.get("machineID")} - {None}
    return host.address != earlier["address"] or len(machine_ids) > 1


def _was_retired_after(history: History, host: str, last_use: HistoryEntry) -> bool:
    """Return whether a later change, which sealed nothing, has replaced the host or the CA key."""
    for previous, change in pairwise(change for change in history.changes if change.number >= last_use.number):
        if change.operation == "replace" and next(iter(change.hosts)) == host:
            return True
        if len(previous.cas) == 1 and (len(change.cas) > 1 or change.request.now):
            return True
    return False


def _remembers(plan: Plan, host: str, number: int) -> bool:
    """Return whether ``host`` is expected to have run an earlier bundle with this code.

    A receipt shows that, and so does a change without which the new bundle refuses to run. A site that imports no
    receipts is taken to have run its changes.
    """
    history = plan.prior_history
    required = history.find_by_name(plan.host_plans[host].position.required)
    for change in history.list_changes_for(host):
        # A code that only sealed a snapshot was not needed if the host got the plain one.
        if change.remembered_codes.get(host) != number or not change.request.seal:
            continue
        if host in history.find_last_receipts(change):
            if host in history.hosts_that_completed(change):
                return True
        elif not history.has_receipts or (required is not None and required.remembered_codes.get(host) == number):
            return True
    return False
