"""The steps of a build that concern encrypted CA keys and external CAs."""

from __future__ import annotations

import os
from pathlib import Path

from bundlegen.errors import UsageError
from bundlegen.plan.model import Plan
from bundlegen.plan.recorded_spec import without_ca_key
from bundlegen.spec.model import Cluster
from bundlegen.spec.types import NO_HOST
from bundlegen.store import authorities, ca_copies, external_ca, features, generated_ca, passphrase_file, store_json
from bundlegen.store.entries import Feature
from bundlegen.store.history import History
from bundlegen.store.passphrases import get_passphrases
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.store import IssuedCertificates
from bundlegen.system.invocation import Command


def apply_default_key_host(spec: Cluster, store: Path, history: History) -> Cluster:
    """Return ``spec`` with ``pki.caKeyHost`` defaulting to no host if a CA key is encrypted.

    That default remains after a rotation to an unencrypted CA, so that the key does not unexpectedly reach a host.
    """
    if spec.pki.ca_key_host is not None:
        return spec
    was_kept_off_hosts = (
        "encrypted-ca-key" in history.features
        and history.latest is not None
        and history.latest.spec.get("pki", {}).get("caKeyHost") == NO_HOST
    )
    return without_ca_key(spec) if was_kept_off_hosts or _involves_encrypted_key(spec, store) else spec


def request_first_passphrase(spec: Cluster, store: Path) -> None:
    """Obtain the passphrase that a new store needs, so that a wrong one leaves nothing on disk.

    Raises:
        StoreError: The passphrase of an external CA is wrong or missing.
        UsageError: The options do not fit the specification, or the new passphrase is unusable.
    """
    if os.path.lexists(store / STORE_JSON):
        return
    passphrases, files = get_passphrases(), spec.pki.ca_files
    if files is not None:
        _reject_encrypting_external_ca(spec)
        if external_ca.has_encrypted_file(files):
            external_ca.load_external_ca(files, store)
    elif passphrases.encrypts_new_key:
        passphrases.choose_new()
    elif passphrases.file is not None and passphrase_file.is_from_environment(passphrases.file):
        passphrases.add_warning(
            f"{passphrase_file.VARIABLE} is set, but the new CA key is not encrypted without --encrypt-ca-key. To "
            f"encrypt it now, run: {Command('encrypt-ca-key', spec.name)}"
        )
    elif passphrases.file is not None:
        raise UsageError(
            f"--ca-passphrase-file was given, but the new CA key of {spec.name} would not be encrypted",
            hint="add --encrypt-ca-key, or remove --ca-passphrase-file",
        )


def decrypt_bundled_keys(plan: Plan, spec: Cluster, store: Path) -> None:
    """Decrypt the CA keys that the bundles of ``plan`` need, before anything is issued.

    A passphrase file is checked even if nothing needs it, so that a wrong one is noticed before the next renewal.

    Args:
        plan: The plan of the change.
        spec: The user's specification, without the default for ``pki.caKeyHost``.
        store: The store's directory.

    Raises:
        StoreError: A passphrase is wrong or missing.
        UsageError: An encrypted key would go into a bundle although ``spec`` names no host for it, or
            ``--encrypt-ca-key`` cannot apply.
    """
    if not _involves_encrypted_key(spec, store):
        return
    passphrases = get_passphrases()
    _reject_encrypting_external_ca(spec)
    info = store_json.load_store_info(store / STORE_JSON, spec.name)
    trusted, signer, _ = authorities.load_active_cas(store, plan.cluster, info, plan.required_certificates.cas)
    if signer is not None and passphrases.encrypts_new_key and not signer.is_encrypted:
        raise UsageError(
            f"--encrypt-ca-key applies only to a new CA, but {store} already has one",
            hint=f"to encrypt its key, run: {Command('encrypt-ca-key', spec.name)}",
        )
    needed = [signer] if passphrases.file is not None else []
    key_host = plan.cluster.ca_key_host
    if key_host in plan.hosts and plan.outcome.name != "keep":
        if trusted is not None and trusted.is_encrypted and spec.pki.ca_key_host in (None, NO_HOST):
            raise UsageError(
                f"the bundle of {key_host} in {plan.name} contains the CA key, which is now encrypted",
                hint=f"to rebuild it with the decrypted key, set pki.caKeyHost: {key_host}",
            )
        needed.append(trusted)
    for ca in filter(None, needed):
        ca.load_key()


def record_cas(plan: Plan, issued: IssuedCertificates, store: Path, history: History) -> None:
    """Keep copies of the external CA certificates, and mark the store if earlier releases cannot use its CAs."""
    cas = (issued.ca, issued.signer)
    for ca in cas:
        # A rebuild leaves the store as it is, unless a copy saves asking for a passphrase again.
        if ca.is_external and (plan.existing_entry is None or ca.files_digest):
            ca_copies.save_copy(store, ca)
    is_used: dict[Feature, bool] = {
        "encrypted-ca-key": any(ca.is_encrypted for ca in cas),
        "intermediate-ca": any(ca.is_intermediate for ca in cas),
        "renewed-ca": plan.renews_ca,
    }
    features.record_features(store, history, [feature for feature, used in is_used.items() if used])


def _involves_encrypted_key(spec: Cluster, store: Path) -> bool:
    """Return whether a CA key of the cluster is encrypted, or is about to be."""
    return (
        get_passphrases().encrypts_new_key
        or any(map(external_ca.has_encrypted_file, spec.pki.all_ca_files))
        or generated_ca.find_encrypted_ca_dir(store) is not None
    )


def _reject_encrypting_external_ca(spec: Cluster) -> None:
    if get_passphrases().encrypts_new_key and spec.pki.ca_files is not None:
        raise UsageError(
            "--encrypt-ca-key applies only to a CA that bundlegen generates, but pki.ca specifies an external CA",
            hint="remove --encrypt-ca-key; the key of an external CA is never copied into the store",
        )
