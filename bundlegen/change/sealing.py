"""The unlock codes with which a build seals its bundles. Only a change that is new or newly sealed creates any."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

from bundlegen.pki import entropy, sealing
from bundlegen.plan.model import Plan
from bundlegen.store import unlock_codes
from bundlegen.store.history import History
from bundlegen.store.ways_out import format_missing_files_hint
from bundlegen.system.console import UrgentWarning
from bundlegen.system.text import truncate_list


def require_original_codes(plan: Plan, history: History, store: Path) -> None:
    """Raise StoreError if the build seals an existing change again, and the store lacks one of its codes."""
    existing = plan.existing_entry
    if existing is None or not (existing.request.seal and plan.request.seal):
        return
    sealed = (host for host in plan.hosts if host in existing.hosts)
    if hosts := [host for host in sealed if not unlock_codes.has_unlock_code(store, host)]:
        raise unlock_codes.make_missing_codes_error(store, history, hosts)


def warn_about_new_codes(plan: Plan, history: History, store: Path) -> Iterator[UrgentWarning]:
    """Yield a warning if the build is about to create codes in place of missing ones, which may be intended."""
    if not (plan.request.seal and plan.outcome.may_issue):
        return
    if hosts := [host for host in unlock_codes.list_hosts_without_code(store, history) if host in plan.hosts]:
        yield UrgentWarning(
            f"{plan.name} has new unlock codes for {', '.join(truncate_list(hosts))}, which do not open their earlier "
            f"bundles. If you still need the earlier codes, {format_missing_files_hint(store)}"
        )


def obtain_codes(plan: Plan, store: Path) -> dict[str, str]:
    """Return the code of each host that gets a sealed bundle."""
    if not plan.request.seal:
        return {}
    if plan.outcome.may_issue:
        return unlock_codes.ensure_unlock_codes(store, plan.hosts)
    # A code is missing only if the change was not sealed, and then the build is refused when its bundles are compared.
    return read_codes_for_comparison(store, plan.hosts)


def read_codes_for_comparison(store: Path, hosts: Iterable[str]) -> dict[str, str]:
    """Return codes for bundles that are never published. A missing one is replaced with a code that is not stored."""
    substitutes = {host: sealing.format_unlock_code(entropy.generate_unlock_secret()) for host in hosts}
    return substitutes | unlock_codes.read_unlock_codes(store, substitutes)
