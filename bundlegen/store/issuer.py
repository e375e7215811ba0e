"""Issuance of the certificates that a store lacks."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import NamedTuple, TypeAlias

from cryptography import x509
from cryptography.x509.oid import NameOID

from bundlegen.errors import StoreError, UsageError
from bundlegen.pki import entropy
from bundlegen.pki.authority import Authority
from bundlegen.pki.catalog import CertRequest, ca_request, cross_request
from bundlegen.pki.host_keys import decode_public_key
from bundlegen.pki.issuance import (
    CertKeyPair,
    HostCertificate,
    Leaf,
    PrivateKey,
    certificate_pem,
    get_extension,
    issue_certificate,
    key_algorithm,
    validity_window,
)
from bundlegen.store import authorities, external_ca, generated_ca, key_pairs
from bundlegen.store.entries import INHERITED_TOKEN_PATTERN, TOKEN_FILE
from bundlegen.store.inventory import StoreInventory
from bundlegen.store.key_generation import generate_keys
from bundlegen.store.ledger import LedgerUpdate
from bundlegen.store.private_files import STORE_JSON, StagedFiles, read_private_file
from bundlegen.store.store_json import InitialCa, StoreInfo
from bundlegen.system.prose import mark_command
from bundlegen.system.text import format_timestamp

IssuanceProgress: TypeAlias = Callable[[int, int], None]
"""A progress callback that receives the number of certificates issued so far and the total."""


class MissingCertificates(NamedTuple):
    """The certificates to issue. ``ca`` and ``cross`` are None if they exist or are not needed."""

    ca: CertRequest | None
    cross: CertRequest | None
    leaves: tuple[CertRequest, ...]


def find_missing_certificates(inventory: StoreInventory, now: datetime, today: datetime) -> MissingCertificates:
    """Determine which certificates must be issued, and check that their dates and names would be usable.

    Args:
        inventory: The current content of the store.
        now: The time of issuance, which SOURCE_DATE_EPOCH can override.
        today: The actual current time.

    Raises:
        UsageError: A certificate would already be expired.
        StoreError: A certificate would outlive its CA, or violate its name constraints.
    """
    cluster, cas = inventory.required.cluster, inventory.required.cas
    ca = ca_request(cluster, cas.new_ca_number) if inventory.signer is None else None
    for request in (ca, *inventory.missing):
        if request is not None and (end := validity_window(request, now)[1]) <= today:
            raise UsageError(
                f"{request.label} would already be expired: if issued on {format_timestamp(now)}, "
                f"it expires on {format_timestamp(end)}",
                hint="that date comes from the environment; run: " + mark_command("unset SOURCE_DATE_EPOCH"),
            )
    for request in inventory.missing:
        validity_window(request, now, None if inventory.signer is None else inventory.signer.certificate)
    # During a rotation, hosts verify the new CA's certificates with the previous CA.
    for authority in dict.fromkeys(filter(None, (inventory.signer, inventory.trusted))):
        external_ca.require_permitted_names(authority, inventory.missing)
    needs_cross = cas.new_ca_number and inventory.cross is None and inventory.trusted not in (None, inventory.signer)
    return MissingCertificates(ca, _cross_request(inventory, now) if needs_cross else None, inventory.missing)


def _cross_request(inventory: StoreInventory, now: datetime) -> CertRequest:
    """Return the request for the new CA's cross certificate, which must not outlive either CA."""
    cluster = inventory.required.cluster
    request = cross_request(cluster, inventory.required.cas.new_ca_number, cluster.pki.ca_certificate_validity_period)
    cas = [item.certificate for item in (inventory.trusted, inventory.signer) if item is not None]
    if cluster.pki.ca_files is not None:
        external = cas[-1]
        names = external.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        name = str(names[0].value) if names else external.subject.rfc4514_string()
        algorithm = key_algorithm(external.public_key()) or request.algorithm
        request = replace(request, common_name=name, dns_names=(), algorithm=algorithm)
    if get_extension(cas[0], x509.NameConstraints) is not None:
        # The constraints apply to the cross certificate too, and nothing needs the DNS name that kubeadm gives a CA.
        request = replace(request, dns_names=())
    remaining = min(item.not_valid_after_utc for item in cas) - now.replace(microsecond=0)
    return replace(request, validity=min(request.validity, remaining))


