"""For which hosts an operation is done that is asked for by its name, and which issue of certificates each gets.

Looks into the store, and writes nothing.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from bundlegen.errors import UsageError, VerificationError
from bundlegen.pki.catalog import CaSelection, RequiredCertificates, host_cert_requests
from bundlegen.plan import cluster_status
from bundlegen.plan.operations import registry
from bundlegen.record.status import HostStatus
from bundlegen.spec.finding import did_you_mean
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.store import authorities, inventory, key_pairs
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.inventory import StoreInventory
from bundlegen.system.text import format_timestamp

JUST_MADE: Final = timedelta(days=1)
"""A change that is asked for again so soon, and that no host is known to have run, is still the same one."""


class NothingDueError(Exception):
    """No host needs what is asked for; the text says why, in a sentence."""


def select_requested_hosts(
    request: Request, store: Path, cluster: Cluster, history: History, now: datetime
) -> dict[str, int]:
    """The hosts of ``cluster`` that are meant, in its order, each with the number of an issue that was never used.

    ``cluster`` is as the newest change of ``history`` made it. Raises UsageError for a host that there is not, and for
    the only one where others are to bring it back, StoreError where the store is damaged, NothingDueError where none is
    meant.
    """
    _check_known(request, cluster)
    _check_others(request, cluster)
    settled = history
    if (just := find_recent_change(history, (), request.operation, now)) is not None:
        # What it has issued is not yet in force anywhere.
        settled = history.before_change(just.number)
    newest = settled.latest
    issues, cas = ({}, ()) if newest is None else (newest.issues, newest.cas)
    operation = registry.get_operation(request.operation)
    if operation.rotates_ca and len(cas) == 1:
        authorities.require_different_ca(cluster, cas[0])
    kept = inventory.load_inventory(
        store, RequiredCertificates(_unpinned(cluster), issues, CaSelection(cas)), now, expired=True
    )
    members_only = operation.replaces_member or operation.restores_cluster
    possible = cluster.hosts if members_only else cluster.all_hosts
    meant = [host for host in possible if not request.hosts or host.name in request.hosts]
    if request.within is not None and newest is not None and kept.info is not None:
        has = cluster_status.load_host_statuses(store, kept.info, settled, newest)
        lost = {each.host for each in kept.missing}
        meant = _due(meant, lost, has, now + timedelta(seconds=request.within))
    return {host.name: _unused(host, store, cluster, history, kept) for host in meant}


def _unpinned(cluster: Cluster) -> Cluster:
    """``cluster`` without the CA that it demands: what is asked for may be to make that so."""
    ca = cluster.pki.ca and cluster.pki.ca.model_copy(update={"fingerprint": None})
    return cluster.model_copy(update={"pki": cluster.pki.model_copy(update={"ca": ca})})


def find_recent_change(history: History, wanted: Iterable[str], operation: str, now: datetime) -> HistoryEntry | None:
    """The newest change, if it is this very one: a run that was stopped, or repeated, does not make another."""
    newest = history.latest
    if newest is None or newest.operation != operation or history.hosts_that_ran(newest):
        return None
    return newest if newest.hosts.keys() >= {*wanted} and abs(now - newest.time) < JUST_MADE else None


def _check_known(request: Request, cluster: Cluster) -> None:
    operation = registry.get_operation(request.operation)
    known = [host.name for host in cluster.all_hosts]
    planes = {host.name for host in cluster.control_planes}
    for name in request.hosts:
        if operation.replaces_member and name in planes:
            hint = f"run its newest bundle there again; for new keys: bundlegen renew SPEC {name}"
            raise UsageError(f"{name} is a control plane, and no member of {cluster.name}", hint=hint)
        if name not in known:
            hint = did_you_mean(name, known, f"there are {', '.join(known[:7])}")
            raise UsageError(f"{cluster.name} has no host {name!r}", hint=hint)


def _check_others(request: Request, cluster: Cluster) -> None:
    """A member that is born anew gets its data from another one."""
    if registry.get_operation(request.operation).replaces_member and len(cluster.hosts) == 1:
        raise UsageError(
            f"{request.operation} takes the data from the other members, and {cluster.name} has none",
            hint="to begin anew from a snapshot: bundlegen restore SPEC --snapshot FILE",
        )


def _due(
    hosts: Sequence[AnyHostSpec], lost: Container[str | None], has: Iterable[HostStatus], until: datetime
) -> list[AnyHostSpec]:
    """Those of which a certificate ends by then; also one of which the store has ``lost`` a certificate.

    Raises VerificationError where only what a host ``has`` ends, and the bundle that renews it is there: it has to be
    run, and another one would only wait beside it.
    """
    known = {each.host: each for each in has}
    ends = {name: each.bundle_expiry or each.first_expiry for name, each in known.items()}
    if due := [host for host in hosts if host.name in lost or ends[host.name] <= until]:
        return due
    if late := [host.name for host in hosts if known[host.name].has_pending_renewal(until)]:
        first = min((known[name] for name in late), key=lambda host: host.first_expiry)
        raise VerificationError(
            f"no receipt says that {', '.join(late[:4])} ran {first.bundle}, "
            f"and {first.host}'s {first.certificate} ends on {format_timestamp(first.first_expiry)}",
            hint="run that bundle there and take in the receipt: bundlegen reconcile --pki",
        )
    end, name = min((ends[host.name], host.name) for host in hosts)
    raise NothingDueError(f"the first certificate to expire is of {name}, on {format_timestamp(end)}")


def _unused(host: AnyHostSpec, store: Path, cluster: Cluster, history: History, kept: StoreInventory) -> int:
    """Never used by a change, also not by one that was withdrawn, and not by a run that was killed before its change
    was written down: what such a one has issued may be old by now."""
    number = max(1, history.next_cert_generation(host.name))
    while kept.signer is not None and any(
        key_pairs.leaf_dir(store, request, kept.signer.certificate).exists()
        for request in host_cert_requests(cluster, host, number)
    ):
        number += 1
    return number
