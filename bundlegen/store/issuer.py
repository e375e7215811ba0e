"""New pairs for a store: which ones it lacks, and how they are issued, put in their places and noted in the record."""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import NamedTuple, TypeAlias

from cryptography import x509
from cryptography.x509.oid import NameOID

from bundlegen.errors import UsageError
from bundlegen.pki import entropy
from bundlegen.pki.catalog import CertRequest, ca_request, cross_request
from bundlegen.pki.issuance import (
    RSA_BITS,
    CertKeyPair,
    PrivateKey,
    certificate_pem,
    issue_certificate,
    key_algorithm,
    validity_window,
)
from bundlegen.store import authorities, key_pairs
from bundlegen.store.inventory import StoreInventory
from bundlegen.store.ledger import LedgerUpdate
from bundlegen.store.private_files import STORE_JSON, StagedFiles
from bundlegen.store.store_json import InitialCa, StoreInfo
from bundlegen.system.text import format_timestamp

IssuanceProgress: TypeAlias = Callable[[int, int], None]
"""Called with how many of the new certificates are made, and how many there will be."""


class MissingCertificates(NamedTuple):
    """What a store has to issue; None for a CA or a cross certificate that it has, or that is not needed."""

    ca: CertRequest | None
    cross: CertRequest | None
    leaves: tuple[CertRequest, ...]


def find_missing_certificates(before: StoreInventory, now: datetime, today: datetime) -> MissingCertificates:
    """What has to be issued ``now``. Raises UsageError if it would have ended before ``today``, StoreError if it would
    outlive its CA."""
    cluster, cas = before.required.cluster, before.required.cas
    ca = ca_request(cluster, cas.new_ca_number) if before.signer is None else None
    for request in (ca, *before.missing):
        if request is not None and (end := validity_window(request, now)[1]) <= today:
            raise UsageError(
                f"{request.label} would have expired already: dated {format_timestamp(now)}, it ends {format_timestamp(end)}",
                hint="SOURCE_DATE_EPOCH gives that date: unset it",
            )
    for request in before.missing:
        validity_window(request, now, None if before.signer is None else before.signer.certificate)
    needs_cross = cas.new_ca_number and before.cross is None and before.trusted not in (None, before.signer)
    return MissingCertificates(ca, _cross_request(before, now) if needs_cross else None, before.missing)


def _cross_request(before: StoreInventory, now: datetime) -> CertRequest:
    """The request for the cross certificate of the CA that comes with the change. It outlives neither CA."""
    cluster = before.required.cluster
    asked = cross_request(cluster, before.required.cas.new_ca_number, cluster.pki.ca_certificate_validity_period)
    cas = [each.certificate for each in (before.trusted, before.signer) if each is not None]
    if cluster.pki.ca_files is not None:
        brought = cas[-1]
        names = brought.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        name = str(names[0].value) if names else brought.subject.rfc4514_string()
        algorithm = key_algorithm(brought.public_key()) or asked.algorithm
        asked = replace(asked, common_name=name, dns_names=(), algorithm=algorithm)
    left = min(each.not_valid_after_utc for each in cas) - now.replace(microsecond=0)
    return replace(asked, validity=min(asked.validity, left))


