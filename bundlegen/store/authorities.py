"""The CAs of a store: the initial CA, plus one for each CA rotation.

During a rotation two CAs are active: hosts trust the old one, and the new one signs. Until every host is known to trust
the new CA, leaf certificates are shipped with a cross certificate (RFC 4949), which is the new CA's name and key signed
by the old CA. A host that trusts either CA therefore accepts them.

An external CA stays in the files that the specification names. The store keeps only its certificate, to identify it,
and the cross certificate. A renewed certificate for the same key counts as another CA, but needs no cross certificate.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography import x509

from bundlegen.errors import MissingFilesError, StoreError
from bundlegen.pki.authority import Authority
from bundlegen.pki.catalog import INITIAL_CA, NEW_CA, CaSelection, ca_request
from bundlegen.pki.issuance import PrivateKey, fingerprint, get_extension, issuer_key_identifier, key_algorithm
from bundlegen.pki.validation import (
    find_certificate_mismatches,
    has_same_subject_and_key,
    is_signed_by,
    parse_certificate,
)
from bundlegen.store import ca_copies, external_ca, generated_ca, key_pairs
from bundlegen.store.private_files import STORE_JSON, read_private_file
from bundlegen.store.store_json import StoreInfo
from bundlegen.store.ways_out import format_missing_files_hint
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import mark_command

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

CROSS_CERT_FILE: Final = "cross.crt"
EXTERNAL_CA_FILE: Final = "brought.crt"
"""The certificate of an external CA that a rotation introduced, stored in that rotation's CA directory."""
_EXTERNAL_CA_HINT: Final = (
    "set pki.ca to its certificate and key, or set pki.ca.previous if a CA rotation is replacing it"
)


class ActiveCas(NamedTuple):
    """The CAs that a change uses.

    Attributes:
        trusted: The CA that hosts trust, or None if it has not been created yet.
        signer: The CA that signs leaf certificates, or None if it has not been created yet.
        cross: The cross certificate to ship with leaf certificates, if one is needed.
    """

    trusted: Authority | None
    signer: Authority | None
    cross: x509.Certificate | None = None


def rotated_ca_dir(store: Path, number: int) -> Path:
    """Return the directory of the CA that change ``number`` introduced."""
    return store / f"{key_pairs.CA_DIR}-{number}"


def load_active_cas(store: Path, cluster: Cluster, info: StoreInfo | None, cas: CaSelection) -> ActiveCas:
    """Load the CAs that ``cas`` selects, and their cross certificate.

    Raises:
        StoreError: A CA is damaged or missing, or is not the one that the specification requires.
    """
    if not cas.fingerprints:
        initial = _load_initial_ca(store, cluster, info)
        require_pinned_ca(cluster, store, () if initial is None else (initial.fingerprint,))
        return ActiveCas(initial, initial)
    loaded = [_load_ca(store, cluster, info, selected, cas) for selected in cas.fingerprints]
    trusted, signer = loaded[0], loaded[-1]
    cross = None
    if len(loaded) > 1 and trusted is not None:
        ca_dir = (
            rotated_ca_dir(store, cas.change_number)
            if cas.new_ca_number or signer is None
            else _find_rotated_ca_dir(store, signer.fingerprint)
        )
        # An interrupted `rotate-ca --now` leaves a CA without a cross certificate.
        if cas.new_ca_number and not os.path.lexists(ca_dir / CROSS_CERT_FILE):
            _require_cross_signable(signer, trusted)
        elif signer is not None:
            cross = _load_cross_certificate(ca_dir, signer, trusted)
    elif cas.former_ca_trusted and signer is not None:
        cross = _load_cross_certificate(_find_rotated_ca_dir(store, signer.fingerprint), signer, None)
    if trusted is not None:
        require_pinned_ca(cluster, store, (trusted.fingerprint,))
    return ActiveCas(trusted, signer, cross)


