"""The unlock codes with which a build seals its bundles. Only a change that is new or newly sealed creates any.

A host can have several codes over time. Each is known by a *number*: that of the change which first used it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from bundlegen.plan.code_choice import choose_code_numbers
from bundlegen.plan.model import Plan
from bundlegen.store import unlock_codes
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.ways_out import format_missing_files_hint
from bundlegen.system.console import UrgentWarning
from bundlegen.system.text import truncate_list


def find_hosts_with_lost_code(plan: Plan, store: Path) -> frozenset[str]:
    """Return the hosts that get a new code, because their current one is missing or damaged.

    A code that no build has used, and that has no file, is merely still to be created. A host that an earlier build of
    this same change has sealed cannot get a new one, so :func:`require_original_codes` refuses instead.
    """
    if not os.path.lexists(store / STORE_JSON):
        # A preview may have only a copy of the history, which says nothing about the codes in the real store.
        return frozenset()
    recorded = {} if plan.existing_entry is None else plan.existing_entry.code_numbers
    numbers = {host: number for host, number in choose_code_numbers(plan).items() if host not in recorded}
    used = {(host, number) for build in plan.prior_history.builds for host, number in build.code_numbers.items()}
    lost = (
        host
        for host in numbers.keys() - unlock_codes.read_unlock_codes(store, numbers).keys()
        if (host, numbers[host]) in used or os.path.lexists(unlock_codes.get_code_path(store, host, numbers[host]))
    )
    return frozenset(lost)


def require_original_codes(plan: Plan, history: History, store: Path) -> None:
    """Raise StoreError if the build seals an existing change again, and the store lacks one of its codes."""
    recorded = {} if plan.existing_entry is None else plan.existing_entry.code_numbers
    numbers = choose_code_numbers(plan)
    if plan.outcome.may_issue:
        # The build creates the other codes.
        numbers = {host: number for host, number in numbers.items() if recorded.get(host) == number}
    codes = unlock_codes.read_unlock_codes(store, numbers)
    if hosts := [host for host in numbers if host not in codes]:
        # A renewal cannot end the outage that a restore is for.
        remedy = "repeat the restore with --new" if plan.operation.restores_cluster else ""
        raise unlock_codes.make_missing_codes_error(store, history, hosts, remedy)


def warn_about_new_codes(plan: Plan, store: Path) -> Iterator[UrgentWarning]:
    """Yield a warning if the build is about to create codes in place of lost ones, which may be intended."""
    if plan.outcome.may_issue and (hosts := sorted(plan.hosts_with_lost_code)):
        yield UrgentWarning(
            f"{plan.name} has new unlock codes for {', '.join(truncate_list(hosts))}, which do not open their earlier "
            f"bundles. If you still need the earlier codes, {format_missing_files_hint(store)}"
        )


def obtain_codes(plan: Plan, store: Path) -> dict[str, str]:
    """Return the code of each host for which the change seals anything."""
    numbers = choose_code_numbers(plan)
    if numbers and plan.outcome.may_issue:
        return unlock_codes.ensure_unlock_codes(store, numbers)
    codes = unlock_codes.read_unlock_codes(store, numbers)
    # A bundle without a code would have readable keys, so one that has vanished since the planning must be an error.
    return {host: codes[host] for host in numbers}
