"""The command lines that run a bundle on its host.

A host that requires signatures runs bundles with its installed apply command, because ``sh`` does not verify them.
Until it has that command, the line verifies the signature with ssh-keygen before it starts ``sh``.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.spec.sections import Trust
from bundlegen.spec.signers import SIGNATURE_NAMESPACE, has_signer

SIGNERS_FILE: Final = "/root/allowed_signers"
"""The trusted keys on a host without the apply command. A file next to the bundle could be replaced along with it."""


def format_bundle_command(bundle: str, arguments: str = "", *, signer: str = "", has_verifier: bool = False) -> str:
    """Return the command that runs a self-extracting file on a host, in the directory that contains it.

    Args:
        bundle: The file name, such as ``infra0.run`` or ``enroll.run``.
        arguments: The verb and options for the installer.
        signer: The identity whose signature to verify first, if the site has one. The command then needs the file
            that :func:`format_signers_command` writes.
        has_verifier: Whether the host has the apply command, which verifies the signature by itself.
    """
    suffix = f" -- {arguments}" if arguments else ""
    if has_verifier:
        return f"{layout.APPLY_COMMAND} {bundle}{suffix}"
    if not signer:
        return f"sh {bundle}{suffix}"
    verification = (
        f"ssh-keygen -Y verify -f {SIGNERS_FILE} -I {shlex.quote(signer)} -n {SIGNATURE_NAMESPACE} "
        f"-s {layout.SIGNATURE_FILE} < {layout.CHECKSUMS_FILE}"
    )
    return f"{verification} && {format_checksum_command([bundle])} && sh {bundle}{suffix}"


def format_signers_command(trust: Trust) -> str:
    """Return the command that writes the signer's public keys to :data:`SIGNERS_FILE` on a host."""
    lines = (shlex.quote(line) for line in trust.signers if has_signer([line], trust.signer))
    return f"printf '%s\\n' {' '.join(lines)} > {SIGNERS_FILE}"


def format_checksum_command(names: Sequence[str]) -> str:
    """Return a command that verifies exactly the named files against SHA256SUMS.

    The command fails if a file is missing or not listed. ``sha256sum --ignore-missing`` would skip both cases.
    """
    patterns = [name.replace(".", r"\.") for name in names]
    return " && ".join(f"grep '  {pattern}$' {layout.CHECKSUMS_FILE} | sha256sum -c" for pattern in patterns)


def format_run_command(change: ChangeRecord, host: RecordHost, arguments: str = "") -> str:
    """Return the command that runs the host's bundle, passing ``arguments`` (a verb or options) to the installer."""
    has_verifier = is_signature_required(change, host)
    return format_bundle_command(host.bundle, arguments, signer=get_signer(change), has_verifier=has_verifier)


def format_rollback_command(change: ChangeRecord, host: RecordHost) -> str:
    """Return the command that rolls back the host's bundle.

    A rollback runs after the install, so the signer that this change configures applies.
    """
    return format_bundle_command(host.bundle, "rollback", has_verifier=bool(change.signer))


def is_signature_required(change: ChangeRecord, host: RecordHost) -> bool:
    """Return whether the host verifies a signature before it runs its bundle of this change.

    Only a host that has run an earlier change can do so. A member is assumed to have run the change that its bundle
    requires. A restore requires none because it may target new machines, so a host counts as the same machine if its
    name and address are those of a previous member. A control plane may have skipped any change, so only a receipt
    counts.
    """
    if not get_previous_signer(change):
        return False
    if host.role == layout.ROLE_CONTROL_PLANE:
        return host.has_verifier
    if host.required is not None:
        return True
    previous_members = {(member.name, member.address) for member in change.members_before}
    return bool(change.snapshot) and (host.name, host.address) in previous_members


def list_unsigned_warnings(change: ChangeRecord) -> tuple[str, ...]:
    """Return a warning if the change is unsigned although its hosts or its golden images require a signature."""
    base_files = change.base.files if change.base else ()
    if signer := get_signer(change):
        requirement = f"the hosts require a signature from {signer}"
    elif any(file.path == layout.ALLOWED_SIGNERS for file in base_files):
        requirement = "its golden images require a signature"
    else:
        return ()
    problem = f"this change is not signed, but {requirement}"
    return () if change.signed else (f"{problem}; run the same command again with --sign-key KEY --replace",)


def get_previous_signer(change: ChangeRecord) -> str:
    """Return the signer that hosts require before this change runs, or an empty string if they require none."""
    return next((edit.old for edit in change.differences if edit.field == "trust.signer"), change.signer)


def get_signer(change: ChangeRecord) -> str:
    """Return the identity that must sign this change, or an empty string if the site does not use signatures."""
    return get_previous_signer(change) or change.signer