def ca_certificate_path(store: Path, info: StoreInfo, ca_fingerprint: str) -> Path | None:
    """Return the path of a CA's certificate in the store, or None if the store has no copy of it."""
    directory, is_external = _locate_ca(store, info, ca_fingerprint)
    if not is_external:
        return directory / key_pairs.CA_FILES[0]
    if ca_fingerprint == info.ca.fingerprint:
        return ca_copies.find_copy(store, ca_fingerprint)
    return directory / EXTERNAL_CA_FILE


def require_different_ca(store: Path, cluster: Cluster, active_fingerprint: str) -> None:
    """Raise StoreError if the external CA named as the new CA is the one that is already active."""
    files = cluster.pki.ca_files
    external = None if files is None else external_ca.load_readable_ca(files, store)
    if files is not None and external is not None and external.fingerprint == active_fingerprint:
        raise StoreError(
            f"{files.certificate} is already the active CA",
            hint="set pki.ca to the new CA and pki.ca.previous to the active CA, or omit pki.ca.certificate and "
            "pki.ca.key to let bundlegen create a new CA",
        )


def is_ca_renewed(store: Path, cluster: Cluster, active: Authority) -> bool:
    """Return whether ``pki.ca`` holds a renewed certificate for the ``active`` CA."""
    files = cluster.pki.ca_files
    external = None if files is None else external_ca.load_readable_ca(files, store)
    return external is not None and external.is_renewal_of(active)


class CaChangedError(StoreError):
    """``pki.ca`` was edited, so that it no longer describes the active CA of ``store``."""

    def __init__(self, message: str, store: Path) -> None:
        super().__init__(message, hint=_format_ca_changed_hint())
        self.store = store


def require_spec_matches_ca(store: Path, cluster: Cluster, info: StoreInfo, ca_fingerprint: str) -> None:
    """Raise StoreError unless ``pki.ca`` agrees with the signing CA, which only a rotation may change."""
    files = cluster.pki.ca_files
    if files is not None:
        external = external_ca.load_readable_ca(files, store)
        if external is None or external.fingerprint == ca_fingerprint:
            return
        active_path = ca_certificate_path(store, info, ca_fingerprint)
        if active_path and external.is_renewal_of(Authority(_read_certificate(active_path), external.load_key)):
            raise StoreError(
                f"{files.certificate} is a renewed certificate for the active CA, and the hosts do not have it yet",
                hint=f"to install it without downtime, run: {Command('rotate-ca', SPEC)}",
            )
        raise CaChangedError(f"{files.certificate} is not the active CA of {store}", store)
    if _locate_ca(store, info, ca_fingerprint)[1]:
        raise CaChangedError(f"{store} uses an external CA, but pki.ca does not specify a CA", store)


def require_pinned_ca(cluster: Cluster, store: Path, fingerprints: Collection[str]) -> None:
    """Raise StoreError if ``pki.ca.fingerprint`` is set and is not among the given fingerprints."""
    ca_fingerprint = cluster.pki.ca_fingerprint
    if ca_fingerprint is None or ca_fingerprint in fingerprints:
        return
    if not fingerprints:
        raise StoreError(
            f"{store} contains no CA, but pki.ca.fingerprint requires {ca_fingerprint}",
            hint="use --pki to select this cluster's store, or remove pki.ca.fingerprint to create a new CA",
        )
    raise StoreError(
        f"the CA has the fingerprint {' or '.join(fingerprints)}, but pki.ca.fingerprint requires {ca_fingerprint}",
        hint="use --pki to select this cluster's store, or correct pki.ca.fingerprint",
    )


def _load_ca(
    store: Path, cluster: Cluster, info: StoreInfo | None, ca_fingerprint: str, cas: CaSelection
) -> Authority | None:
    """Load the CA with the given fingerprint, or return None if the change of ``cas`` has yet to create it."""
    if ca_fingerprint == NEW_CA:
        return _load_new_ca(cluster, rotated_ca_dir(store, cas.change_number))
    for files in cluster.pki.all_ca_files:
        external = external_ca.load_readable_ca(files, store)
        if external is not None and external.fingerprint == ca_fingerprint:
            return external
    directory, is_external = _locate_ca(store, info, ca_fingerprint)
    if is_external and info is not None:
        return _load_copied_ca(store, cluster, info, ca_fingerprint, needs_key=cas.needs_keys)
    return _load_generated_ca(directory, cluster, ca_fingerprint)


