"""The check that a cluster without ``pki.caKeyHost`` does not start with a CA whose key was in a bundle.

A store keeps its CA when its first change is withdrawn, and nothing shows where the withdrawn bundles went.
"""

from __future__ import annotations

from pathlib import Path

from bundlegen import layout
from bundlegen.errors import StoreError
from bundlegen.plan.hints import format_set_aside_command, format_withdraw_commands
from bundlegen.plan.model import Plan
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History


def get_bundled_ca_key_host(change: HistoryEntry) -> str | None:
    """Return the host whose bundle in ``change`` contains the CA key, if any."""
    key_host = change.spec.get("pki", {}).get("caKeyHost")
    return key_host if key_host in change.hosts and not change.public_keys else None


def describe_exposure(history: History, cluster: Cluster) -> str:
    """Return why ``cluster`` must not start with the store's first CA, or an empty string if it may."""
    if cluster.ca_key_host is not None:
        return ""
    for build in history.builds:
        key_host = get_bundled_ca_key_host(build)
        if key_host is not None and build.cas[0] == history.builds[0].cas[0]:
            return f"the key of the store's CA was in {layout.bundle_name(key_host)} of {build.name}"
    return ""


def format_fresh_start_hint(history: History, cluster: Cluster, store: Path, *built: str) -> str:
    """Return the instructions for creating ``cluster`` with another CA. No CA is ever deleted.

    ``built`` is the change that the running command has added to ``history``, if any.
    """
    withdrawals = format_withdraw_commands(*(change.name for change in history.changes), *built)
    commands = filter(None, (withdrawals, format_set_aside_command(store)))
    steps = ["name a new CA in pki.ca"] if cluster.pki.ca_files is not None else []
    steps += ["import any enrollments again"] if cluster.pki.has_host_keys else []
    return (
        f"if no host has run the earlier bundles, set their store aside, and then {' and '.join([*steps, 'build'])}. "
        f"One of them has the CA key, so the cluster needs another CA: {' && '.join(commands)}"
    )


def require_unexposed_ca(plan: Plan, history: History, store: Path) -> None:
    """Raise StoreError if ``plan`` starts such a cluster with a CA whose key was in a bundle.

    ``history`` is the recorded one, without the withdrawals that ``--amend`` has yet to record.
    """
    is_first_change = plan.previous_cluster is None and plan.outcome.name == "new"
    if is_first_change and not plan.operation.adopts_cluster and (exposure := describe_exposure(history, plan.cluster)):
        raise StoreError(
            f"{plan.cluster.name} must keep its CA key off the hosts, but {exposure}; nothing was changed",
            hint=f"give this cluster a different name; or, {format_fresh_start_hint(history, plan.cluster, store)}",
        )
