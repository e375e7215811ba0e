"""How the clusters of a store are, read without its locks: a build goes on meanwhile, and nothing is written.

A change is written down after its certificates are in the store, so what the history names is there.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import host_cert_requests
from bundlegen.pki.issuance import request_digest
from bundlegen.pki.validation import parse_chain
from bundlegen.plan.operations import registry
from bundlegen.record.status import ClusterStatus, HostStatus
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.store import authorities, history_file, key_pairs, ledger, store_json
from bundlegen.store.entries import HistoryEntry, ReceiptEntry
from bundlegen.store.history import History
from bundlegen.store.private_files import (
    LEDGER_FILE,
    STORE_JSON,
    read_private_file,
    require_private_dir,
    require_secure_pki_root,
    translate_os_errors,
)
from bundlegen.store.store_json import StoreInfo

_MARKS: Final = frozenset({STORE_JSON, LEDGER_FILE, key_pairs.CA_DIR, key_pairs.HOSTS_DIR, history_file.HISTORY_FILE})
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")
_BACKUP: Final = "restore it from a backup"


def list_stores(pki: Path) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The clusters with a store below ``pki``, and what else is there.

    Raises StoreError where there is no such folder, where it cannot be read, or others may write to it.
    """
    with translate_os_errors("look at", pki):
        found = sorted(path.name for path in pki.iterdir())
    require_secure_pki_root(pki)
    stores = tuple(name for name in found if is_store(pki / name))
    return stores, tuple(name for name in found if name not in stores)


def load_cluster_status(pki: Path, name: str) -> ClusterStatus:
    """How the cluster ``name`` is. One whose store is damaged, unreadable or missing has a ``problem``."""
    try:
        return _read(pki / name, name)
    except StoreError as error:
        return ClusterStatus(name, problem=error.lines()[0])
    except RecursionError:
        return ClusterStatus(name, problem=f"{pki / name} holds a file that is nested too deeply ({_BACKUP})")


def is_store(path: Path) -> bool:
    """Whether it is, or was, a store; a folder that may not be looked into is taken for one.

    A history that only begins is what a first build leaves that was refused.
    """
    try:
        found = [each for each in path.iterdir() if each.name in _MARKS]
        return any(each.name != history_file.HISTORY_FILE or not history_file.is_empty_history(each) for each in found)
    except PermissionError:
        return True
    except OSError:
        return False


def _read(store: Path, name: str) -> ClusterStatus:
    if not os.path.lexists(store):
        raise StoreError(f"there is no store in {store}", hint="name the folder of this cluster's store with --pki")
    require_private_dir(store)
    if not is_store(store):
        raise StoreError(f"nothing was made in {store} yet", hint="make the first change: bundlegen build")
    history = history_file.load_history(store)
    about = store_json.load_store_info(store / STORE_JSON, name)
    if about is None:
        raise StoreError(f"{store / STORE_JSON} is missing", hint=_BACKUP)
    newest = history.latest
    cas = (about.ca.fingerprint,) if newest is None else newest.cas
    places = (authorities.ca_certificate_path(store, about, each) for each in cas)
    ca_expiry = min((_ca_end(each) for each in places if each is not None), default=None)
    if newest is None:
        withdrawn = history.last_withdrawn
        first_command = "" if history.is_legacy_store else "build"
        if withdrawn is not None and registry.get_operation(withdrawn.operation).adopts_cluster:
            first_command = withdrawn.operation
        return ClusterStatus(
            name, ca_expiry=ca_expiry, hosts=tuple(_of_the_ledger(store)), first_change_command=first_command
        )
    return ClusterStatus(
        name=name,
        latest_change=newest.name,
        latest_change_number=newest.number,
        built_at=newest.time,
        hosts_with_bundle=tuple(newest.hosts),
        hosts_that_ran=history.hosts_that_ran(newest),
        ca_expiry=ca_expiry,
        hosts=tuple(load_host_statuses(store, about, history, newest)),
        validity=_cluster(store, newest).pki.certificate_validity_period,
    )


