"""The steps of a build that concern encrypted CA keys and external CAs."""

from __future__ import annotations

import os
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

from bundlegen.errors import StoreError, UsageError
from bundlegen.pki.authority import Authority
from bundlegen.pki.validation import parse_certificate
from bundlegen.plan.model import Plan
from bundlegen.spec.model import Cluster
from bundlegen.spec.types import NO_HOST
from bundlegen.store import (
    authorities,
    ca_copies,
    external_ca,
    generated_ca,
    history_file,
    inventory,
    passphrase_file,
    store_json,
)
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.issuer import find_missing_certificates
from bundlegen.store.passphrases import get_passphrases
from bundlegen.store.private_files import STORE_JSON, read_private_file
from bundlegen.store.store import IssuedCertificates
from bundlegen.system import clock
from bundlegen.system.invocation import SPEC, Command


def request_passphrases(plan: Plan, spec: Cluster, store: Path, now: datetime) -> None:
    """Obtain every passphrase for a CA key that the build will need, before anything is issued.

    Args:
        plan: The plan of the change.
        spec: The user's specification.
        store: The store's directory, which need not exist.
        now: The time of issuance.

    Raises:
        StoreError: A passphrase is wrong or missing, or the certificates cannot be issued.
        UsageError: The options do not fit the CA, or a new passphrase is unusable.
    """
    if not _involves_encrypted_key(spec, store):
        _check_first_passphrase(spec, store)
        return
    require_encryptable_ca(plan, spec, store)
    if not plan.outcome.may_issue:
        _decrypt_bundled_keys(plan, spec, store)
        return
    contents = inventory.load_inventory(store, plan.required_certificates, now)
    missing = find_missing_certificates(contents, now, clock.now())
    _decrypt_bundled_keys(plan, spec, store)
    if contents.signer is None:
        generated_ca.select_new_ca_passphrase(store, plan.cluster.pki)
    elif missing.leaves or missing.cross:
        contents.signer.load_key()
    if missing.cross and contents.trusted is not None:
        contents.trusted.load_key()


def _check_first_passphrase(spec: Cluster, store: Path) -> None:
    """Raise UsageError if a passphrase file was named for a new store whose CA key will not be encrypted."""
    passphrases = get_passphrases()
    if passphrases.file is None or spec.pki.ca_files is not None or os.path.lexists(store / STORE_JSON):
        return
    if passphrase_file.is_from_environment(passphrases.file):
        passphrases.add_warning(
            f"{passphrase_file.VARIABLE} is set, but the new CA key is not encrypted without --encrypt-ca-key. To "
            f"encrypt it now, run: {Command('encrypt-ca-key', spec.name)}"
        )
    else:
        raise UsageError(
            f"--ca-passphrase-file was given, but the new CA key of {spec.name} would not be encrypted",
            hint="add --encrypt-ca-key, or remove --ca-passphrase-file",
        )


def require_encryptable_ca(plan: Plan, spec: Cluster, store: Path) -> None:
    """Raise UsageError if ``--encrypt-ca-key`` was given, but the CA is external or already has an unencrypted key."""
    _reject_encrypting_external_ca(spec)
    if not get_passphrases().encrypts_new_key or not os.path.lexists(store / STORE_JSON):
        return
    info = store_json.load_store_info(store / STORE_JSON, spec.name)
    _, signer, _ = authorities.load_active_cas(store, plan.cluster, info, plan.required_certificates.cas)
    if signer is not None and not signer.is_encrypted:
        raise UsageError(
            f"--encrypt-ca-key applies only to a new CA, but {store} already has one",
            hint=f"to encrypt its key, run: {Command('encrypt-ca-key', spec.name)}",
        )


