"""Signing of changes and verification of their signatures.

Signatures use the OpenSSH format (``ssh-keygen -Y``), so hosts need no additional tool to verify them. The private key
can be a file, a key in an SSH agent (specified by its ``.pub`` file), or a key on a FIDO token. ssh-keygen itself
prompts for the passphrase or touch, so bundlegen never sees a passphrase.
"""

from __future__ import annotations

import base64
import errno
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.addresses import InvalidValueError
from bundlegen.errors import ToolError, UsageError
from bundlegen.spec import signers
from bundlegen.spec.referenced_files import read_allowed_signers, read_allowed_signers_content
from bundlegen.spec.sections import Trust
from bundlegen.spec.signers import SIGNATURE_NAMESPACE
from bundlegen.system import clock, process
from bundlegen.system.activity import pause_activity
from bundlegen.system.console import print_stderr
from bundlegen.system.file_types import decode_text
from bundlegen.system.files import MAX_KEY_FILE_BYTES, read_small_file

SIGNING_KEY_TYPE: Final = "ecdsa"
"""ssh-keygen uses the curve P-256 for it. OpenSSH in FIPS mode neither creates nor verifies Ed25519 keys."""
_SSH_KEYGEN: Final = "ssh-keygen"
_PRIVATE_KEY_PREFIX: Final = b"-----BEGIN"
_PRIVATE_KEY_MAGIC: Final = b"openssh-key-v1\0"
_INSTALL_HINT: Final = "sudo apt-get install openssh-client"
_FORWARDED_VARIABLES: Final = ("SSH_AUTH_SOCK", "SSH_ASKPASS", "SSH_ASKPASS_REQUIRE", "SSH_SK_PROVIDER", "DISPLAY")
_MAX_PROMPTS: Final = 3
_POLL_SECONDS: Final = 0.02
_KEY_HINT: Final = "--sign-key takes an SSH private key, or the .pub file of a key in your SSH agent"
TRUSTED_KEY_HINT: Final = (
    "sign with a key that the allowed signers accept; for a cert-authority entry, pass a valid certificate for that "
    "name, as in --sign-key KEY-cert.pub"
)
_UNLOCK_FAILED_HINT: Final = "run the command again, and type the passphrase of this SSH key, not that of the CA key"
_SIGNING_FAILED_HINT: Final = (
    f"see the output of ssh-keygen above; {_KEY_HINT}; if the permissions of a read-only secret are too open, use a "
    "copy: install -m 600 KEY COPY"
)


def generate_key(key: Path) -> None:
    """Create a private key, complete or not at all. On a terminal, ssh-keygen prompts for a passphrase.

    Raises:
        ToolError: ssh-keygen is not installed, or has failed.
    """
    ssh_keygen = process.find_executable(_SSH_KEYGEN, hint=_INSTALL_HINT)
    with tempfile.TemporaryDirectory(dir=key.parent) as directory:
        staged = Path(directory) / key.name
        argv = [ssh_keygen, "-q", "-t", SIGNING_KEY_TYPE, "-f", os.fspath(staged)]
        if _is_on_terminal():
            print_stderr(f"choose a passphrase for the signing key {key}", "bundlegen: ")
        else:
            argv += ["-N", ""]
        process.run(argv, hint="see the output of ssh-keygen above", interactive=True)
        staged.rename(key)


def derive_public_key(key: Path) -> str:
    """Return the type and the public key in an OpenSSH private key, as in a ``.pub`` file, or "" if it has none."""
    public_key = _parse_public_key(key)
    key_type = public_key[4 : 4 + int.from_bytes(public_key[:4])].decode(errors="replace")
    is_valid = re.fullmatch(r"[a-z][a-z0-9@.-]+", key_type)
    return f"{key_type} {base64.b64encode(public_key).decode()}" if is_valid else ""


def require_signing_key(key: Path | None) -> None:
    """Raise UsageError if ``key`` is given and cannot be a key."""
    if key is not None and not key.is_file():
        raise UsageError(f"--sign-key {key}: no such file", hint=_KEY_HINT)
    if key is not None and key.stat().st_size > MAX_KEY_FILE_BYTES:
        raise UsageError(f"--sign-key {key}: the file is too large to be a key", hint=_KEY_HINT)


