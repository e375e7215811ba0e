"""The PKI store of one cluster, in which keys and certificates are issued once and never overwritten.

``<pki>/<cluster>/`` contains ``store.json`` (metadata), ``ca/`` (unless the CA is external),
``hosts/<host>/<certificate>-<request digest>/`` and ``issued.jsonl`` (the ledger). A key pair is either complete or
absent, and the next run redoes whatever a killed run did not finish.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from bundlegen.errors import StoreError
from bundlegen.pki.authority import Authority
from bundlegen.pki.catalog import CertRequest, RequiredCertificates
from bundlegen.pki.issuance import Leaf
from bundlegen.pki.validation import issue_time
from bundlegen.spec import canonical
from bundlegen.store import authorities, history_file, inventory, key_pairs, store_json
from bundlegen.store.entries import HistoryLine
from bundlegen.store.history import History
from bundlegen.store.issuer import CertificateIssuer, IssuanceProgress, find_missing_certificates
from bundlegen.store.ledger import LedgerUpdate, append_json_lines
from bundlegen.store.passphrases import get_passphrases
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
from bundlegen.store.ways_out import format_missing_files_hint, make_reissue_command

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster


@dataclass(frozen=True)
class IssuedCertificates:
    """The keys and certificates that a change's bundles need.

    Attributes:
        ca: The CA that hosts trust.
        signer: The CA that signs. It differs from ``ca`` during a CA rotation.
        leaves: The leaf key pairs by host name and catalog name.
        token: The initial cluster token.
        issued_at: The time at which each host's newest certificate was issued.
        issuance_messages: One message for each certificate that this run issued, with the reason.
        warnings: Warnings about the store and its certificates.
    """

    ca: Authority
    signer: Authority
    leaves: Mapping[tuple[str, str], Leaf]
    token: str = field(repr=False)
    issued_at: Mapping[str, datetime]
    issuance_messages: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True)
class Store:
    """The locked store of one cluster. Use :meth:`open` to obtain one."""

    path: Path

    @classmethod
    @contextmanager
    def open(cls, pki_root: Path, name: str) -> Iterator[Store]:
        """Open and lock the store of the cluster ``name``, creating it if necessary.

        Raises:
            StoreError: The store is not private, not writable, owned by another user or in use.
        """
        path = pki_root / name
        with private_umask():
            with translate_os_errors("create", pki_root):
                pki_root.mkdir(mode=PRIVATE_DIR_MODE, parents=True, exist_ok=True)
            require_secure_pki_root(pki_root)
            make_private_dir(path)
            require_private_dir(path)
            with hold_lock(path / key_pairs.LOCK_FILE):
                remove_staged_files(path)
                history_file.keep_new_store_out_of_git(path)
                yield cls(path)

    def issue_missing(
        self,
        required: RequiredCertificates,
        now: datetime,
        today: datetime | None = None,
        *,
        jobs: int | None = None,
        progress: IssuanceProgress = lambda _done, _total: None,
    ) -> IssuedCertificates:
        """Return all required certificates, first issuing and storing those that are missing.

        Nothing is stored if an error is raised.

        Args:
            required: The certificates that the change needs.
            now: The time of issuance.
            today: The actual current time, if it differs from ``now``.
            jobs: The number of RSA keys to generate in parallel.
            progress: Called after each new leaf certificate.

        Raises:
            StoreError: The store is damaged, has expired certificates or conflicts with the specification.
            OutputError: The disk is full.
            UsageError: A new certificate would already be expired.
        """
        contents = inventory.load_inventory(self.path, required, now)
        missing = find_missing_certificates(contents, now, today or now)
        ledger = LedgerUpdate(contents.ledger_contents, now)
        with StagedFiles(self.path) as new_files:
            issuer = CertificateIssuer(self.path, contents, now, new_files, ledger)
            signer, info, new_pairs = issuer.issue_certificates(missing, jobs, progress)
            if ledger.entries:
                hosts = self.path / key_pairs.HOSTS_DIR
                for directory in (hosts, *(hosts / name for name in {str(request.host) for request in new_pairs})):
                    make_private_dir(directory)
                append_json_lines(self.path / LEDGER_FILE, ledger.entries)
                new_files.commit()
        pairs = {**contents.existing_pairs, **new_pairs}
        leaves = {request: pairs[request] for request in contents.requests if request in pairs}
        issued = _collect_issued(
            contents.trusted or signer, signer, leaves, required.cluster.etcd.initial_cluster_token or info.token
        )
        warnings = (*contents.warnings, *get_passphrases().pop_warnings())
        return replace(issued, issuance_messages=tuple(ledger.messages), warnings=warnings)

    def load_issued(
        self, required: RequiredCertificates, name: str, now: datetime, *, expired: bool = True
    ) -> IssuedCertificates:
        """Load the certificates that the change ``name`` was built with, without issuing any.

        Raises:
            StoreError: A certificate is damaged or missing, or has expired and ``expired`` is false.
        """
        contents = inventory.load_inventory(self.path, required, now, expired=expired)
        if contents.signer is None or contents.trusted is None or contents.info is None or contents.missing:
            labels = ", ".join(request.label for request in contents.missing[:4])
            hosts = dict.fromkeys(str(request.host) for request in contents.missing)
            raise StoreError(
                f"{self.path} no longer contains certificates that were used to build {name}: {labels}",
                hint=f"{format_missing_files_hint(self.path)}\n"
                f"Otherwise, issue new certificates: {make_reissue_command(hosts)}",
            )
        token = required.cluster.etcd.initial_cluster_token or contents.info.token
        return replace(
            _collect_issued(contents.trusted, contents.signer, contents.existing_pairs, token),
            warnings=contents.warnings,
        )

    def load_remaining(self, required: RequiredCertificates, token: str) -> IssuedCertificates:
        """Load the certificates of an earlier change, skipping leaf certificates that are missing or damaged.

        Raises:
            StoreError: A CA is damaged or missing.
        """
        info = store_json.load_store_info(self.path / STORE_JSON, required.cluster.name)
        trusted, signer, _ = authorities.load_active_cas(self.path, required.cluster, info, required.cas)
        if signer is None or trusted is None:
            raise StoreError(f"a CA is missing from {self.path}", hint="restore it from a backup")
        return _collect_issued(
            trusted, signer, key_pairs.load_leaf_pairs(self.path, required.requests, signer.certificate, []), token
        )

    def load_history(self) -> History:
        """Load the history, starting one in a new store. Raise StoreError if it is damaged or lost."""
        history = history_file.load_history(self.path)
        if not history.entries:
            history_file.begin_history(self.path)
        return history

    def append_history(self, *entries: HistoryLine) -> None:
        """Append all entries to the history or none, and flush it to disk."""
        history_file.append_history(self.path, entries)


def _collect_issued(
    ca: Authority, signer: Authority, pairs: Mapping[CertRequest, Leaf], token: str
) -> IssuedCertificates:
    """Index key pairs by host and certificate name, and find each host's latest time of issuance."""
    leaves = {(str(request.host), request.name): pair for request, pair in pairs.items()}
    latest: dict[str, datetime] = {}
    for request, pair in pairs.items():
        moment, host = issue_time(request, pair.certificate), str(request.host)
        latest[host] = max(moment, latest.get(host, moment))
    return IssuedCertificates(ca, signer, leaves, token, latest)


