"""The status of a cluster, read from its store.

Nothing is written and no lock is taken, so a build can run at the same time. That is safe because a change is added to
the history only after its certificates are in the store.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from bundlegen.errors import NewerStoreError, StoreError
from bundlegen.forks import contradictions
from bundlegen.forks.store_evidence import list_ledger_warnings
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.pki.host_keys import fingerprint_key_set
from bundlegen.pki.issuance import request_digest
from bundlegen.pki.validation import parse_chain
from bundlegen.plan.hints import format_first_change_hint, list_cancellation_warnings
from bundlegen.plan.host_keys import list_host_keys
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.record.status import ClusterStatus, HostStatus
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.status.missing_files import MissingFiles, find_missing_files, list_plain_key_warnings
from bundlegen.status.next_steps import find_open_cluster_steps
from bundlegen.status.preconditions import list_unmet_preconditions
from bundlegen.status.results import ClusterResults, judge_history
from bundlegen.status.unsafe_installer import list_unsafe_installer_warnings
from bundlegen.store import authorities, generated_ca, history_file, key_pairs, ledger, store_json
from bundlegen.store.discovery import has_enrollments, is_store
from bundlegen.store.entries import HistoryEntry, ReceiptEntry
from bundlegen.store.history import History
from bundlegen.store.lineage import ChangeGraph
from bundlegen.store.private_files import LEDGER_FILE, STORE_JSON, read_private_file, require_private_dir
from bundlegen.store.restore_proofs import load_last_restore_proof
from bundlegen.store.storage_states import StoreNotReadyError
from bundlegen.store.store_json import StoreInfo
from bundlegen.system import clock
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import DEFAULT_OUTPUT, DEFAULT_PKI
from bundlegen.system.text import truncate_list

ANY_FIRST_COMMAND: Final = "any"
"""The first command of a store that does not show whether its cluster is new or is being moved in."""
_DIGEST_PATTERN: Final = re.compile(r"[0-9a-f]{64}")
_RESTORE_HINT: Final = "restore it from a backup"


def load_cluster_status(pki: Path, name: str) -> ClusterStatus:
    """Return the status of the cluster ``name``. If its store is missing or damaged, only ``problem`` is set."""
    try:
        return _read_status(pki / name, name)
    except StoreError as error:
        return ClusterStatus(
            name,
            problem=error.lines()[0],
            is_newer=isinstance(error, NewerStoreError),
            is_not_ready=isinstance(error, StoreNotReadyError),
        )
    except RecursionError:
        return ClusterStatus(name, problem=f"{pki / name} contains a file that is nested too deeply ({_RESTORE_HINT})")


def _read_status(store: Path, name: str) -> ClusterStatus:
    """Return the status of the cluster in ``store``, or raise StoreError."""
    if not os.path.lexists(store):
        raise StoreError(f"there is no store in {store}", hint="use --pki to select the directory that contains it")
    require_private_dir(store)
    history = history_file.load_history_or_inherit(store)
    if not is_store(store):
        if has_enrollments(store):
            return ClusterStatus(name, first_change_command=ANY_FIRST_COMMAND)
        raise StoreError(f"{store} has no changes yet", hint=format_first_change_hint())
    contradiction = contradictions.find_store_contradiction(store, history)
    # Only the default layout shows which output directory belongs to a store.
    if contradiction is None and history.builds and store.parent.name == DEFAULT_PKI.name:
        contradiction = contradictions.find_output_contradiction(
            store, history, store.parents[1] / DEFAULT_OUTPUT / name
        )
    warnings = (*contradictions.list_clock_warnings(history, clock.now()), *list_ledger_warnings(store, history))
    info, missing = store_json.load_store_info(store / STORE_JSON, name), MissingFiles()
    if info is None:
        raise StoreError(f"{store / STORE_JSON} is missing", hint=_RESTORE_HINT)
    if contradiction is None:
        missing = find_missing_files(store, info, history)
        warnings += (
            *missing.warnings,
            *list_plain_key_warnings(store, info, history),
            *map(UrgentWarning, list_cancellation_warnings(history)),
            *list_unsafe_installer_warnings(history),
        )
    if fork := ChangeGraph(history).find_fork():
        # Only the changes that both sides share are certain.
        history = history.before_change(min(change.entry.number for change in fork))
    proof, proof_warnings = load_last_restore_proof(store)
    status = _summarize_history(store, name, info, history)._replace(restore_proof=proof, history=history)
    if contradiction is None:
        status = status._replace(unmet_preconditions=list_unmet_preconditions(history))
    return status._replace(
        contradiction=str(contradiction or ""), warnings=(*warnings, *proof_warnings), missing_files=missing.paths
    )


def _summarize_history(store: Path, name: str, info: StoreInfo, history: History) -> ClusterStatus:
    latest = history.latest
    cas = (info.ca.fingerprint,) if latest is None else latest.cas
    ca_paths = (authorities.ca_certificate_path(store, info, fingerprint) for fingerprint in cas)
    ca_expiry = min((_read_ca_expiry(path) for path in ca_paths if path is not None), default=None)
    if latest is None:
        withdrawn = history.last_withdrawn
        first_command = "" if history.is_inherited else ANY_FIRST_COMMAND
        if withdrawn is not None:
            first_command = withdrawn.request.operation or "build"
        hosts = tuple(_read_ledger_statuses(store))
        return ClusterStatus(name, ca_expiry=ca_expiry, hosts=hosts, first_change_command=first_command)
    results = judge_history(history)
    return ClusterStatus(
        name=name,
        latest_change=latest.name,
        latest_change_number=latest.number,
        built_at=latest.time,
        hosts_with_bundle=tuple(latest.hosts),
        hosts_that_completed=history.hosts_that_completed(latest),
        ca_expiry=ca_expiry,
        hosts=tuple(load_host_statuses(store, info, history, latest)),
        validity=parse_recorded_spec(latest).pki.certificate_validity_period,
        open_steps=find_open_cluster_steps(name, history, results),
        open_tickets=tuple(_describe_open_tickets(history, results)),
    )


def _describe_open_tickets(history: History, results: ClusterResults) -> Iterator[str]:
    """Yield the changes with a ticket that a later one has overtaken, unless the site imports no receipts."""
    for change in history.changes[:-1] if history.has_receipts else ():
        hosts = [host.host for host in results.changes[change.number].hosts.values() if not host.is_done]
        if hosts and change.request.ticket.id:
            names = ", ".join(truncate_list(hosts))
            yield f"change {change.name} of the ticket {change.request.ticket.id} is open on {names}"


def load_host_statuses(store: Path, info: StoreInfo, history: History, latest: HistoryEntry) -> Iterator[HostStatus]:
    """Yield the status of each host in the specification of the ``latest`` change.

    Raises:
        StoreError: A file in the store is damaged or missing.
    """
    clusters: dict[int, tuple[Cluster, dict[str, AnyHostSpec]]] = {}

    def find_host_expiry(change: HistoryEntry, name: str) -> tuple[datetime, str]:
        """Return the expiry and name of the first certificate to expire among those that ``change`` gave a host."""
        if change.number not in clusters:
            recorded = parse_recorded_spec(change)
            clusters[change.number] = recorded, {host.name: host for host in recorded.all_hosts}
        cluster, hosts = clusters[change.number]
        host = hosts.get(name)
        if host is None:
            raise _damaged_spec_error(store, change)
        return find_first_expiry(store, info, change, cluster, host)

    confirmed_changes = _find_confirmed_changes(history)
    run_times = {
        (entry.number, entry.host): entry.ended_at
        for entry in history.entries
        if isinstance(entry, ReceiptEntry) and entry.is_evidence_for(entry.number)
    }
    for host in parse_recorded_spec(latest).all_hosts:
        confirmed = confirmed_changes.get(host.name)
        last_built = history.latest_change_for(host.name)
        expiry, certificate = find_host_expiry(confirmed or latest, host.name)
        bundle_expiry = None
        if confirmed and last_built and last_built.number != confirmed.number:
            bundle_expiry, _ = find_host_expiry(last_built, host.name)
        yield HostStatus(
            host=host.name,
            role=host.role,
            address=host.address,
            bundle=last_built.name if last_built else None,
            ran=confirmed.name if confirmed else None,
            ran_at=run_times.get((confirmed.number, host.name)) if confirmed else None,
            first_expiry=expiry,
            certificate=certificate,
            bundle_expiry=bundle_expiry,
            **_describe_host_keys(host.name, history, latest),
        )


def _describe_host_keys(host: str, history: History, latest: HistoryEntry) -> dict[str, Any]:
    """Return the fields of a host's status that describe the keys that it generates itself, if it does."""
    if host not in latest.public_keys:
        return {}
    upcoming = list_host_keys(host, history, history.key_offers_by_host.get(host, ())).upcoming
    return {
        "key_fingerprint": fingerprint_key_set(latest.public_keys[host]),
        "next_key_fingerprint": None if upcoming is None else fingerprint_key_set(upcoming),
    }


