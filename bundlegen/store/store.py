"""Where a cluster's keys and certificates are kept: issued once, kept, never overwritten.

``<pki>/<cluster>/`` holds ``store.json`` (what the store is), ``ca/`` (unless the CA was brought along),
``hosts/<host>/<certificate>-<digest of what was asked for>/`` and ``issued.jsonl``, the record. A pair is there whole
or not at all, and what a run was killed in the middle of, the next one does again.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import CertRequest, RequiredCertificates
from bundlegen.pki.issuance import CertKeyPair
from bundlegen.pki.validation import issue_time
from bundlegen.spec import canonical
from bundlegen.store import authorities, history_file, inventory, key_pairs, store_json
from bundlegen.store.entries import HistoryLine
from bundlegen.store.history import History
from bundlegen.store.issuer import CertificateIssuer, IssuanceProgress, find_missing_certificates
from bundlegen.store.ledger import LedgerUpdate, append_json_lines
from bundlegen.store.private_files import (
    LEDGER_FILE,
    PRIVATE_DIR_MODE,
    STORE_JSON,
    StagedFiles,
    hold_lock,
    make_private_dir,
    private_umask,
    remove_staged_files,
    require_private_dir,
    require_secure_pki_root,
    translate_os_errors,
)

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster


@dataclass(frozen=True)
class IssuedCertificates:
    """Everything the bundles of a cluster need from its store.

    ``ca``: what hosts trust; ``signer``: what signs, another one during ``rotate-ca``. ``leaves``: by host name and
    catalogue name. ``issued_at``: by host, when its newest certificate was issued. ``new``: what was issued just now
    and why, in words.
    """

    ca: CertKeyPair
    signer: CertKeyPair
    leaves: Mapping[tuple[str, str], CertKeyPair]
    token: str = field(repr=False)
    issued_at: Mapping[str, datetime]
    issuance_messages: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True)
class Store:
    """The store of one cluster, held under its lock. Made by :meth:`open`."""

    path: Path

    @classmethod
    @contextmanager
    def open(cls, pki_root: Path, name: str) -> Iterator[Store]:
        """The store of the cluster ``name``, made if it is not there, and locked until the end of the block. Raises
        StoreError if it is not private, not ours, not writable or in use."""
        path = pki_root / name
        with private_umask():
            with translate_os_errors("make", pki_root):
                pki_root.mkdir(mode=PRIVATE_DIR_MODE, parents=True, exist_ok=True)
            require_secure_pki_root(pki_root)
            make_private_dir(path)
            require_private_dir(path)
            with hold_lock(path / key_pairs.LOCK_FILE):
                remove_staged_files(path)
                yield cls(path)

    def issue_missing(
        self,
        needs: RequiredCertificates,
        now: datetime,
        today: datetime | None = None,
        *,
        jobs: int | None = None,
        progress: IssuanceProgress = lambda _made, _total: None,
    ) -> IssuedCertificates:
        """Everything that is needed: what the store has, checked, and what it lacks, issued and kept.

        ``now`` dates what is new, and nothing is issued that has expired ``today``. ``jobs``: how many RSA keys are
        made at once. Raises StoreError if the store is damaged, expired or in conflict with the specification,
        OutputError if there is no space, UsageError if what is new would have expired. Then nothing is kept.
        """
        before = inventory.load_inventory(self.path, needs, now)
        missing, ledger = (
            find_missing_certificates(before, now, today or now),
            LedgerUpdate(before.ledger_contents, now),
        )
        with StagedFiles(self.path) as new_files:
            making = CertificateIssuer(self.path, before, now, new_files, ledger)
            signer, info, made = making.issue_certificates(missing, jobs, progress)
            if ledger.entries:
                hosts = self.path / key_pairs.HOSTS_DIR
                for folder in (hosts, *(hosts / name for name in {str(request.host) for request in made})):
                    make_private_dir(folder)
                append_json_lines(self.path / LEDGER_FILE, ledger.entries)
                new_files.commit()
        held = {**before.existing_pairs, **made}
        leaves = {request: held[request] for request in before.requests if request in held}
        issued = _issued(
            before.trusted or signer, signer, leaves, needs.cluster.etcd.initial_cluster_token or info.token
        )
        return replace(issued, issuance_messages=tuple(ledger.messages), warnings=before.warnings)

    def load_issued(
        self, needs: RequiredCertificates, name: str, now: datetime, *, expired: bool = True
    ) -> IssuedCertificates:
        """What the change ``name`` was made with; nothing is issued. ``expired``: with what has expired. Raises
        StoreError if anything is damaged or gone."""
        before = inventory.load_inventory(self.path, needs, now, expired=expired)
        if before.signer is None or before.trusted is None or before.info is None or before.missing:
            gone = ", ".join(request.label for request in before.missing[:4])
            hosts = " ".join(dict.fromkeys(str(request.host) for request in before.missing))
            raise StoreError(
                f"{self.path} no longer has what {name} was made with: {gone}",
                hint=f"restore it from a backup, or have new ones made: bundlegen renew SPEC {hosts}",
            )
        token = needs.cluster.etcd.initial_cluster_token or before.info.token
        return replace(_issued(before.trusted, before.signer, before.existing_pairs, token), warnings=before.warnings)

    def load_remaining(self, needs: RequiredCertificates, token: str) -> IssuedCertificates:
        """What the store still has of what was needed once. Raises StoreError if a CA is damaged or gone."""
        info = store_json.load_store_info(self.path / STORE_JSON, needs.cluster.name)
        trusted, signer, _ = authorities.load_active_cas(self.path, needs.cluster, info, needs.cas)
        if signer is None or trusted is None:
            raise StoreError(f"{self.path} has lost a CA", hint="restore it from a backup")
        return _issued(
            trusted, signer, key_pairs.load_leaf_pairs(self.path, needs.requests, signer.certificate, []), token
        )

    def load_history(self) -> History:
        """Every change of the cluster; a new store begins a history. Raises StoreError if it is damaged or lost."""
        found = history_file.load_history(self.path)
        if not found.entries and not found.is_legacy_store:
            history_file.begin_history(self.path)
        return found

    def append_history(self, entry: HistoryLine) -> None:
        """Adds an entry to the history, durably. Raises OutputError where there is no space, else StoreError."""
        history_file.append_history(self.path, (entry,))


def _issued(
    ca: CertKeyPair, signer: CertKeyPair, held: Mapping[CertRequest, CertKeyPair], token: str
) -> IssuedCertificates:
    leaves = {(str(request.host), request.name): pair for request, pair in held.items()}
    newest: dict[str, datetime] = {}
    for request, pair in held.items():
        moment, host = issue_time(request, pair.certificate), str(request.host)
        newest[host] = max(moment, newest.get(host, moment))
    return IssuedCertificates(ca, signer, leaves, token, newest)


class Survey(NamedTuple):
    """What would be issued, and what people should know: sentences."""

    issuance_messages: tuple[str, ...]
    warnings: tuple[str, ...]


def load_current_spec(pki_root: Path, cluster: Cluster) -> Mapping[str, Any]:
    """The specification, as data, that the cluster of this name runs with; empty if it is new. bundlegen 0.1 wrote none
    down: ``cluster`` then counts, and is compared with the bundles later."""
    history = history_file.load_history(pki_root / cluster.name)
    if history.is_legacy_store:
        return canonical.spec_to_dict(cluster)
    return {} if history.latest is None else history.latest.spec


def require_store_exists(pki_root: Path, cluster: Cluster, *, existing: bool) -> None:
    """Raises StoreError if there is no store of ``cluster`` and there must be: ``existing`` says so, or its CA is
    pinned."""
    path = pki_root / cluster.name
    info = store_json.load_store_info(path / STORE_JSON, cluster.name)
    if info is not None or cluster.pki.ca_files is None:
        newest = None if info is None else history_file.load_history(path).latest
        known = () if info is None else (info.ca.fingerprint,)
        authorities.require_pinned_ca(cluster, path, known if newest is None else newest.cas)
    if info is None and existing:
        raise StoreError(
            f"there is no store in {path}",
            hint="name the folder of this cluster's store with --pki; of a new cluster, bundlegen build SPEC makes it, "
            "and a restore may follow at once: then only its bundles are run",
        )


def require_unchanged_ca(pki_root: Path, cluster: Cluster) -> None:
    """Raises StoreError where the specification brings another CA than the one in force, or none though it has to."""
    path = pki_root / cluster.name
    info = store_json.load_store_info(path / STORE_JSON, cluster.name)
    newest = None if info is None else history_file.load_history(path).latest
    if info is not None and newest is not None:
        authorities.require_spec_matches_ca(path, cluster, info, newest.cas[-1])


def preview_issuance(
    pki_root: Path, needs: RequiredCertificates, now: datetime, today: datetime | None = None, *, expired: bool = False
) -> Survey:
    """What :meth:`Store.issue_missing` would issue and warn of, in the same words. Writes nothing, takes no lock, and
    raises the same errors. ``expired``: what has expired counts as there."""
    path = pki_root / needs.cluster.name
    if os.path.lexists(path):
        require_private_dir(path)
    before = inventory.load_inventory(path, needs, now, expired=expired)
    missing, ledger = find_missing_certificates(before, now, today or now), LedgerUpdate(before.ledger_contents, now)
    if missing.ca is not None:
        ledger.note_missing(missing.ca, None)
    if missing.cross is not None and before.trusted is not None:
        ledger.note_missing(missing.cross, before.trusted.certificate)
    for request in missing.leaves:
        ledger.note_missing(request, None if before.signer is None else before.signer.certificate)
    return Survey(tuple(ledger.messages), before.warnings)