class IssuancePreview(NamedTuple):
    """The messages and warnings that issuing the missing certificates would produce."""

    issuance_messages: tuple[str, ...]
    warnings: tuple[str, ...]


def load_recorded_specs(
    pki_root: Path,
    cluster: Cluster,
    amended: str | None = None,
    load_history: Callable[[Path], History] = history_file.load_history_or_inherit,
) -> list[Mapping[str, Any]]:
    """Return the specification of each of the cluster's changes, oldest first, up to but without ``amended``.

    For an inherited cluster, that is ``cluster``. A build compares it with the existing bundles.
    """
    history = load_history(pki_root / cluster.name)
    if history.is_inherited:
        return [canonical.spec_to_dict(cluster)]
    return [change.spec for change in takewhile(lambda change: change.name != amended, history.changes)]


def require_pinned_ca_in_store(store: Path, cluster: Cluster, history: History) -> None:
    """Raise StoreError if the specification pins a CA that the store lacks, or if the store is missing then."""
    info = store_json.load_store_info(store / STORE_JSON, cluster.name)
    if info is not None:
        known = (info.ca.fingerprint,) if history.latest is None else history.latest.cas
        authorities.require_pinned_ca(cluster, store, known)
    elif cluster.pki.ca_files is None:
        authorities.require_pinned_ca(cluster, store, ())


def require_unchanged_ca(store: Path, cluster: Cluster, history: History) -> None:
    """Raise StoreError if ``pki.ca`` in the specification does not match the active CA."""
    info = store_json.load_store_info(store / STORE_JSON, cluster.name)
    if info is not None and history.latest is not None:
        authorities.require_spec_matches_ca(store, cluster, info, history.latest.cas[-1])


def preview_issuance(
    pki_root: Path,
    required: RequiredCertificates,
    now: datetime,
    today: datetime | None = None,
    *,
    expired: bool = False,
) -> IssuancePreview:
    """Report what :meth:`Store.issue_missing` would issue, without writing anything or taking the lock.

    It raises the same errors, except that expired certificates are accepted if ``expired`` is true.
    """
    path = pki_root / required.cluster.name
    if os.path.lexists(path):
        require_private_dir(path)
    contents = inventory.load_inventory(path, required, now, expired=expired)
    missing, ledger = (
        find_missing_certificates(contents, now, today or now),
        LedgerUpdate(contents.ledger_contents, now),
    )
    if missing.ca is not None:
        ledger.note_missing(missing.ca, None)
    if missing.cross is not None and contents.trusted is not None:
        ledger.note_missing(missing.cross, contents.trusted.certificate)
    for request in missing.leaves:
        ledger.note_missing(request, None if contents.signer is None else contents.signer.certificate)
    return IssuancePreview(tuple(ledger.messages), contents.warnings)