class CertificateIssuer(NamedTuple):
    """The issuer of one build's certificates.

    Attributes:
        path: The store's directory.
        inventory: The content of the store before the build.
        now: The time of issuance.
        new_files: Collects the files to add to the store.
        ledger: Collects the entries to add to the ledger.
    """

    path: Path
    inventory: StoreInventory
    now: datetime
    new_files: StagedFiles
    ledger: LedgerUpdate

    def issue_certificates(
        self, missing: MissingCertificates, jobs: int | None, progress: IssuanceProgress
    ) -> tuple[Authority, StoreInfo, dict[CertRequest, Leaf]]:
        """Issue the missing certificates and stage their files, without committing them.

        Returns:
            The signing CA, the store's metadata and the new leaf key pairs.
        """
        inventory, issued = self.inventory, dict[CertRequest, Leaf]()
        algorithms = [
            item.algorithm for item in (missing.ca, *missing.leaves) if item is not None and not item.public_key
        ]
        with closing(generate_keys(algorithms, jobs)) as keys:
            signer, cross = self._ensure_signer(missing, keys)
            info = inventory.info or self._create_store_info(signer)
            if inventory.info is None:
                self.new_files.add_file(self.path / STORE_JSON, info.to_json())
            for request in missing.leaves:
                if request.public_key:
                    issued[request] = self._certify_host_key(request, signer, cross)
                else:
                    issued[request] = self._issue_leaf(request, next(keys), signer, cross)
                progress(len(issued), len(missing.leaves))
        for request, pair in inventory.existing_pairs.items():
            self.ledger.note_existing(request, pair.certificate, signer.certificate)
        return signer, info, issued

    def _ensure_signer(
        self, missing: MissingCertificates, keys: Iterator[PrivateKey]
    ) -> tuple[Authority, x509.Certificate | None]:
        """Return the signing CA and its cross certificate, creating and staging whichever is missing."""
        inventory, cluster, number = (
            self.inventory,
            self.inventory.required.cluster,
            self.inventory.required.cas.new_ca_number,
        )
        directory = authorities.rotated_ca_dir(self.path, number) if number else self.path / key_pairs.CA_DIR
        request = ca_request(cluster, number)
        is_external = cluster.pki.ca_files is not None
        signer, cross, content = inventory.signer, inventory.cross, {}
        if signer is None:
            passphrase = generated_ca.select_new_ca_passphrase(self.path, cluster.pki)
            pair = self._issue_pair(request, next(keys), None)
            signer = generated_ca.make_generated_ca(pair.certificate, pair.key, is_encrypted=passphrase is not None)
            content = generated_ca.serialize_ca(pair.certificate, pair.key, passphrase)
        elif inventory.ca_is_new:
            content = {authorities.EXTERNAL_CA_FILE: certificate_pem(signer.certificate)}
        elif not is_external:
            self.ledger.note_existing(request, signer.certificate, None)
        if missing.cross is not None and inventory.trusted is not None:
            subject_ca = signer.certificate if is_external else None
            cross = self._issue_pair(missing.cross, signer.key, inventory.trusted, subject_ca).certificate
            if content:
                content[authorities.CROSS_CERT_FILE] = certificate_pem(cross)
            else:
                self.new_files.add_file(directory / authorities.CROSS_CERT_FILE, certificate_pem(cross))
        if content:
            self.new_files.add_directory(directory, content)
        return signer, cross

    def _issue_leaf(
        self, request: CertRequest, key: PrivateKey, issuer: Authority, cross: x509.Certificate | None
    ) -> CertKeyPair:
        """Issue and stage a leaf key pair, appending ``cross`` to its certificate file if given."""
        issued = replace(self._issue_pair(request, key, issuer), chain=() if cross is None else (cross,))
        directory = key_pairs.leaf_dir(self.path, request, issuer.certificate)
        self.new_files.add_directory(directory, key_pairs.serialize_key_pair(issued, key_pairs.LEAF_FILES))
        return issued

    def _certify_host_key(
        self, request: CertRequest, issuer: Authority, cross: x509.Certificate | None
    ) -> HostCertificate:
        """Issue and stage a certificate for the public key in ``request``, followed by ``cross`` if given."""
        try:
            key = decode_public_key(request.public_key)
        except ValueError as error:
            message = f"the public key for {request.label} in the history of {self.path} is damaged"
            raise StoreError(message, hint="restore the store from a backup") from error
        serial = entropy.generate_serial()
        certificate = issue_certificate(request, key=key, serial=serial, issued_at=self.now, issuer=issuer)
        self.ledger.note_issued(request, certificate, issuer.certificate)
        issued = HostCertificate(certificate, () if cross is None else (cross,))
        directory = key_pairs.leaf_dir(self.path, request, issuer.certificate)
        self.new_files.add_directory(directory, {key_pairs.LEAF_FILES[0]: issued.certificate_pem})
        return issued

    def _issue_pair(
        self,
        request: CertRequest,
        key: PrivateKey,
        issuer: Authority | None,
        subject_ca: x509.Certificate | None = None,
    ) -> CertKeyPair:
        """Issue one certificate with a random serial number, and note it for the ledger."""
        serial = entropy.generate_serial()
        certificate = issue_certificate(
            request, key=key, serial=serial, issued_at=self.now, issuer=issuer, subject_ca=subject_ca
        )
        self.ledger.note_issued(request, certificate, None if issuer is None else issuer.certificate)
        return CertKeyPair(certificate, key)

    def _create_store_info(self, signer: Authority) -> StoreInfo:
        """Return the metadata of a new store, with the hosts' initial cluster token or else a random one."""
        cluster = self.inventory.required.cluster
        ca = InitialCa(source="external", fingerprint=signer.fingerprint)
        if cluster.pki.ca_files is None:
            seconds = int(cluster.pki.ca_certificate_validity_period.total_seconds())
            ca = InitialCa(source="created", fingerprint=signer.fingerprint, validity=seconds)
        token = _read_inherited_token(self.path / TOKEN_FILE) or f"{cluster.name}-{entropy.generate_token()}"
        created = format_timestamp(self.now)
        return StoreInfo(cluster=cluster.name, created=created, token=token, ca=ca, has_history=True)


def _read_inherited_token(path: Path) -> str:
    """Return the token that a step of ``diagnose`` has left for a rebuilt store, or an empty string."""
    try:
        token = read_private_file(path).decode(errors="replace").strip()
    except FileNotFoundError:
        return ""
    if not re.fullmatch(INHERITED_TOKEN_PATTERN, token):
        raise StoreError(f"{path} does not contain a cluster token", hint="delete it to get a new token")
    return token
