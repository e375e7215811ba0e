"""The refusals and warnings for a build that would lose a protection of its cluster."""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen.change.ca_keys import load_active_cas
from bundlegen.change.inputs import BuildSettings
from bundlegen.change.model import BuildPlan
from bundlegen.errors import ConflictError
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.outcome import can_be_replaced
from bundlegen.plan.procedure import get_signing_trust
from bundlegen.plan.protections import find_image_signer_build, find_signed_build
from bundlegen.store import generated_ca
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from bundlegen.store.passphrases import MissingPassphraseError, get_passphrases
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import mark_command


def complete_request(plan: Plan, history: History, settings: BuildSettings, *, is_signed: bool) -> Request:
    """Return the request of ``plan`` with its signature, and with the signer that earlier golden images require."""
    # --change rebuilds a recorded change with its recorded options.
    if settings.change is not None:
        return plan.request
    request = plan.request.model_copy(update={"signed": is_signed})
    # Only a base bundle inherits a signer, and only if the user has neither named one nor waived it.
    if settings.allow_unsigned or not request.base or request.signer or plan.cluster.trust is not None:
        return request
    existing = plan.existing_entry
    build = existing if existing is not None and existing.request.base else find_image_signer_build(history)
    if build is None:
        return request
    return request.model_copy(update={"signer": build.request.signer, "signers": build.request.signers})


def require_signature(plan: BuildPlan) -> None:
    """Raise ConflictError if the change would lose the signature. With ``trust``, the hosts enforce it instead."""
    if plan.request.signed or plan.settings.allow_unsigned or get_signing_trust(plan) is not None:
        return
    if build := find_signed_build(plan.history, plan.existing_entry):
        raise ConflictError(
            f"{build.name} was signed, but this build has no signing key",
            hint="add --sign-key KEY; to stop signing, add --allow-unsigned",
        )


def require_encrypted_ca_key(plan: BuildPlan) -> None:
    """Raise ConflictError if the CA key lacks its encryption. A change that cannot wait gets only a warning."""
    if plan.outcome.name == "new" and plan.operation.can_wait(plan) and (error := find_unencrypted_ca_key(plan)):
        raise error


def find_unencrypted_ca_key(plan: BuildPlan) -> ConflictError | None:
    """Return the problem if the key is not encrypted, although pki.encryptCaKey is set or an earlier one was."""
    pki, store = plan.inputs.spec.pki, plan.store
    is_required = "encrypted-ca-key" in plan.history.features if pki.encrypt_ca_key is None else pki.encrypt_ca_key
    if not is_required or plan.inputs.has_only_history:
        return None
    try:
        ca = load_active_cas(plan).signer
    except MissingPassphraseError:
        return None  # What needs a passphrase is encrypted.
    if ca is None:
        # The build will create the CA, and each of these makes it encrypt the key.
        if pki.encrypt_ca_key or get_passphrases().encrypts_new_key or generated_ca.find_encrypted_ca_dir(store):
            return None
        remedy = "set pki.encryptCaKey: true for a new CA with an encrypted key"
    elif ca.is_encrypted:
        return None
    elif ca.is_external:
        command = mark_command("openssl pkey -aes256 -in ca.key -out ca-encrypted.key")
        remedy = f"set pki.ca.key to an encrypted copy: {command}"
    else:
        remedy = f"encrypt it: {Command('encrypt-ca-key', SPEC)}"
    reason = "pki.encryptCaKey is true" if pki.encrypt_ca_key else "an earlier one was"
    return ConflictError(
        f"the CA key is not encrypted, although {reason}", hint=f"set pki.encryptCaKey: false, or {remedy}"
    )


def warn_about_unsealed_keys(plan: Plan, history: History) -> Iterator[UrgentWarning]:
    """Yield a warning if the build repeats a change with readable keys, which a correction would seal."""
    pki, existing = plan.cluster.pki, plan.existing_entry
    is_unsealed = pki.seal is not False and not plan.request.seal and not pki.has_host_keys
    if is_unsealed and existing is not None and can_be_replaced(existing, history):
        yield UrgentWarning(
            f"the keys of {plan.name} are not sealed, as in its first build; {format_correction_hint(plan.name)}"
        )