def sign_content(content: bytes, key: Path) -> bytes:
    """Sign ``content`` with an SSH key and return the ASCII-armored signature.

    Raises:
        UsageError: The key file does not exist.
        ToolError: ssh-keygen is not installed, or signing failed.
    """
    with unlock_key(key) as sign:
        return sign(content)


def _sign_at_once(content: bytes, key: Path) -> bytes:
    with _prepare_signing(key) as (argv, env):
        return process.run(argv, env=env, stdin=content, hint=_SIGNING_FAILED_HINT, interactive=True).stdout


@contextmanager
def unlock_key(key: Path) -> Iterator[Callable[[bytes], bytes]]:
    """Have ssh-keygen prompt for the key's passphrase now, and yield a function that makes one signature later.

    ssh-keygen loads the key before it opens the file to sign (OpenSSH ssh-keygen.c, sig_sign). That file is a named
    pipe here, so ssh-keygen waits with the decrypted key until the content exists.

    Raises:
        ToolError: ssh-keygen is not installed, the passphrase is wrong, or signing failed.
    """
    if not is_encrypted_key(key) or not _is_on_terminal():
        yield partial(_sign_at_once, key=key)
        return
    failure = ToolError(f"{_SSH_KEYGEN} could not sign with {key}", hint=_SIGNING_FAILED_HINT)
    with ExitStack() as stack:
        pipe = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bundlegen-signing."))) / "content"
        os.mkfifo(pipe)
        argv, env = stack.enter_context(_prepare_signing(key))
        # ssh-keygen asks only once. It exits with the same status if it refuses the key's mode without asking.
        is_too_open = key.stat().st_mode & 0o077
        for _ in range(1 if is_too_open else _MAX_PROMPTS):
            child = stack.enter_context(process.start((*argv, os.fspath(pipe)), env=env))
            with pause_activity():
                while (descriptor := _open_if_being_read(pipe)) is None and child.poll() is None:
                    time.sleep(_POLL_SECONDS)
            if descriptor is not None or child.returncode < 0:
                break
        if descriptor is None:
            raise failure if is_too_open else ToolError(failure.message, hint=_UNLOCK_FAILED_HINT)
        stream = os.fdopen(descriptor, "wb")

        def sign(content: bytes) -> bytes:
            with pause_activity():
                with suppress(BrokenPipeError), stream:
                    stream.write(content)
                if child.wait():
                    raise failure
            return read_small_file(pipe.with_suffix(".sig"), MAX_KEY_FILE_BYTES)

        try:
            yield sign
        finally:
            child.terminate()  # It would sign empty content once the pipe is closed.
            stream.close()