class CertificateIssuer(NamedTuple):
    """What one run issues for the store at ``path``, dated ``now``: ``before`` is what that has."""

    path: Path
    before: StoreInventory
    now: datetime
    new_files: StagedFiles
    ledger: LedgerUpdate

    def issue_certificates(
        self, missing: MissingCertificates, jobs: int | None, progress: IssuanceProgress
    ) -> tuple[CertKeyPair, StoreInfo, dict[CertRequest, CertKeyPair]]:
        """The CA that signs, what the store says of itself, and the new pairs of hosts; none is in its place yet."""
        before, made = self.before, dict[CertRequest, CertKeyPair]()
        algorithms = [each.algorithm for each in (missing.ca, *missing.leaves) if each is not None]
        with closing(generate_keys(algorithms, jobs)) as keys:
            signer, cross = self._signer(missing, keys)
            info = before.info or self._describe(signer)
            if before.info is None:
                self.new_files.add_file(self.path / STORE_JSON, info.to_json())
            for request, key in zip(missing.leaves, keys, strict=False):
                made[request] = self._leaf(request, key, signer, cross)
                progress(len(made), len(missing.leaves))
        for request, pair in before.existing_pairs.items():
            self.ledger.note_existing(request, pair.certificate, signer.certificate)
        return signer, info, made

    def _signer(
        self, missing: MissingCertificates, keys: Iterator[PrivateKey]
    ) -> tuple[CertKeyPair, x509.Certificate | None]:
        """The CA that signs, and the cross certificate that leaves go with; made and kept where the store has none."""
        before, cluster, number = self.before, self.before.required.cluster, self.before.required.cas.new_ca_number
        folder = authorities.rotated_ca_dir(self.path, number) if number else self.path / key_pairs.CA_DIR
        request = ca_request(cluster, number)
        signer = before.signer or self._pair(request, next(keys), None)
        is_brought = cluster.pki.ca_files is not None
        cross, content = before.cross, {}
        if before.signer is None:
            content = key_pairs.serialize_key_pair(signer, key_pairs.CA_FILES)
        elif before.ca_is_new:
            content = {authorities.EXTERNAL_CA_FILE: certificate_pem(signer.certificate)}
        elif not is_brought:
            self.ledger.note_existing(request, signer.certificate, None)
        if missing.cross is not None and before.trusted is not None:
            named = signer.certificate if is_brought else None
            cross = self._pair(missing.cross, signer.key, before.trusted, named).certificate
            if content:
                content[authorities.CROSS_CERT_FILE] = certificate_pem(cross)
            else:
                self.new_files.add_file(folder / authorities.CROSS_CERT_FILE, certificate_pem(cross))
        if content:
            self.new_files.add_directory(folder, content)
        return signer, cross

    def _leaf(
        self, request: CertRequest, key: PrivateKey, issuer: CertKeyPair, cross: x509.Certificate | None
    ) -> CertKeyPair:
        """The pair of a host; ``cross``: what follows its certificate, None for nothing."""
        made = replace(self._pair(request, key, issuer), chain=() if cross is None else (cross,))
        place = key_pairs.leaf_dir(self.path, request, issuer.certificate)
        self.new_files.add_directory(place, key_pairs.serialize_key_pair(made, key_pairs.LEAF_FILES))
        return made

    def _pair(
        self, request: CertRequest, key: PrivateKey, issuer: CertKeyPair | None, named: x509.Certificate | None = None
    ) -> CertKeyPair:
        serial = entropy.generate_serial()
        certificate = issue_certificate(request, key=key, serial=serial, issued_at=self.now, issuer=issuer, named=named)
        self.ledger.note_issued(request, certificate, None if issuer is None else issuer.certificate)
        return CertKeyPair(certificate, key)

    def _describe(self, signer: CertKeyPair) -> StoreInfo:
        cluster = self.before.required.cluster
        ca = InitialCa(source="external", fingerprint=signer.fingerprint)
        if cluster.pki.ca_files is None:
            seconds = int(cluster.pki.ca_certificate_validity_period.total_seconds())
            ca = InitialCa(source="created", fingerprint=signer.fingerprint, validity=seconds)
        token = f"{cluster.name}-{entropy.generate_token()}"
        return StoreInfo(cluster=cluster.name, created=format_timestamp(self.now), token=token, ca=ca, has_history=True)


def generate_keys(algorithms: Sequence[str], jobs: int | None = None) -> Generator[PrivateKey]:
    """One new key for each algorithm, in order; ``jobs`` at once (default: one per core). OpenSSL searches primes
    without Python's lock; for ECDSA keys a thread costs more than it saves."""
    workers = min(jobs or len(os.sched_getaffinity(0)), len(algorithms))
    if workers <= 1 or not RSA_BITS.keys() & set(algorithms):
        yield from map(entropy.generate_key, algorithms)
        return
    pool = ThreadPoolExecutor(workers, thread_name_prefix="key")
    try:
        yield from pool.map(entropy.generate_key, algorithms)
    finally:
        pool.shutdown(cancel_futures=True)
