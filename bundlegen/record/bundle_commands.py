"""The command lines that run a bundle on its host.

A host that requires signatures runs bundles with its installed apply command, because ``sh`` does not verify them.
Until it has that command, the line verifies the signature with ssh-keygen before it starts ``sh``.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle.entry import sha256
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.sections import Trust
from bundlegen.spec.signers import SIGNATURE_NAMESPACE, has_signer

WRITE_BACK_OPTION: Final = "--write-back"
"""The installer's option that leaves the results of a run next to the file that started it."""
DIRECTORY_COMMAND: Final = f"{layout.APPLY_COMMAND} ."
"""The command that verifies and runs the host's file in the working directory, and leaves its results there."""
SIGNERS_FILE: Final = "/root/allowed_signers"
"""The trusted keys on a host without the apply command. A file next to the bundle could be replaced along with it."""
SIGNED_RUNNER: Final = "/root/run-signed"
"""The script that stands in for the apply command on such a host, so that a procedure spells out the checks once."""
FALLBACK_RUNNER: Final = "verify-and-run"
"""The same script with the trusted keys in it. A program copies it over the connection that carries its commands."""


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
    return f"{_format_signature_command(signer)} && {format_checksum_command([bundle])} && sh {bundle}{suffix}"


def format_directory_command(arguments: str = "") -> str:
    """Return the command with which the apply command runs the host's file in the working directory."""
    return f"{DIRECTORY_COMMAND} {arguments}".rstrip()


def format_installed_command(cluster: str, *words: str, has_verifier: bool) -> str:
    """Return the command that runs a verb of the installer's copy on a host.

    Args:
        cluster: The name of the cluster.
        *words: The verb and its options.
        has_verifier: Whether the host is known to have the apply command.
    """
    runner = layout.APPLY_COMMAND if has_verifier else f"bash {layout.installed_script_path(cluster)}"
    return " ".join((runner, *words))


def _format_signature_command(signer: str) -> str:
    """Return the command that verifies the signature of SHA256SUMS against :data:`SIGNERS_FILE`."""
    return (
        f"ssh-keygen -Y verify -f {SIGNERS_FILE} -I {shlex.quote(signer)} -n {SIGNATURE_NAMESPACE} "
        f"-s {layout.SIGNATURE_FILE} < {layout.CHECKSUMS_FILE}"
    )


def format_runner_command(signer: str) -> str:
    """Return the command that writes :data:`SIGNED_RUNNER`, which starts a bundle only if ``signer`` has signed it."""
    return f"printf '%s\\n' {shlex.join(_list_runner_lines(signer))} > {SIGNED_RUNNER}"


def format_fallback_runner_command(trust: Trust, directory: str) -> str:
    """Return the command that writes :data:`FALLBACK_RUNNER` into a directory, whose path is already quoted."""
    lines = (format_signers_command(trust), *_list_runner_lines(trust.signer))
    return f"printf '%s\\n' {shlex.join(lines)} > {directory}/{FALLBACK_RUNNER}"


def format_command_with_fallback(bundle: str, arguments: str) -> str:
    """Return the command that verifies and runs a file on a host that may have lost its apply command."""
    return f"$(command -v {layout.APPLY_COMMAND} || echo sh {FALLBACK_RUNNER}) {bundle} -- {arguments}"


def _list_runner_lines(signer: str) -> tuple[str, ...]:
    checksums = layout.CHECKSUMS_FILE
    return (
        "set -e",
        _format_signature_command(signer),
        f'grep -qFx "$(sha256sum "$1")" {checksums} || {{ echo "$1 does not match {checksums}" >&2; exit 1; }}',
        'exec sh "$@"',
    )


def format_signers_command(trust: Trust) -> str:
    """Return the command that writes the signer's public keys to :data:`SIGNERS_FILE` on a host."""
    lines = (shlex.quote(line) for line in trust.signers if has_signer([line], trust.signer))
    return f"printf '%s\\n' {' '.join(lines)} > {SIGNERS_FILE}"


def compute_verifier_checksum(trust: Trust) -> str:
    """Return the value with which a new host shows that it verifies signatures by ``trust``.

    print_verifier_checksum in templates/shared/bundle/commands.sh computes it on the host.
    """
    return sha256("".join(f"{line}\n" for line in (trust.signer, *trust.signers)).encode())


def format_checksum_command(names: Sequence[str]) -> str:
    """Return a command that verifies exactly the named files against SHA256SUMS.

    The command fails if a file is missing or not listed. ``sha256sum --ignore-missing`` would skip both cases.
    """
    patterns = [name.replace(".", r"\.") for name in names]
    return " && ".join(f'grep "  {pattern}$" {layout.CHECKSUMS_FILE} | sha256sum -c' for pattern in patterns)


def get_previous_signer(change: ChangeRecord) -> str:
    """Return the signer that hosts require before this change runs, or an empty string if they require none."""
    return next((edit.old for edit in change.differences if edit.field == "trust.signer"), change.signer)


def get_signer(change: ChangeRecord) -> str:
    """Return the identity that must sign this change, or an empty string if the site does not use signatures."""
    return get_previous_signer(change) or change.signer