def _open_if_being_read(pipe: Path) -> int | None:
    """Open a named pipe for writing, or return None if it has no reader yet."""
    try:
        descriptor = os.open(pipe, os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return None
        raise
    os.set_blocking(descriptor, True)
    return descriptor


@contextmanager
def _prepare_signing(key: Path) -> Iterator[tuple[tuple[str, ...], dict[str, str]]]:
    """Yield the command and the variables that sign with ``key``, and announce a prompt for its passphrase."""
    require_signing_key(key)
    env = {name: os.environ[name] for name in _FORWARDED_VARIABLES if name in os.environ}
    ssh_keygen = process.find_executable(_SSH_KEYGEN, hint=_INSTALL_HINT)
    if is_encrypted_key(key) and sys.stderr is not None and sys.stderr.isatty():
        # The prompt of ssh-keygen does not name the key, and may follow that for the CA key.
        print_stderr(f"signing with the SSH key {key}", "bundlegen: ")
    with _provide_key(key) as path:
        yield (ssh_keygen, "-q", "-Y", "sign", "-f", path, "-n", SIGNATURE_NAMESPACE), env


@contextmanager
def _provide_key(key: Path) -> Iterator[str]:
    """Yield a path from which ssh-keygen can load ``key``.

    It refuses a private key with CRLF or without the last newline, as password managers save one. The corrected copy
    exists only in memory, which needs Linux.
    """
    content = _read_key_file(key)
    if not content.startswith(_PRIVATE_KEY_PREFIX) or content == key.read_bytes() or sys.platform != "linux":
        yield os.fspath(key)
        return
    with os.fdopen(os.memfd_create("signing-key"), "wb", buffering=0) as copy:
        # ssh-keygen checks the mode of a key that the user owns.
        status = key.stat()
        os.fchmod(copy.fileno(), status.st_mode & 0o777 if status.st_uid == os.getuid() else 0o600)
        copy.write(content)
        yield f"/proc/{os.getpid()}/fd/{copy.fileno()}"


def _read_key_file(key: Path) -> bytes:
    """Return the text of a key file as ssh-keygen writes it."""
    return f"{decode_text(read_small_file(key, MAX_KEY_FILE_BYTES)).strip()}\n".encode()


def _is_on_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def is_encrypted_key(key: Path) -> bool:
    """Return whether the header of a private key file, in PEM or OpenSSH format, shows that it is encrypted."""
    try:
        content = _read_key_file(key)
        return b"ENCRYPTED" in content or b"bcrypt" in base64.b64decode(content.splitlines()[1][:68])
    except (OSError, ValueError, IndexError):
        return False


def _read_public_key(key: Path) -> bytes:
    """Return the public key for an SSH key file in SSH wire format, or empty bytes if it cannot be determined.

    The ``.pub`` file is tried first, then the unencrypted header of the private key file.
    """
    public_file = key if key.suffix == ".pub" else key.with_name(f"{key.name}.pub")
    return _parse_public_key(public_file) or _parse_public_key(key)


def _parse_public_key(file: Path) -> bytes:
    try:
        content = _read_key_file(file)
        if not content.startswith(_PRIVATE_KEY_PREFIX):
            return base64.b64decode(content.split()[1], validate=True)
        # The magic is followed by three length-prefixed strings (cipher, KDF, KDF options), the number of keys, and the
        # length-prefixed public key.
        rest = base64.b64decode(b"".join(content.splitlines()[1:-1]))[len(_PRIVATE_KEY_MAGIC) :]
    except (OSError, ValueError, IndexError):
        return b""
    for _ in range(3):
        rest = rest[4 + int.from_bytes(rest[:4]) :]
    return rest[8 : 8 + int.from_bytes(rest[4:8])]


def check_signing_key(key: Path | None, trust: Trust | None) -> str:
    """Return an error message if hosts configured with ``trust`` would reject a signature made with ``key``.

    Return an empty string if they would accept it, if either argument is None, or if the public key is unavailable.
    """
    public_key = b"" if key is None or trust is None else _read_public_key(key)
    if trust is None or not public_key or signers.is_key_allowed(trust.signers, trust.signer, public_key):
        return ""
    return f"--sign-key {key} is not a key that the hosts trust for {trust.signer}"


def explain_refused_signature(directory: Path, trust: Trust) -> str:
    """Verify the signature in ``directory`` as a host with ``trust`` does now. Return why that fails, or "".

    Raises:
        ToolError: ssh-keygen is not installed.
    """
    ssh_keygen = process.find_executable(_SSH_KEYGEN, hint=_INSTALL_HINT)
    checksums = read_small_file(directory / layout.CHECKSUMS_FILE, MAX_KEY_FILE_BYTES)
    allowed = "".join(f"{line}\n" for line in trust.signers).encode()
    try:
        _verify_with_signers(ssh_keygen, checksums, directory / layout.SIGNATURE_FILE, allowed, trust.signer)
    except ToolError as error:
        problem = f"the signature does not verify as one by {trust.signer}"
        # The other lines name only the temporary file, or say that the verification has failed.
        reason = re.search(r"certificate not authorized: (.*)|(key (?:has expired|is not yet valid))", error.message)
        return f"{problem} ({(reason[1] or reason[2]).strip()})" if reason else problem
    return ""


def list_refusal_warnings(directory: Path, key: Path | None, trust: Trust | None) -> list[str]:
    """Return a warning if ``key`` has just signed ``directory``, and hosts with ``trust`` would refuse its files."""
    if key is None or trust is None or not (problem := explain_refused_signature(directory, trust)):
        return []
    return [f"--sign-key {key}: {problem}, so the hosts would refuse the files in {directory}; {TRUSTED_KEY_HINT}"]


def _verify_with_signers(ssh_keygen: str, content: bytes, signature: Path, allowed: bytes, signer: str) -> None:
    """Run the verification of templates/apply.sh.j2. Raise ToolError if it fails."""
    with tempfile.NamedTemporaryFile(prefix="bundlegen-signers.") as copy:
        copy.write(allowed)
        copy.flush()
        options = ("-f", copy.name, "-I", signer, "-n", SIGNATURE_NAMESPACE, "-s", os.fspath(signature))
        process.run((ssh_keygen, "-Y", "verify", *options), stdin=content)


def read_valid_signature(content: bytes, signature: Path, key: Path) -> bytes:
    """Return the existing signature if it is a valid signature of ``content`` by ``key``, else empty bytes."""
    public_key = _read_public_key(key)
    try:
        armored = read_small_file(signature, MAX_KEY_FILE_BYTES)
        body = base64.b64decode(b"".join(armored.splitlines()[1:-1]))
    except (OSError, ValueError, IndexError):
        return b""
    # A signature starts with "SSHSIG", a version and the length-prefixed public key (OpenSSH PROTOCOL.sshsig).
    if not public_key or body[:10] != b"SSHSIG\0\0\0\1" or body[14 : 14 + len(public_key)] != public_key:
        return b""
    return b"" if check_signature(content, signature, None, "") else armored


def check_signature(content: bytes, signature: Path, allowed: Path | None, signer: str) -> str:
    """Return an error message if the signature of ``content`` is invalid, else an empty string.

    Args:
        content: The signed data.
        signature: The signature file.
        allowed: The allowed signers file. If None, a valid signature by any key is accepted.
        signer: The identity in ``allowed`` that must have made the signature.

    Raises:
        ToolError: ssh-keygen is not installed.
        UsageError: ``allowed`` is not a plain text file.
    """
    ssh_keygen = process.find_executable(_SSH_KEYGEN, hint=_INSTALL_HINT)
    try:
        if allowed is None:
            options = ("-n", SIGNATURE_NAMESPACE, "-s", os.fspath(signature))
            process.run((ssh_keygen, "-Y", "check-novalidate", *options), stdin=content)
        else:
            _verify_with_signers(ssh_keygen, content, signature, _load_allowed_signers(allowed), signer)
    except ToolError:
        if allowed is None:
            return "is not a valid signature of SHA256SUMS"
        if problem := _diagnose_allowed_signers(allowed, signer):
            return f"cannot be checked with --allowed-signers: {problem}"
        return f"is not a valid signature by {signer}, according to {allowed}"
    return ""


def _diagnose_allowed_signers(allowed: Path, signer: str) -> str:
    """Return why the file accepts no signature by ``signer``, or an empty string."""
    try:
        lines = read_allowed_signers(allowed, signer)
    except InvalidValueError as error:
        return f"{error.message} ({error.hint})"
    reason = signers.explain_unusable_signer(lines, signer, clock.now())
    return reason and f"the entry for {signer} in {allowed} cannot verify any signature: {reason}"


def _load_allowed_signers(allowed: Path) -> bytes:
    """Return the content of the ``--allowed-signers`` file in the form that ssh-keygen needs."""
    try:
        return signers.normalize_allowed_signers(read_allowed_signers_content(allowed)).encode()
    except InvalidValueError as error:
        raise UsageError(f"--allowed-signers: {error.message}", hint=error.hint) from error


def require_allowed_signers_file(allowed: Path | None) -> None:
    """Raise UsageError if an allowed signers file was specified but does not exist."""
    if allowed is not None and not allowed.is_file():
        raise UsageError(f"--allowed-signers {allowed}: no such file", hint="see ALLOWED SIGNERS in ssh-keygen(1)")
