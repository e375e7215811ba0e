"""Signatures of a change: OpenSSH's, so that a host needs no new tool to check one (``ssh-keygen -Y``).

The private key may be a file, one that an agent holds (name its ``.pub`` file), or one in a FIDO token: passphrase and
touch are asked for on the terminal by ssh-keygen itself, and bundlegen sees neither.
"""

from __future__ import annotations

import base64
import os
from pathlib import Path
from typing import Final

from bundlegen.errors import ToolError, UsageError
from bundlegen.spec import signers
from bundlegen.spec.sections import Trust
from bundlegen.spec.signers import SIGNATURE_NAMESPACE
from bundlegen.system import process

_PROGRAM: Final = "ssh-keygen"
_PRIVATE: Final = b"-----BEGIN"
_MAGIC: Final = b"openssh-key-v1\0"
_HINT: Final = "as root: apt-get install openssh-client"
_ENVIRONMENT: Final = ("SSH_AUTH_SOCK", "SSH_ASKPASS", "SSH_ASKPASS_REQUIRE", "SSH_SK_PROVIDER", "DISPLAY")
_UNSIGNED: Final = "what ssh-keygen said is above; --sign-key names an SSH private key, or the .pub of an agent's"


def sign_content(content: bytes, key: Path) -> bytes:
    """The armoured signature of ``content`` by ``key``. Raises UsageError for no key, ToolError if signing fails."""
    if not key.is_file():
        raise UsageError(f"--sign-key {key}: no such file", hint="name a private key, or the .pub of an agent's")
    env = {name: os.environ[name] for name in _ENVIRONMENT if name in os.environ}
    program = process.find_executable(_PROGRAM, hint=_HINT)
    argv = (program, "-q", "-Y", "sign", "-f", os.fspath(key), "-n", SIGNATURE_NAMESPACE)
    return process.run(argv, env=env, stdin=content, hint=_UNSIGNED, talks=True).stdout


def public_key(key: Path) -> bytes:
    """The public half of ``key``, as the file beside it says, or the file itself; empty where neither does."""
    for file in (key if key.suffix == ".pub" else key.with_name(f"{key.name}.pub"), key):
        try:
            content = file.read_bytes()
            if not content.startswith(_PRIVATE):
                return base64.b64decode(content.split()[1], validate=True)
            # "openssh-key-v1", three texts about its encryption, how many keys there are, and the public one as a text
            rest = base64.b64decode(b"".join(content.splitlines()[1:-1]))[len(_MAGIC) :]
            for _ in range(3):
                rest = rest[4 + int.from_bytes(rest[:4]) :]
            return rest[8 : 8 + int.from_bytes(rest[4:8])]
        except (OSError, ValueError, IndexError):
            continue
    return b""


def check_signing_key(key: Path | None, trust: Trust | None) -> str:
    """Why hosts that demand a signature by ``trust`` would refuse one by ``key``; empty if they would not."""
    public = b"" if key is None or trust is None else public_key(key)
    if trust is None or not public or signers.is_key_allowed(trust.signers, trust.signer, public):
        return ""
    return f"--sign-key {key} is not the key by which hosts know {trust.signer}"


def read_valid_signature(content: bytes, signature: Path, key: Path) -> bytes:
    """The signature that is there, if it is a good one of ``content`` by ``key``; nothing otherwise."""
    blob = public_key(key)
    try:
        there = signature.read_bytes()
        body = base64.b64decode(b"".join(there.splitlines()[1:-1]))
    except (OSError, ValueError, IndexError):
        return b""
    # "SSHSIG", a version, then the public key as a string (openssh PROTOCOL.sshsig).
    if not blob or body[:10] != b"SSHSIG\0\0\0\1" or body[14 : 14 + len(blob)] != blob:
        return b""
    return b"" if check_signature(content, signature, None, "") else there


def check_signature(content: bytes, signature: Path, allowed: Path | None, signer: str) -> str:
    """Why the signature of ``content`` is not a good one of ``signer``; empty if it is.

    ``allowed`` None: whether it is a good signature of anybody. Raises ToolError without ssh-keygen.
    """
    program = process.find_executable(_PROGRAM, hint=_HINT)
    sig = os.fspath(signature)
    if allowed is None:
        argv = [program, "-Y", "check-novalidate", "-n", SIGNATURE_NAMESPACE, "-s", sig]
    else:
        argv = [program, "-Y", "verify", "-f", os.fspath(allowed), "-I", signer, "-n", SIGNATURE_NAMESPACE, "-s", sig]
    try:
        process.run(argv, stdin=content)
    except ToolError:
        if allowed is None:
            return "the signature is not a good one of this SHA256SUMS"
        return f"the signature is not a good one of {signer}, by {allowed}"
    return ""


def require_allowed_signers_file(allowed: Path | None) -> None:
    """Raises UsageError if there is no list of signers where one is named."""
    if allowed is not None and not allowed.is_file():
        raise UsageError(
            f"--allowed-signers {allowed}: there is no such file", hint="see ALLOWED SIGNERS in ssh-keygen(1)"
        )
