"""What a store has of the certificates that are needed. Reads only: the caller decides whether any are issued."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import datetime, timedelta
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography import x509

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import ETCD_CA, CertRequest, RequiredCertificates, ca_request
from bundlegen.pki.issuance import CertKeyPair, key_algorithm
from bundlegen.store import authorities, external_ca, key_pairs, ledger, store_json
from bundlegen.store.ledger import LedgerContents
from bundlegen.store.private_files import LEDGER_FILE, STORE_JSON
from bundlegen.store.store_json import StoreInfo
from bundlegen.system.text import format_timestamp

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

EXPIRY_WARNING_PERIOD: Final = timedelta(days=30)


class StoreInventory(NamedTuple):
    """What a store has of ``needs``. ``info``, ``signer``: None if they are still to be made.

    ``trusted``: the CA that hosts trust; ``cross``: the cross certificate, if that is not the signer. ``found``: what
    fits, in the order of ``requests``. ``ca_is_new``: a CA was brought along for this change, and the store does not
    have it yet.
    """

    required: RequiredCertificates
    requests: tuple[CertRequest, ...]
    info: StoreInfo | None
    ledger_contents: LedgerContents
    warnings: tuple[str, ...]
    trusted: CertKeyPair | None
    signer: CertKeyPair | None
    cross: x509.Certificate | None = None
    existing_pairs: Mapping[CertRequest, CertKeyPair] = MappingProxyType({})
    ca_is_new: bool = False

    @property
    def missing(self) -> tuple[CertRequest, ...]:
        """What has to be issued, in order, except the CA; nothing for a host that gets no bundle: the store would take
        it for what that host has."""
        return tuple(
            each for each in self.requests if each not in self.existing_pairs and self.required.has_bundle(each)
        )


def load_inventory(store: Path, needs: RequiredCertificates, now: datetime, *, expired: bool = False) -> StoreInventory:
    """What the store at this path has, checked; nothing if it is not there. ``expired``: with what has expired.

    Raises StoreError if it is damaged, in conflict with the specification, or, without ``expired``, if a certificate
    has expired that a host with a bundle needs.
    """
    cluster, cas = needs.cluster, needs.cas
    info = store_json.load_store_info(store / STORE_JSON, cluster.name)
    trusted, signer, cross = authorities.load_active_cas(store, cluster, info, cas)
    if cas.new_ca_number and trusted is not None and trusted != signer:
        # it is to sign the cross certificate of the one that is made
        external_ca.require_ca_valid_at(trusted.certificate, "in force", now)
    past = ledger.load_ledger(store / LEDGER_FILE)
    is_record_empty = not past.fingerprints and not past.warnings
    if is_record_empty and (os.path.lexists(store / key_pairs.CA_DIR) or key_pairs.has_leaf_certificates(store)):
        # An entry is written before its certificate appears.
        message = f"{store / LEDGER_FILE} is empty or missing, and the store has certificates"
        raise StoreError(message, hint="restore it from a backup")
    contents = StoreInventory(needs, needs.requests, info, past, past.warnings, trusted, signer)
    if signer is None:
        return contents
    if not expired:
        brought = cluster.pki.ca_files
        place = str(store / key_pairs.CA_DIR / key_pairs.CA_FILES[0]) if brought is None else brought.certificate
        external_ca.require_ca_valid_at(signer.certificate, place, now)
    damage: list[StoreError] = []
    found = key_pairs.load_leaf_pairs(store, contents.requests, signer.certificate, damage)
    for request, pair in found.items():
        if not expired and needs.has_bundle(request) and now > pair.certificate.not_valid_after_utc:
            damage.append(_expired(key_pairs.leaf_dir(store, request, signer.certificate), request, pair))
    key_pairs.raise_store_errors(damage)
    return contents._replace(
        warnings=(*past.warnings, *_ca_warnings(cluster, signer, info), *_expiry_warnings(found, signer, now)),
        cross=cross if cross is not None and now < cross.not_valid_after_utc else None,
        existing_pairs=found,
        ca_is_new=bool(cas.new_ca_number) and not os.path.lexists(authorities.rotated_ca_dir(store, cas.new_ca_number)),
    )


def _expired(folder: Path, request: CertRequest, pair: CertKeyPair) -> StoreError:
    return StoreError(
        f"{folder / key_pairs.LEAF_FILES[0]} ({request.label}) expired on {format_timestamp(pair.certificate.not_valid_after_utc)}",
        hint="new ones are made by: bundlegen renew SPEC; if that was edited, put it back until then",
    )


def _ca_warnings(cluster: Cluster, signer: CertKeyPair, info: StoreInfo | None) -> list[str]:
    """What the specification asks of the CA that the store's CA, which is never replaced, is not."""
    if cluster.pki.ca_files is not None:
        return []
    asked = ca_request(cluster)
    kept = "; the store's CA is kept, because replacing it would cut off every host"
    warnings = []
    algorithm = key_algorithm(signer.certificate.public_key())
    if algorithm != asked.algorithm:
        warnings.append(f"{ETCD_CA} is {algorithm}, not {asked.algorithm} as pki.encryptionAlgorithm asks{kept}")
    if info is not None and info.ca.validity not in (None, int(asked.validity.total_seconds())):
        end = format_timestamp(signer.certificate.not_valid_after_utc)
        warnings.append(f"{ETCD_CA} is valid until {end}, not as long as pki.caCertificateValidityPeriod asks{kept}")
    return warnings


def _expiry_warnings(found: Mapping[CertRequest, CertKeyPair], signer: CertKeyPair, now: datetime) -> list[str]:
    warnings = []
    ends = sorted((pair.certificate.not_valid_after_utc, request.label) for request, pair in found.items())
    if soon := [each for each in ends if each[0] - now < EXPIRY_WARNING_PERIOD]:
        end, label = soon[0]
        many = f"{len(soon)} certificates expire" if len(soon) > 1 else "a certificate expires"
        when = (
            f"within {EXPIRY_WARNING_PERIOD.days} days"
            if end > now
            else "or have expired"
            if len(soon) > 1
            else "or has expired"
        )
        warnings.append(f"{many} {when}, first {label} on {format_timestamp(end)}")
    if signer.certificate.not_valid_after_utc - now < EXPIRY_WARNING_PERIOD:
        warnings.append(
            f"the CA expires within {EXPIRY_WARNING_PERIOD.days} days, on {format_timestamp(signer.certificate.not_valid_after_utc)}"
        )
    early = max((pair.certificate.not_valid_before_utc for pair in found.values()), default=now)
    if early > now:
        clock = f"this machine's clock says {format_timestamp(now)}"
        warnings.append(f"some certificates are not valid before {format_timestamp(early)}; {clock}")
    return warnings