def _load_copied_ca(
    store: Path, cluster: Cluster, info: StoreInfo, ca_fingerprint: str, *, needs_key: bool
) -> Authority:
    """Load an external CA from the store's copy of its certificate, and its key from the specification's files.

    This is needed if the files now contain a renewed certificate, if they are lost, or if ``plan`` cannot decrypt them.
    """
    missing_ca_error = StoreError(
        f"{store} needs the external CA {ca_fingerprint}, but the specification does not refer to it",
        hint=_EXTERNAL_CA_HINT,
    )

    def refuse_key() -> PrivateKey:
        raise missing_ca_error

    path = ca_certificate_path(store, info, ca_fingerprint)
    if path is None:
        raise missing_ca_error
    copied = Authority(_read_certificate(path), refuse_key, is_external=True)
    candidates = [external_ca.load_readable_ca(files, store) for files in cluster.pki.all_ca_files]
    for external in candidates:
        if external is not None and external.has_same_key(copied):
            return replace(copied, load_key=external.load_key, is_encrypted=external.is_encrypted)
    if needs_key and None not in candidates:
        raise missing_ca_error
    return copied


def _locate_ca(store: Path, info: StoreInfo | None, ca_fingerprint: str) -> tuple[Path, bool]:
    """Return the directory of the CA with the given fingerprint, and whether the CA is external."""
    if info is not None and ca_fingerprint == info.ca.fingerprint:
        return store / key_pairs.CA_DIR, info.ca.is_external
    directory = _find_rotated_ca_dir(store, ca_fingerprint)
    return directory, _is_external_ca_dir(directory)


def _load_new_ca(cluster: Cluster, directory: Path) -> Authority | None:
    """Load the CA that a change introduces in ``directory``, or return None if it has yet to be created."""
    files, exists = cluster.pki.ca_files, os.path.lexists(directory)
    if files is None:
        if _is_external_ca_dir(directory):
            raise _leftover_ca_error(directory, "an external CA that is no longer set in pki.ca")
        return _load_generated_ca(directory, cluster) if exists else None
    external = external_ca.load_external_ca(files, directory.parent)
    if exists and _read_ca_fingerprint(directory) != external.fingerprint:
        raise _leftover_ca_error(directory, f"a different CA from the one in {files.certificate}")
    return external


def _leftover_ca_error(directory: Path, description: str) -> StoreError:
    """Return the error for the CA directory of a failed build, when the next build asks for a different CA."""
    destination = f"{directory}.unused-{_read_ca_fingerprint(directory)[:8]}"
    return StoreError(
        f"{directory} was created for {description}",
        hint="revert the edit to pki.ca, or, if the earlier build failed and no bundle uses that CA, run: "
        + mark_command(shlex.join(["mv", "--", str(directory), destination])),
    )


def _require_cross_signable(signer: Authority | None, trusted: Authority) -> None:
    """Raise StoreError if the trusted CA cannot issue a usable cross certificate for the new CA.

    RFC 5280 section 4.2.1.9 allows no CA below one with a path length of 0. Two CAs without key identifiers can only be
    told apart by their subjects.
    """
    constraints = get_extension(trusted.certificate, x509.BasicConstraints)
    if constraints is not None and constraints.path_length == 0:
        raise StoreError(
            "the active CA cannot sign a cross certificate, because its basicConstraints path length is 0",
            hint="nothing was issued; a CA certificate that is renewed for the same key needs no downtime. A new key "
            "needs a single round, in which etcd is down until a majority of the hosts have run their bundles, and "
            f"Kubernetes until the API servers have restarted: {Command('rotate-ca', SPEC, '--now')}",
        )
    if signer is None:
        return
    if signer.has_same_key(trusted):
        message = "the CA in pki.ca has the same key as the active CA, but another subject or subject key identifier"
        raise StoreError(message, hint="use a CA with a new key, or have the certificate renewed with both unchanged")
    has_same_subject = signer.certificate.subject == trusted.certificate.subject
    if has_same_subject and None in (issuer_key_identifier(ca.certificate) for ca in (signer, trusted)):
        raise StoreError(
            "the CA in pki.ca has the same subject as the active CA, and one of them has no subject key "
            "identifier, so hosts could not tell them apart",
            hint="give the new CA a different subject",
        )