def load_host_statuses(store: Path, about: StoreInfo, history: History, newest: HistoryEntry) -> Iterator[HostStatus]:
    """Each host of the change ``newest``. Raises StoreError where something of its store is damaged or missing."""
    clusters: dict[int, Cluster] = {}

    def first_end(change: HistoryEntry, host: str) -> tuple[datetime, str]:
        """Which certificate ends first of those that the change gave the host, and when."""
        cluster = clusters.get(change.number) or clusters.setdefault(change.number, _cluster(store, change))
        own = next((each for each in cluster.all_hosts if each.name == host), None)
        if own is None:
            raise _damaged_specification(store, change)
        return min(_of_a_change(store, about, change, cluster, own))

    ran: dict[str, HistoryEntry] = {}
    for change in history.changes:
        ran |= dict.fromkeys(history.hosts_that_ran(change), change)
        # who comes back later under the name of one that has left has run nothing yet
        there = {*change.members_by_name, *change.control_planes}
        ran = {host: each for host, each in ran.items() if host in there}
    receipts = [
        each for each in history.entries if isinstance(each, ReceiptEntry) and each.is_evidence_for(each.number)
    ]
    when = {(each.number, each.host): each.ended_at for each in receipts}
    for host in _cluster(store, newest).all_hosts:
        known, bundle = ran.get(host.name), history.latest_change_for(host.name)
        end, certificate = first_end(known or newest, host.name)
        yield HostStatus(
            host=host.name,
            role=host.role,
            address=host.address,
            bundle=bundle.name if bundle else None,
            ran=known.name if known else None,
            ran_at=when.get((known.number, host.name)) if known else None,
            first_expiry=end,
            certificate=certificate,
            bundle_expiry=first_end(bundle, host.name)[0] if known and bundle and bundle != known else None,
        )


def _cluster(store: Path, change: HistoryEntry) -> Cluster:
    try:
        return Cluster.model_validate(change.spec)
    except ValidationError as error:
        raise _damaged_specification(store, change) from error


def _damaged_specification(store: Path, change: HistoryEntry) -> StoreError:
    return StoreError(
        f"{store / history_file.HISTORY_FILE}: the specification of {change.name} is damaged", hint=_BACKUP
    )


def _of_a_change(
    store: Path, about: StoreInfo, change: HistoryEntry, cluster: Cluster, host: AnyHostSpec
) -> Iterator[tuple[datetime, str]]:
    """When each certificate ends that ``change`` gave the host, and which one it is."""
    issuers = tuple(dict.fromkeys((*reversed(change.cas), about.ca.fingerprint)))
    for request in host_cert_requests(cluster, host, change.issues.get(host.name, 0)):
        digests = [request_digest(request, each) for each in issuers]
        places = [key_pairs.leaf_dir_for_digest(store, host.name, request.name, each) for each in digests]
        place = next((each for each in places if os.path.lexists(each)), None)
        end = None if place is None else _end(place / key_pairs.LEAF_FILES[0])
        latest = change.time + request.validity
        if end is None or end > latest:
            # The store has lost it, and may have another one since; the host has what it was given.
            ends = ledger.load_ledger(store / LEDGER_FILE).expiries_by_request
            end = max((each for digest in digests for each in ends.get(digest, ()) if each <= latest), default=end)
        if end is None:
            raise StoreError(f"{places[0]} is missing", hint=_BACKUP)
        yield end, request.name


def _of_the_ledger(store: Path) -> Iterator[HostStatus]:
    """The hosts of a store that knows no change: of each certificate the one that was issued last."""
    found: dict[str, list[tuple[datetime, str]]] = {}
    for (host, name), entry in ledger.load_ledger(store / LEDGER_FILE).latest_entries.items():
        digest = entry.get("request")
        if host is None:
            continue
        if {"", ".", ".."} & {host, name} or "/" in host + name or not _DIGEST.fullmatch(str(digest)):
            raise StoreError(f"{store / LEDGER_FILE} is damaged", hint=_BACKUP)
        path = key_pairs.leaf_dir_for_digest(store, host, name, str(digest)) / key_pairs.LEAF_FILES[0]
        found.setdefault(host, []).append((_end(path), name))
    for host, ends in found.items():
        end, certificate = min(ends)
        yield HostStatus(host=host, first_expiry=end, certificate=certificate)


def _ca_end(path: Path) -> datetime:
    """When the CA at ``path`` ends. Raises StoreError also where its key is lost, without which nothing is renewed."""
    if path.name == key_pairs.CA_FILES[0]:
        key_pairs.load_key_pair(path.parent, key_pairs.CA_FILES)
    return _end(path)


def _end(path: Path) -> datetime:
    """When the certificate at ``path`` ends. Raises StoreError where it is damaged or missing."""
    with key_pairs.translate_damage_errors(path, _BACKUP):
        return parse_chain(read_private_file(path))[0].not_valid_after_utc
