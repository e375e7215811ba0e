"""The steps of a build that concern encrypted CA keys and external CAs."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from bundlegen.change.model import BuildPlan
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
from bundlegen.store.passphrases import MissingPassphraseError, get_passphrases
from bundlegen.store.private_files import STORE_JSON, read_private_file
from bundlegen.store.store import IssuedCertificates
from bundlegen.system import clock
from bundlegen.system.invocation import SPEC, Command


def load_active_cas(plan: BuildPlan) -> authorities.ActiveCas:
    """Return the CAs of the change that already exist, without decrypting their keys."""
    info = store_json.load_store_info(plan.store / STORE_JSON, plan.cluster.name)
    return authorities.load_active_cas(plan.store, plan.cluster, info, plan.required_certificates.cas)


def check_ca_options(plan: BuildPlan) -> None:
    """Raise UsageError if the options about passphrases do not fit the CA, or a bundle would expose its key."""
    spec, store, passphrases = plan.inputs.spec, plan.store, get_passphrases()
    if not _involves_encrypted_key(spec, store):
        _check_first_passphrase(spec, store)
        return
    if passphrases.encrypts_new_key and spec.pki.ca_files is not None:
        raise UsageError(
            "--encrypt-ca-key applies only to a CA that bundlegen generates, but pki.ca specifies an external CA",
            hint="remove --encrypt-ca-key; the key of an external CA is never copied into the store",
        )
    if plan.inputs.has_only_history:
        return
    try:
        trusted, signer, _ = load_active_cas(plan)
    except MissingPassphraseError:
        return  # A preview does not ask for the passphrase of an external CA. A build reports this when it asks.
    if passphrases.encrypts_new_key and signer is not None and not signer.is_encrypted:
        raise UsageError(
            f"--encrypt-ca-key applies only to a new CA, but {store} already has one",
            hint=f"to encrypt its key, run: {Command('encrypt-ca-key', spec.name)}",
        )
    if _bundles_ca_key(plan) and trusted and trusted.is_encrypted and spec.pki.ca_key_host in (None, NO_HOST):
        key_host = plan.cluster.ca_key_host
        raise UsageError(
            f"the bundle of {key_host} in {plan.name} contains the CA key, which is now encrypted",
            hint=f"to rebuild it with the decrypted key, set pki.caKeyHost: {key_host}",
        )


def request_passphrases(plan: BuildPlan) -> None:
    """Obtain every passphrase for a CA key that the build will need, before anything is issued.

    Raises:
        StoreError: A passphrase is wrong or missing, or the certificates cannot be issued.
        UsageError: A new passphrase is unusable.
    """
    if not _involves_encrypted_key(plan.inputs.spec, plan.store):
        return
    if not plan.outcome.may_issue:
        _decrypt_bundled_keys(plan)
        return
    contents = inventory.load_inventory(plan.store, plan.required_certificates, plan.inputs.now)
    missing = find_missing_certificates(contents, plan.inputs.now, clock.now())
    _decrypt_bundled_keys(plan)
    if contents.signer is None:
        generated_ca.select_new_ca_passphrase(plan.store, plan.cluster.pki)
    elif missing.leaves or missing.cross:
        contents.signer.load_key()
    if missing.cross and contents.trusted is not None:
        contents.trusted.load_key()


def _bundles_ca_key(plan: Plan) -> bool:
    return plan.cluster.ca_key_host in plan.hosts and plan.outcome.name != "keep"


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


def _decrypt_bundled_keys(plan: BuildPlan) -> None:
    """Decrypt the CA keys that the bundles need. Raise StoreError if a passphrase is wrong or missing.

    A passphrase file is checked even if nothing needs it, so that a wrong one is noticed before the next renewal.
    """
    passphrases = get_passphrases()
    trusted, signer, _ = load_active_cas(plan)
    needed = [signer] if passphrases.file is not None else []
    needed += [trusted] if _bundles_ca_key(plan) else []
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