def _is_external_ca_dir(directory: Path) -> bool:
    return os.path.lexists(directory / EXTERNAL_CA_FILE)


def _read_ca_fingerprint(directory: Path) -> str:
    """Return the fingerprint of the CA in ``directory``, checking that a generated CA still has its key."""
    ca = None if _is_external_ca_dir(directory) else generated_ca.load_generated_ca(directory)
    return fingerprint(_read_certificate(directory / EXTERNAL_CA_FILE)) if ca is None else ca.fingerprint


def _format_ca_changed_hint() -> str:
    return (
        f"revert the edit to pki.ca, or change the CA with: {Command('rotate-ca', SPEC)}; for a separate cluster, "
        "use a different cluster name or --pki directory"
    )


def _read_certificate(path: Path) -> x509.Certificate:
    """Read a certificate from a CA directory, raising StoreError if it is missing or damaged."""
    with key_pairs.translate_damage_errors(path, key_pairs.restore_hint(path.parent, None)):
        return parse_certificate(read_private_file(path))


def _find_rotated_ca_dir(store: Path, ca_fingerprint: str) -> Path:
    """Return the directory of the rotated CA with the given fingerprint, searching the newest first."""
    for directory in generated_ca.list_ca_dirs(store):
        if directory.name != key_pairs.CA_DIR and _read_ca_fingerprint(directory) == ca_fingerprint:
            return directory
    message = f"{store} does not contain this cluster's CA (fingerprint {ca_fingerprint})"
    raise MissingFilesError(message, hint=format_missing_files_hint(store))


def _load_initial_ca(store: Path, cluster: Cluster, info: StoreInfo | None) -> Authority | None:
    """Load the store's initial CA, or return None if it has yet to be created."""
    if info is not None:
        require_spec_matches_ca(store, cluster, info, info.ca.fingerprint)
        return _load_ca(store, cluster, info, info.ca.fingerprint, INITIAL_CA)
    if key_pairs.has_leaf_certificates(store):
        raise StoreError(f"{store / STORE_JSON} is missing", hint="restore it from a backup")
    return _load_new_ca(cluster, store / key_pairs.CA_DIR)


def _load_generated_ca(directory: Path, cluster: Cluster, ca_fingerprint: str = "") -> Authority:
    """Load and validate a CA that bundlegen generated in ``directory``.

    The CA is accepted even if ``pki.encryptionAlgorithm`` has changed since it was created.

    Raises:
        StoreError: The CA is missing or damaged, or does not have ``ca_fingerprint`` when one is given.
    """
    ca, hint = generated_ca.load_generated_ca(directory), key_pairs.restore_hint(directory, None)
    if ca is None:
        raise StoreError(f"{directory} is missing", hint=hint)
    expected = replace(ca_request(cluster), algorithm=key_algorithm(ca.certificate.public_key()) or "none")
    is_different = ca_fingerprint not in ("", ca.fingerprint)
    problems = ["is not the CA that this store was created with"] if is_different else []
    if problems := [*problems, *find_certificate_mismatches(expected, ca.certificate, None)]:
        raise StoreError(f"{directory / key_pairs.CA_FILES[0]} {'; '.join(problems)}", hint=hint)
    return ca


def _load_cross_certificate(directory: Path, signer: Authority, trusted: Authority | None) -> x509.Certificate:
    """Load the cross certificate, and check that it certifies ``signer`` and is signed by ``trusted``."""
    path = directory / CROSS_CERT_FILE
    certificate = _read_certificate(path)
    if not has_same_subject_and_key(certificate, signer.certificate) or (
        trusted and not is_signed_by(certificate, trusted.certificate)
    ):
        message = f"{path} is not a valid cross certificate for the CA {fingerprint(signer.certificate)}"
        raise StoreError(message, hint=key_pairs.restore_hint(directory, None))
    return certificate