def _find_confirmed_changes(history: History) -> dict[str, HistoryEntry]:
    """Return the latest change that each host has run, according to the receipts."""
    confirmed: dict[str, HistoryEntry] = {}
    for change in history.changes:
        confirmed |= dict.fromkeys(history.hosts_that_completed(change), change)
        # Forget hosts that left. A later host with the same name has not run anything yet.
        current_hosts = {*change.members_by_name, *change.control_planes}
        confirmed = {host: entry for host, entry in confirmed.items() if host in current_hosts}
    return confirmed


def _damaged_spec_error(store: Path, change: HistoryEntry) -> StoreError:
    return StoreError(
        f"{store / history_file.HISTORY_FILE}: the specification recorded for {change.name} is damaged",
        hint=_RESTORE_HINT,
    )


def load_bundle_expiries(store: Path, history: History, change: HistoryEntry) -> dict[str, datetime]:
    """Return when the first certificate in each bundle of ``change`` expires, or raise StoreError."""
    info = store_json.load_store_info(store / STORE_JSON, store.name)
    if info is None:
        raise StoreError(f"{store / STORE_JSON} is missing", hint=_RESTORE_HINT)
    expiries: dict[str, datetime] = {}
    # A host that leaves the cluster keeps the certificates of the previous change.
    for entry in filter(None, (change, history.before_change(change.number).latest)):
        cluster = parse_recorded_spec(entry)
        for host in cluster.all_hosts:
            if host.name in change.hosts and host.name not in expiries:
                expiries[host.name], _ = find_first_expiry(store, info, entry, cluster, host)
    return expiries