def _decrypt_bundled_keys(plan: Plan, spec: Cluster, store: Path) -> None:
    """Decrypt the CA keys that the bundles of ``plan`` need, before anything is issued.

    A passphrase file is checked even if nothing needs it, so that a wrong one is noticed before the next renewal.

    Args:
        plan: The plan of the change.
        spec: The user's specification.
        store: The store's directory.

    Raises:
        StoreError: A passphrase is wrong or missing.
        UsageError: An encrypted key would go into a bundle although ``spec`` names no host for it.
    """
    passphrases = get_passphrases()
    info = store_json.load_store_info(store / STORE_JSON, spec.name)
    trusted, signer, _ = authorities.load_active_cas(store, plan.cluster, info, plan.required_certificates.cas)
    needed = [signer] if passphrases.file is not None else []
    key_host = plan.cluster.ca_key_host
    if key_host in plan.hosts and plan.outcome.name != "keep":
        if trusted is not None and trusted.is_encrypted and spec.pki.ca_key_host in (None, NO_HOST):
            raise UsageError(
                f"the bundle of {key_host} in {plan.name} contains the CA key, which is now encrypted",
                hint=f"to rebuild it with the decrypted key, set pki.caKeyHost: {key_host}",
            )
        needed.append(trusted)
    try:
        for ca in filter(None, needed):
            ca.load_key()
    except StoreError as error:
        if not (plan.ca_round == "now" and passphrases.encrypts_new_key):
            raise
        raise StoreError(error.message, hint=_explain_lost_passphrase(plan)) from error


def _explain_lost_passphrase(plan: Plan) -> str:
    """Return the way to a new CA if ``rotate-ca --now`` only completes or repeats a rotation to an existing one."""
    new_rotation = Command("rotate-ca", SPEC, "--now", "--new", "--encrypt-ca-key")
    if plan.existing_entry is not None:
        return f"this command only repeats {plan.name}. If its passphrase is lost, run: {new_rotation}"
    second_round = Command("rotate-ca", SPEC, without=(passphrase_file.OPTION,))
    key_host_step = "remove pki.caKeyHost, then " if plan.cluster.ca_key_host else ""
    return (
        "this command only completes the rotation that has begun. If the passphrase is lost, "
        f"{key_host_step}build and run round 2, with {passphrase_file.VARIABLE} unset: {second_round}\n"
        f"Then replace the CA: {new_rotation}"
    )


def list_rotation_warnings(plan: Plan, new_ca: Authority, store: Path, history: History) -> Iterator[str]:
    """Yield a warning if a rotation leads to a CA that has issued certificates before, which a thief may have."""
    if plan.ca_round == "now" and len(plan.previous_cas) > 1:
        yield (
            f"{plan.name} completes the rotation that has begun, and keeps the CA and the keys of its first round. "
            "After a theft, run its bundles and then rotate the CA again"
        )
    elif plan.ca_round in ("1", "now") and new_ca.is_external:
        earlier = (entry for entry in history.entries if isinstance(entry, HistoryEntry) and entry.number < plan.number)
        fingerprints = {fingerprint for change in earlier for fingerprint in change.cas}
        paths = filter(None, (ca_copies.find_copy(store, fingerprint) for fingerprint in fingerprints))
        keys = (parse_certificate(read_private_file(path)).public_key() for path in paths)
        if new_ca.fingerprint in fingerprints or new_ca.certificate.public_key() in keys:
            yield (
                "the CA in pki.ca has the key of a CA that this cluster has used before, so the certificates that it "
                "issued then will work. After a theft, use a CA with a new key"
            )


def record_cas(plan: Plan, issued: IssuedCertificates, store: Path, history: History) -> None:
    """Keep copies of the external CA certificates, and note in the history if a CA key is encrypted."""
    cas = (issued.ca, issued.signer)
    for ca in cas:
        # A rebuild leaves the store as it is, unless a copy saves asking for a passphrase again.
        if ca.is_external and (plan.existing_entry is None or ca.files_digest):
            ca_copies.save_copy(store, ca)
    if any(ca.is_encrypted for ca in cas):
        history_file.record_encrypted_ca_key(store, history)


def _involves_encrypted_key(spec: Cluster, store: Path) -> bool:
    """Return whether a CA key of the cluster is encrypted, or is about to be."""
    return (
        get_passphrases().encrypts_new_key
        or spec.pki.encrypt_ca_key
        or any(map(external_ca.has_encrypted_file, spec.pki.all_ca_files))
        or generated_ca.find_encrypted_ca_dir(store) is not None
    )


def _reject_encrypting_external_ca(spec: Cluster) -> None:
    if get_passphrases().encrypts_new_key and spec.pki.ca_files is not None:
        raise UsageError(
            "--encrypt-ca-key applies only to a CA that bundlegen generates, but pki.ca specifies an external CA",
            hint="remove --encrypt-ca-key; the key of an external CA is never copied into the store",
        )
