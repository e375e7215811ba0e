"""The CAs of a store: the one it begins with, its own or one that was brought along, and one for each ``rotate-ca``.

While one replaces another, two are in force: hosts trust the old one, and the new one signs. Leaves travel with the
cross certificate until every host is known to trust the new CA: that is its name and key, signed by the old CA, and
whoever trusts either of the two accepts them (RFC 4949, cross-certificate).

A CA that was brought along stays where the specification says. Of one that came with ``rotate-ca``, the store keeps the
certificate, to know it by, and the cross certificate.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography import x509

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import NEW_CA, CaSelection, ca_request
from bundlegen.pki.issuance import CertKeyPair, fingerprint, get_extension, issuer_key_identifier, key_algorithm
from bundlegen.pki.validation import (
    find_certificate_mismatches,
    has_same_subject_and_key,
    is_signed_by,
    parse_certificate,
)
from bundlegen.store import external_ca, key_pairs
from bundlegen.store.private_files import STORE_JSON, read_private_file, translate_os_errors
from bundlegen.store.store_json import StoreInfo

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

CROSS_CERT_FILE: Final = "cross.crt"
EXTERNAL_CA_FILE: Final = "brought.crt"
"""The certificate of a CA that was brought along for ``rotate-ca``, in the folder of its change."""
_FOLDER: Final = re.compile(rf"{key_pairs.CA_DIR}-[1-9][0-9]{{0,6}}", re.ASCII)
_OTHER_STORE: Final = (
    "a store keeps its CA until bundlegen rotate-ca: undo the change of pki.ca, or choose another cluster name or "
    "--pki folder"
)
_NAME_IT: Final = "name its certificate and key as pki.ca, or as pki.ca.previous while bundlegen rotate-ca replaces it"


class InForce(NamedTuple):
    """The CAs that are meant; None for one that is still to be made. ``cross``: None where leaves go without."""

    trusted: CertKeyPair | None
    signer: CertKeyPair | None
    cross: x509.Certificate | None = None


def rotated_ca_dir(store: Path, number: int) -> Path:
    """Where the CA is that the change ``number`` made, or what is kept of one that was brought along for it."""
    return store / f"{key_pairs.CA_DIR}-{number}"


def load_active_cas(store: Path, cluster: Cluster, info: StoreInfo | None, cas: CaSelection) -> InForce:
    """The CAs that ``cas`` means. Raises StoreError where one is damaged, missing, or not the one that the
    specification demands."""
    if not cas.fingerprints:
        first = _first(store, cluster, info)
        require_pinned_ca(cluster, store, () if first is None else (first.fingerprint,))
        return InForce(first, first)
    found = [_one(store, cluster, info, each, cas.change_number) for each in cas.fingerprints]
    trusted, signer = found[0], found[-1]
    cross = None
    if len(found) > 1 and trusted is not None:
        made = (
            rotated_ca_dir(store, cas.change_number)
            if cas.new_ca_number or signer is None
            else _folder_with(store, signer.fingerprint)
        )
        # with --now, a run that was stopped has made the CA alone
        if cas.new_ca_number and not os.path.lexists(made / CROSS_CERT_FILE):
            _check_can_cross(signer, trusted)
        elif signer is not None:
            cross = _cross(made, signer, trusted)
    elif cas.former_ca_trusted and signer is not None:
        cross = _cross(_folder_with(store, signer.fingerprint), signer, None)
    if trusted is not None:
        require_pinned_ca(cluster, store, (trusted.fingerprint,))
    return InForce(trusted, signer, cross)


def ca_certificate_path(store: Path, info: StoreInfo, wanted: str) -> Path | None:
    """Where the certificate of the CA with this fingerprint is; None for one that was brought along at first."""
    folder, is_brought = _place(store, info, wanted)
    if not is_brought:
        return folder / key_pairs.CA_FILES[0]
    return None if wanted == info.ca.fingerprint else folder / EXTERNAL_CA_FILE


def require_different_ca(cluster: Cluster, in_force: str) -> None:
    """Raises StoreError where the CA that is brought along as the new one is the one in force."""
    files = cluster.pki.ca_files
    if files is not None and external_ca.load_external_ca(files).fingerprint == in_force:
        raise StoreError(
            f"{files.certificate} is the CA in force",
            hint="name the new CA as pki.ca, and this one as pki.ca.previous; or leave pki.ca.certificate and "
            "pki.ca.key out, and bundlegen makes a new CA",
        )


def require_spec_matches_ca(store: Path, cluster: Cluster, info: StoreInfo, wanted: str) -> None:
    """Raises StoreError if the specification brings another CA than the one that signs, or none though that one was
    brought along: only ``rotate-ca`` changes it."""
    files = cluster.pki.ca_files
    if files is not None:
        if external_ca.load_external_ca(files).fingerprint != wanted:
            message = f"{files.certificate} is another CA than the one that {store} has in force"
            raise StoreError(message, hint=_OTHER_STORE)
    elif _place(store, info, wanted)[1]:
        raise StoreError(f"{store} has a CA of your own in force, and the specification names none", hint=_OTHER_STORE)


def require_pinned_ca(cluster: Cluster, store: Path, fingerprints: Collection[str]) -> None:
    """Raises StoreError where none of the CAs with these fingerprints is the one that is demanded."""
    wanted = cluster.pki.ca_fingerprint
    if wanted is None or wanted in fingerprints:
        return
    if not fingerprints:
        raise StoreError(
            f"{store} holds no CA, and pki.ca.fingerprint demands the one with the fingerprint {wanted}",
            hint="bring this cluster's store here, or name its folder with --pki; without the field a new CA is made",
        )
    raise StoreError(
        f"the CA is the one with the fingerprint {' or '.join(fingerprints)}, and pki.ca.fingerprint demands {wanted}",
        hint="name the folder of this cluster's store with --pki, or correct the field",
    )


def _one(store: Path, cluster: Cluster, info: StoreInfo | None, wanted: str, number: int) -> CertKeyPair | None:
    """The CA with this fingerprint; None if it is :data:`NEW_CA` and still to be made by the change ``number``."""
    if wanted == NEW_CA:
        return _new(cluster, rotated_ca_dir(store, number))
    for files in cluster.pki.all_ca_files:
        brought = external_ca.load_external_ca(files)
        if brought.fingerprint == wanted:
            return brought
    folder, is_brought = _place(store, info, wanted)
    if is_brought:
        raise StoreError(
            f"{store} needs the CA of your own with the fingerprint {wanted}, and the specification does not name it",
            hint=_NAME_IT,
        )
    return _made_here(folder, cluster, wanted)


def _place(store: Path, info: StoreInfo | None, wanted: str) -> tuple[Path, bool]:
    """The folder of the CA with this fingerprint, and whether that was brought along."""
    if info is not None and wanted == info.ca.fingerprint:
        return store / key_pairs.CA_DIR, info.ca.is_external
    folder = _folder_with(store, wanted)
    return folder, _is_brought(folder)


def _new(cluster: Cluster, folder: Path) -> CertKeyPair | None:
    """The CA that comes with a change, and is kept in ``folder``; None if it is still to be made."""
    files, is_begun = cluster.pki.ca_files, os.path.lexists(folder)
    if files is None:
        return _made_here(folder, cluster) if is_begun else None
    brought = external_ca.load_external_ca(files)
    if is_begun and _fingerprint(folder) != brought.fingerprint:
        raise StoreError(
            f"{folder} was begun with another CA than {files.certificate}",
            hint=f"name that one, or move {folder} out of the store, if nothing of it has left this machine",
        )
    return brought


def _check_can_cross(signer: CertKeyPair | None, trusted: CertKeyPair) -> None:
    """Raises StoreError where no cross certificate can lead from the one to the other.

    RFC 5280 4.2.1.9 allows no CA below one with a path length of 0. Without key identifiers, only names tell CAs apart.
    """
    constraints = get_extension(trusted.certificate, x509.BasicConstraints)
    if constraints is not None and constraints.path_length == 0:
        raise StoreError(
            "the CA in force may sign no other CA (basicConstraints with a path length of 0), so no cross certificate",
            hint="only rotate-ca --now can take another CA: the cluster does not serve meanwhile",
        )
    if signer is None:
        return
    if signer.key.public_key() == trusted.key.public_key():
        message = "the CA that pki.ca names has the key of the one in force"
        raise StoreError(message, hint="a new CA needs a key of its own")
    same = signer.certificate.subject == trusted.certificate.subject
    if same and None in (issuer_key_identifier(each.certificate) for each in (signer, trusted)):
        raise StoreError(
            "the CA that pki.ca names has the subject of the one in force, and one of them has no subject key "
            "identifier: hosts could not tell them apart",
            hint="give the new one another subject",
        )


def _is_brought(folder: Path) -> bool:
    return os.path.lexists(folder / EXTERNAL_CA_FILE)


def _fingerprint(folder: Path) -> str:
    """That of the CA in the folder of a change. Raises StoreError also if one that was made here lacks its key."""
    made = None if _is_brought(folder) else key_pairs.load_key_pair(folder, key_pairs.CA_FILES)
    return fingerprint(_read(folder / EXTERNAL_CA_FILE)) if made is None else made.fingerprint


def _read(path: Path) -> x509.Certificate:
    """A certificate that the store keeps in the folder of a change. Raises StoreError."""
    with key_pairs.translate_damage_errors(path, key_pairs.restore_hint(path.parent, None)):
        return parse_certificate(read_private_file(path))


def _folder_with(store: Path, wanted: str) -> Path:
    """The folder of the CA with this fingerprint, among those that changes made, the newest first."""
    with translate_os_errors("read", store):
        names = [each.name for each in store.iterdir() if _FOLDER.fullmatch(each.name)]
    for name in sorted(names, key=lambda name: -int(name.rpartition("-")[2])):
        if _fingerprint(store / name) == wanted:
            return store / name
    message = f"{store} holds no CA with the fingerprint {wanted}, which this cluster has"
    raise StoreError(message, hint="restore it from a backup")


def _first(store: Path, cluster: Cluster, info: StoreInfo | None) -> CertKeyPair | None:
    """The CA that the store begins with; None if that is still to be made."""
    if info is not None:
        require_spec_matches_ca(store, cluster, info, info.ca.fingerprint)
        return _one(store, cluster, info, info.ca.fingerprint, 0)
    if key_pairs.has_leaf_certificates(store):
        raise StoreError(f"{store / STORE_JSON} is missing", hint="restore it from a backup")
    return _new(cluster, store / key_pairs.CA_DIR)


def _made_here(folder: Path, cluster: Cluster, wanted: str = "") -> CertKeyPair:
    """The CA that the store has made in ``folder``, also if pki.encryptionAlgorithm has changed since. ``wanted``: its
    fingerprint, if known. Raises StoreError if bundlegen has not made it so."""
    found, hint = key_pairs.load_key_pair(folder, key_pairs.CA_FILES), key_pairs.restore_hint(folder, None)
    if found is None:
        raise StoreError(f"{folder} is missing", hint=hint)
    expected = replace(ca_request(cluster), algorithm=key_algorithm(found.certificate.public_key()) or "none")
    is_another = wanted not in ("", found.fingerprint)
    wrong = ["is another CA than the one this store was made with"] if is_another else []
    if wrong := [*wrong, *find_certificate_mismatches(expected, found.certificate, None)]:
        raise StoreError(f"{folder / key_pairs.CA_FILES[0]} {'; '.join(wrong)}", hint=hint)
    return found


def _cross(folder: Path, signer: CertKeyPair, trusted: CertKeyPair | None) -> x509.Certificate:
    path = folder / CROSS_CERT_FILE
    found = _read(path)
    if not has_same_subject_and_key(found, signer.certificate) or (
        trusted and not is_signed_by(found, trusted.certificate)
    ):
        message = f"{path} is not the new CA {fingerprint(signer.certificate)}, signed by the old one"
        raise StoreError(message, hint=key_pairs.restore_hint(folder, None))
    return found
