"""Detection of store files that version control, an encryption tool or an editor has altered."""

from __future__ import annotations

import codecs
import os
import re
from pathlib import Path
from typing import Final

from bundlegen.errors import StoreError
from bundlegen.system.invocation import quote_path
from bundlegen.system.prose import mark_command

_DECRYPT_HINT: Final = "decrypt the files of the store with that tool, and run the command again"
_STATES: Final = (
    (
        rb"\0GITCRYPT\0",
        "is still encrypted by git-crypt",
        "in that repository, run: " + mark_command("git-crypt unlock"),
    ),
    (rb"U2FsdGVk|Salted__", "is still encrypted by transcrypt or OpenSSL", _DECRYPT_HINT),
    (rb"\$ANSIBLE_VAULT;", "is still encrypted by Ansible Vault", _DECRYPT_HINT),
    (rb"age-encryption\.org/|-----BEGIN AGE ENCRYPTED", "is still encrypted by age", _DECRYPT_HINT),
    # A binary message starts with a session key packet (RFC 4880 sections 4.2, 5.1 and 5.3).
    (rb"-----BEGIN PGP MESSAGE|\x84.\x03|\x85..\x03|\x8c.\x04", "is still encrypted by GnuPG", _DECRYPT_HINT),
    (rb'\{\s*"\w+":\s*"ENC\[AES256_GCM,', "is still encrypted by SOPS", _DECRYPT_HINT),
    (
        rb"version https://git-lfs",
        "is only a Git LFS pointer",
        "in that repository, run: " + mark_command("git lfs pull"),
    ),
)
"""The start of a file, what it shows, and the remedy."""
_ENCRYPTED_SUFFIXES: Final = (".age", ".asc", ".enc", ".gpg", ".secret")


class StoreNotReadyError(StoreError):
    """A file is not damaged, but must first be decrypted, downloaded, merged or made private."""


def normalize_text(content: bytes) -> bytes:
    """Return text without the byte order mark and the line ends of Windows."""
    return content.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")


def require_checked_out(path: Path, content: bytes) -> None:
    """Raise StoreError if a file is intact, but a tool has yet to decrypt, download or merge it."""
    for pattern, state, hint in _STATES:
        if re.match(pattern, content, re.DOTALL):
            raise StoreNotReadyError(f"{path} {state}", hint=hint)
    if content.startswith(b"<<<<<<<") or b"\n<<<<<<<" in content:
        hint = (
            "two copies of the store have each written it; run git merge --abort or git rebase --abort, and continue "
            "with the copy whose changes the hosts have run"
        )
        if path.suffix == ".jsonl":
            hint = (
                "keep the lines of both sides, so that bundlegen can tell whether they agree: "
                f"sed -i '/^[<|=>]/d' {quote_path(path.parent)}/*.jsonl"
            )
        raise StoreNotReadyError(f"{path} has an unresolved merge conflict", hint=hint)


def require_no_encrypted_copy(path: Path) -> None:
    """Raise StoreError if a missing file exists in encrypted form, as git-secret and BlackBox keep it."""
    for suffix in _ENCRYPTED_SUFFIXES:
        if os.path.lexists(f"{path}{suffix}"):
            raise StoreNotReadyError(
                f"{path} is still encrypted, as {path.name}{suffix}",
                hint="decrypt the files of the store, and run the command again",
            )
