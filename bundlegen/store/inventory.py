"""A read-only comparison of the certificates that a store has with those that a change needs."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import datetime, timedelta
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography import x509

from bundlegen.errors import StoreError
from bundlegen.pki.authority import Authority
from bundlegen.pki.catalog import ETCD_CA, CertRequest, RequiredCertificates, ca_request
from bundlegen.pki.certinfo import describe_certificate
from bundlegen.pki.issuance import Leaf, get_extension, key_algorithm
from bundlegen.store import authorities, external_ca, key_pairs, ledger, store_json
from bundlegen.store.ledger import LedgerContents
from bundlegen.store.private_files import LEDGER_FILE, STORE_JSON
from bundlegen.store.store_json import StoreInfo
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import format_timestamp

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

EXPIRY_WARNING_PERIOD: Final = timedelta(days=30)


class StoreInventory(NamedTuple):
    """The required certificates that a store already has.

    Attributes:
        info: The content of store.json, or None for a new store.
        trusted: The CA that hosts trust, or None if it has yet to be created.
        signer: The CA that signs, or None if it has yet to be created.
        cross: The cross certificate, if the signing CA is not trusted everywhere yet.
        existing_pairs: The stored key pairs that match a request, in the order of ``requests``.
        ca_is_new: Whether the change introduces a CA that the store has not recorded yet.
    """

    required: RequiredCertificates
    requests: tuple[CertRequest, ...]
    info: StoreInfo | None
    ledger_contents: LedgerContents
    warnings: tuple[str, ...]
    trusted: Authority | None
    signer: Authority | None
    cross: x509.Certificate | None = None
    existing_pairs: Mapping[CertRequest, Leaf] = MappingProxyType({})
    ca_is_new: bool = False

    @property
    def missing(self) -> tuple[CertRequest, ...]:
        """The leaf certificates that must be issued, in order.

        Hosts without a bundle are left out: the store would otherwise assume that they have the new certificates.
        """
        return tuple(
            request
            for request in self.requests
            if request not in self.existing_pairs and self.required.has_bundle(request)
        )


def load_inventory(
    store: Path, required: RequiredCertificates, now: datetime, *, expired: bool = False
) -> StoreInventory:
    """Load and validate the required certificates from a store, which need not exist yet.

    Args:
        store: The store's directory.
        required: The certificates to look for.
        now: The time at which validity is checked.
        expired: Whether to accept expired certificates.

    Raises:
        StoreError: The store is damaged or conflicts with the specification, or a host that gets a bundle needs a
            certificate that has expired.
    """
    cluster, cas = required.cluster, required.cas
    info = store_json.load_store_info(store / STORE_JSON, cluster.name)
    trusted, signer, cross = authorities.load_active_cas(store, cluster, info, cas)
    if cas.new_ca_number and trusted is not None and trusted != signer:
        # The trusted CA must be valid, because it signs the cross certificate of the new CA.
        external_ca.require_ca_valid_at(trusted.certificate, "that hosts trust", now)
    ledger_contents = ledger.load_ledger(store / LEDGER_FILE)
    is_ledger_empty = not ledger_contents.fingerprints and not ledger_contents.warnings
    # A CA in an otherwise empty store was put there to rebuild a lost store.
    has_issued_ca = info is not None and os.path.lexists(store / key_pairs.CA_DIR)
    if is_ledger_empty and (has_issued_ca or key_pairs.has_leaf_certificates(store)):
        # Ledger entries are written before their certificates, so a crash cannot cause this.
        message = f"{store / LEDGER_FILE} is empty or missing, but the store contains certificates"
        raise StoreError(message, hint="restore it from a backup")
    inventory = StoreInventory(
        required, required.requests, info, ledger_contents, ledger_contents.warnings, trusted, signer
    )
    if signer is None:
        return inventory
    if not expired:
        external = cluster.pki.ca_files
        ca_path = str(store / key_pairs.CA_DIR / key_pairs.CA_FILES[0]) if external is None else external.certificate
        external_ca.require_ca_valid_at(signer.certificate, ca_path, now)
    errors: list[StoreError] = []
    pairs = key_pairs.load_leaf_pairs(store, inventory.requests, signer.certificate, errors)
    for request, pair in pairs.items():
        if not expired and required.has_bundle(request) and now > pair.certificate.not_valid_after_utc:
            errors.append(_expired_error(key_pairs.leaf_dir(store, request, signer.certificate), request, pair))
    key_pairs.raise_store_errors(errors)
    return inventory._replace(
        warnings=(
            *ledger_contents.warnings,
            *_ca_warnings(cluster, signer, info),
            *(_warn_about_intermediate_ca(signer) if info is None or cas.new_ca_number else ()),
            *_expiry_warnings(pairs, signer, now),
        ),
        cross=cross if cross is not None and now < cross.not_valid_after_utc else None,
        existing_pairs=pairs,
        ca_is_new=bool(cas.new_ca_number) and not os.path.lexists(authorities.rotated_ca_dir(store, cas.new_ca_number)),
    )


def _expired_error(directory: Path, request: CertRequest, pair: Leaf) -> StoreError:
    expiry = format_timestamp(pair.certificate.not_valid_after_utc)
    return StoreError(
        f"{directory / key_pairs.LEAF_FILES[0]} ({request.label}) expired on {expiry}",
        hint=f"revert any pending edits to the specification, then run: {Command('renew', SPEC)}",
    )


def _ca_warnings(cluster: Cluster, signer: Authority, info: StoreInfo | None) -> list[str]:
    """Return warnings for CA settings in the specification that the existing CA does not match."""
    if cluster.pki.ca_files is not None:
        return []
    requested = ca_request(cluster)
    consequence = (
        f"; a build keeps the existing CA; to replace it once the hosts run, use: {Command('rotate-ca', SPEC)}"
    )
    warnings = []
    algorithm = key_algorithm(signer.certificate.public_key())
    if algorithm != requested.algorithm:
        warnings.append(
            f"{ETCD_CA} uses {algorithm}, but pki.encryptionAlgorithm is {requested.algorithm}{consequence}"
        )
    if info is not None and info.ca.validity not in (None, int(requested.validity.total_seconds())):
        end = format_timestamp(signer.certificate.not_valid_after_utc)
        warnings.append(
            f"{ETCD_CA} expires on {end}, which does not match pki.caCertificateValidityPeriod{consequence}"
        )
    return warnings


def _warn_about_intermediate_ca(ca: Authority) -> list[str]:
    """Return the warnings for a change that introduces ``ca``, if it is an intermediate CA."""
    if not ca.is_intermediate:
        return []
    access_warning = (
        f"{describe_certificate(ca.certificate).subject} is an intermediate CA; every certificate that it issues has "
        "full access to etcd, so it must be dedicated to this cluster"
    )
    warnings = [access_warning]
    constraints = get_extension(ca.certificate, x509.BasicConstraints)
    if constraints is not None and constraints.path_length == 0:
        warnings.append(
            "the CA has a path length of 0, so a later rotation to a new CA key will cause downtime; renewing its "
            "certificate for the same key will not"
        )
    return warnings


def _expiry_warnings(pairs: Mapping[CertRequest, Leaf], signer: Authority, now: datetime) -> list[str]:
    """Return warnings for certificates that expire soon, have expired or are not valid yet."""
    warnings = []
    expiries = sorted((pair.certificate.not_valid_after_utc, request.label) for request, pair in pairs.items())
    if soon := [expiry for expiry in expiries if expiry[0] - now < EXPIRY_WARNING_PERIOD]:
        end, label = soon[0]
        if len(soon) == 1:
            verb = "expires" if end > now else "expired"
            warnings.append(f"the certificate {label} {verb} on {format_timestamp(end)}")
        else:
            verb = "expire" if end > now else "have expired or expire"
            warnings.append(
                f"{len(soon)} certificates {verb} within {EXPIRY_WARNING_PERIOD.days} days; "
                f"the earliest is {label} on {format_timestamp(end)}"
            )
    if signer.certificate.not_valid_after_utc - now < EXPIRY_WARNING_PERIOD:
        ca_expiry = format_timestamp(signer.certificate.not_valid_after_utc)
        warnings.append(f"the CA expires within {EXPIRY_WARNING_PERIOD.days} days, on {ca_expiry}")
    latest_start = max((pair.certificate.not_valid_before_utc for pair in pairs.values()), default=now)
    if latest_start > now:
        clock = f"this machine's clock reads {format_timestamp(now)}"
        warnings.append(f"some certificates are not valid before {format_timestamp(latest_start)}; {clock}")
    return warnings