def find_first_expiry(
    store: Path, info: StoreInfo, change: HistoryEntry, cluster: Cluster, host: AnyHostSpec
) -> tuple[datetime, str]:
    """Return the expiry and name of the first certificate to expire among those that ``change`` gave ``host``."""
    return min(_read_certificate_expiries(store, info, change, cluster, host))


def _read_certificate_expiries(
    store: Path, info: StoreInfo, change: HistoryEntry, cluster: Cluster, host: AnyHostSpec
) -> Iterator[tuple[datetime, str]]:
    """Yield the expiry and name of each certificate that ``change`` gave ``host``."""
    issuers = tuple(dict.fromkeys((*reversed(change.cas), info.ca.fingerprint)))
    for request in host_cert_requests(
        cluster, host, change.cert_generations.get(host.name, 0), change.public_keys.get(host.name, {})
    ):
        digests = [request_digest(request, issuer) for issuer in issuers]
        candidates = [key_pairs.leaf_dir_for_digest(store, host.name, request.name, digest) for digest in digests]
        directory = next((path for path in candidates if os.path.lexists(path)), None)
        expiry = None if directory is None else _read_expiry(directory / key_pairs.LEAF_FILES[0])
        latest_possible = change.time + request.validity
        if expiry is None or expiry > latest_possible:
            # The store lost this certificate and may have issued a replacement, but the host still has the original.
            expiries = ledger.load_ledger(store / LEDGER_FILE).expiries_by_request
            recorded = (moment for digest in digests for moment in expiries.get(digest, ()))
            expiry = max((moment for moment in recorded if moment <= latest_possible), default=expiry)
        if expiry is None:
            raise StoreError(f"{candidates[0]} is missing", hint=_RESTORE_HINT)
        yield expiry, request.name


def _read_ledger_statuses(store: Path) -> Iterator[HostStatus]:
    """Yield the status of each host in a store without changes, based on its most recently issued certificates."""
    expiries: dict[str, list[tuple[datetime, str]]] = {}
    for (host, name), entry in ledger.load_ledger(store / LEDGER_FILE).latest_entries.items():
        if host is None:
            continue
        digest = str(entry.get("request"))
        has_unsafe_name = any(part in ("", ".", "..") or "/" in part for part in (host, name))
        if has_unsafe_name or not _DIGEST_PATTERN.fullmatch(digest):
            raise StoreError(f"{store / LEDGER_FILE} is damaged", hint=_RESTORE_HINT)
        path = key_pairs.leaf_dir_for_digest(store, host, name, digest) / key_pairs.LEAF_FILES[0]
        expiries.setdefault(host, []).append((_read_expiry(path), name))
    for host, host_expiries in expiries.items():
        expiry, certificate = min(host_expiries)
        yield HostStatus(host=host, first_expiry=expiry, certificate=certificate)


def _read_ca_expiry(path: Path) -> datetime:
    """Return the expiry of the CA at ``path``. Also raise StoreError if its key, which renewals need, is lost."""
    if path.name == key_pairs.CA_FILES[0]:
        generated_ca.load_generated_ca(path.parent)
    return _read_expiry(path)


def _read_expiry(path: Path) -> datetime:
    """Return the expiry of the certificate at ``path``, or raise StoreError if it is damaged or missing."""
    with key_pairs.translate_damage_errors(path, _RESTORE_HINT):
        return parse_chain(read_private_file(path))[0].not_valid_after_utc
